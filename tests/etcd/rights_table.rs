//! Every call of the API against every kind of token.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use quorate_client::{Grant, Role};
use quorate_harness::TIMEOUT;
use serde_json::{Value, json};

use crate::etcd::grpc::from_json::FromJson;
use crate::etcd::{Gateway, Grpc, b64, start};

/// What a call needs. All keys in the table are below `app/`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Right {
    Read,
    Change,
    ReadAll,
    ChangeAll,
    AtLeast(Role),
    /// At least this role, for all keys.
    Unlimited(Role),
}

use Right::{AtLeast, Change, ChangeAll, Read, ReadAll, Unlimited};

impl Right {
    fn is_held_by(self, role: Role, prefix: Option<&str>) -> bool {
        let covers = prefix.is_none_or(|prefix| prefix == "app/");
        match self {
            Read => covers,
            Change => covers && role >= Role::Writer,
            ReadAll => prefix.is_none(),
            ChangeAll => prefix.is_none() && role >= Role::Writer,
            AtLeast(least) => role >= least,
            Unlimited(least) => role >= least && prefix.is_none(),
        }
    }
}

type Row = (&'static str, Value, Right);

/// A lease with keys below `app/` only.
const OWN_LEASE: u64 = 7;
/// A lease with a key that only tokens for all keys cover.
const FOREIGN_LEASE: u64 = 8;
/// A valid id that no lease or member has, so that permitted calls change nothing.
const UNKNOWN: u64 = 1 << 60 | 99 << 32 | 99;

fn on_key(mut request: Value) -> Value {
    request["key"] = b64("app/a").into();
    request
}

fn key_calls() -> Vec<Row> {
    let rows = [
        ("/kv/range", json!({}), Read),
        ("/kv/range", json!({"revision": 1}), Read),
        ("/kv/range", json!({"revision": 1 << 30}), Read),
        ("/kv/range", json!({"range_end": b64("app0"), "serializable": true}), Read),
        ("/kv/range", json!({"range_end": b64("app0\0"), "count_only": true}), ReadAll),
        ("/kv/put", json!({"prev_kv": true}), Change),
        ("/kv/put", json!({"ignore_lease": true}), Change),
        ("/kv/put", json!({"ignore_value": true, "lease": OWN_LEASE}), Change),
        ("/kv/put", json!({"ignore_value": true, "lease": FOREIGN_LEASE}), ChangeAll),
        ("/kv/put", json!({"lease": FOREIGN_LEASE}), ChangeAll),
        ("/kv/deleterange", json!({"prev_kv": true}), Change),
        ("/kv/deleterange", json!({"range_end": b64("app0")}), Change),
        ("/kv/deleterange", json!({"range_end": b64("app0\0")}), ChangeAll),
    ];
    rows.map(|(path, request, right)| (path, on_key(request), right)).into()
}

/// Each operation and comparison in a transaction: directly, and deep in the unused branch.
fn transactions() -> Vec<Row> {
    let mut flat = vec![
        (json!({"compare": [on_key(json!({}))]}), Read),
        (json!({"compare": [on_key(json!({"range_end": b64("app0")}))]}), Read),
        (json!({"compare": [on_key(json!({"range_end": b64("\0")}))]}), ReadAll),
    ];
    for (path, request, right) in key_calls() {
        let name = path.replace("/kv/", "request_").replace("delete", "delete_");
        flat.push((json!({"success": [{name: request}]}), right));
    }
    let mut rows = Vec::new();
    for (txn, right) in flat {
        let hidden = json!([{"request_txn": {"success": [{"request_txn": txn}]}}]);
        rows.push(("/kv/txn", json!({"failure": hidden}), right));
        rows.push(("/kv/txn", txn, right));
        // With a put beside them, reads go through the log.
        let beside = json!({"success": [{"request_put": on_key(json!({}))}], "failure": hidden});
        let both = if matches!(right, Read | Change) { Change } else { ChangeAll };
        rows.push(("/kv/txn", beside, both));
    }
    rows
}

fn coordination_calls() -> Vec<Row> {
    let place = json!({"name": b64("app/0"), "lease": OWN_LEASE});
    let former =
        json!({"leader": on_key(json!({"name": b64("app/0"), "rev": 1, "lease": OWN_LEASE}))});
    vec![
        ("/watch", json!({"create_request": on_key(json!({}))}), Read),
        ("/watch", json!({"create_request": on_key(json!({"range_end": b64("\0")}))}), ReadAll),
        ("/lease/grant", json!({"TTL": 600}), AtLeast(Role::Writer)),
        ("/lease/revoke", json!({"ID": UNKNOWN}), AtLeast(Role::Writer)),
        ("/lease/keepalive", json!({"ID": OWN_LEASE}), Change),
        ("/lease/keepalive", json!({"ID": FOREIGN_LEASE}), ChangeAll),
        ("/lease/timetolive", json!({"ID": OWN_LEASE}), AtLeast(Role::Reader)),
        ("/lease/leases", json!({}), ReadAll),
        ("/lock/lock", place.clone(), Change),
        ("/lock/unlock", on_key(json!({})), Change),
        ("/election/campaign", place.clone(), Change),
        ("/election/leader", place.clone(), Read),
        ("/election/observe", place, Read),
        ("/election/proclaim", former.clone(), Change),
        ("/election/resign", former, Change),
    ]
}

pub(crate) const FOR_ANYBODY: [&str; 3] =
    ["/auth/status", "/cluster/member/list", "/maintenance/status"];
const FOR_READERS: &str =
    "/auth/status /cluster/member/list /maintenance/status /maintenance/alarm";
const FOR_OPERATORS: &str = "
    /kv/compaction /cluster/member/add /cluster/member/remove /cluster/member/update
    /cluster/member/promote /maintenance/transfer-leadership /maintenance/defragment
    /maintenance/hash /maintenance/hashkv /maintenance/downgrade";
const FOR_ADMINS: &str = "/auth/user/list /auth/role/list";
const FOR_ADMINS_OF_ALL_KEYS: &str = "
    /auth/enable /auth/disable /auth/user/add /auth/user/delete /auth/user/changepw /auth/user/grant
    /auth/user/revoke /auth/role/add /auth/role/delete /auth/role/grant /auth/role/revoke
    /auth/user/get /auth/role/get";

fn administrative_calls() -> Vec<Row> {
    let request = json!({"ID": UNKNOWN, "targetID": UNKNOWN, "revision": 1 << 30});
    let disarm = json!({"action": "DEACTIVATE", "alarm": "NOSPACE", "memberID": 1});
    let mut rows = vec![
        ("/maintenance/alarm", disarm, Unlimited(Role::Operator)),
        ("/maintenance/snapshot", json!({}), Unlimited(Role::Operator)),
    ];
    for (paths, right) in [
        (FOR_READERS, AtLeast(Role::Reader)),
        (FOR_OPERATORS, Unlimited(Role::Operator)),
        (FOR_ADMINS, AtLeast(Role::Admin)),
        (FOR_ADMINS_OF_ALL_KEYS, Unlimited(Role::Admin)),
    ] {
        rows.extend(paths.split_whitespace().map(|path| (path, request.clone(), right)));
    }
    rows
}

pub(crate) fn table() -> Vec<Row> {
    [key_calls(), transactions(), coordination_calls(), administrative_calls()].concat()
}

/// Creates the leases and the election that the table's calls use.
pub(crate) fn prepare(open: &Gateway) {
    for lease in [OWN_LEASE, FOREIGN_LEASE] {
        open.ok("/lease/grant", &json!({"ID": lease, "TTL": 600}));
    }
    open.ok("/kv/put", &json!({"key": b64("secret"), "lease": FOREIGN_LEASE}));
    open.ok("/election/campaign", &json!({"name": b64("app/0"), "lease": OWN_LEASE}));
}

/// Sends a call without waiting for its response.
pub(crate) fn send(address: &str, token: Option<&str>, path: &str, request: &Value) -> TcpStream {
    let mut socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let body = request.to_string();
    let token = token.map_or(String::new(), |token| format!("Authorization: {token}\r\n"));
    let head = format!("Host: {address}\r\nConnection: close\r\nContent-Length: {}", body.len());
    let call = format!("POST /v3{path} HTTP/1.1\r\n{token}{head}\r\n\r\n{body}");
    socket.write_all(call.as_bytes()).unwrap();
    socket
}

/// The response to a call, or the first message if it is a stream.
pub(crate) fn first_message(socket: TcpStream) -> String {
    let mut lines = BufReader::new(socket).lines().map_while(Result::ok);
    lines.find(|line| line.starts_with('{')).unwrap_or_default()
}

#[test]
fn the_table_has_every_call_of_the_api() {
    let table = table();
    let texts = include_str!("../../src/server/etcd/methods.rs").split('"').collect::<Vec<_>>();
    // A row of the product's table has the JSON path, then the gRPC path.
    let rows = texts.windows(3).filter(|row| row[0].starts_with('/') && row[1].trim() == ",");
    let missing = rows.map(|row| row[0]).filter(|path| table.iter().all(|row| row.0 != *path));
    assert_eq!(missing.collect::<Vec<_>>(), ["/auth/authenticate"]);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn each_call_is_denied_to_exactly_the_tokens_that_lack_its_right() {
    check_table(async |address, token, path, request| {
        first_message(send(address, token, path, request))
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn grpc_denies_the_same_calls() {
    let connection = tokio::sync::OnceCell::new();
    check_table(async |address, token, path, request| {
        let node = connection
            .get_or_init(|| Grpc::at(address))
            .await
            .with("token", token.unwrap_or_default());
        node.post(path, request).await.to_string()
    })
    .await;
}

async fn check_table(call: impl AsyncFn(&str, Option<&str>, &str, &Value) -> String) {
    let mut cluster = start(1, "");
    let address = cluster.endpoint(1).to_owned();
    prepare(&Gateway::at(&address));
    cluster.show(&cluster.quorate(&["auth", "init"]).trimmed().success());
    let root = cluster.client().await;
    let mut wrong = Vec::new();
    for (path, request, _) in table() {
        let answer = call(&address, None, path, &request).await;
        // After 20 such calls in a second, the node refuses further ones without checking their
        // tokens.
        let is_refused =
            ["user name is empty", "too many requests"].iter().any(|it| answer.contains(it));
        if is_refused == FOR_ANYBODY.contains(&path) {
            wrong.push(format!("no token: {path} {request}: {answer}"));
        }
    }
    for role in [Role::Reader, Role::Writer, Role::Operator, Role::Admin] {
        for (number, prefix) in [Some("app/"), Some("other/"), None].into_iter().enumerate() {
            let grant = Grant { role, prefixes: prefix.into_iter().map(Into::into).collect() };
            let token =
                root.create_token(format!("{}{number}", role.as_str()), grant, None).await.unwrap();
            for (path, request, right) in table() {
                let answer = call(&address, Some(&token), path, &request).await;
                let is_denied = answer.contains("permission denied");
                if answer.is_empty() || is_denied == right.is_held_by(role, prefix) {
                    wrong.push(format!("{role:?} of {prefix:?}: {path} {request}: {answer}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
