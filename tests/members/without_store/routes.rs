//! Every route of every protocol, at a node that has no store and knows no members.

use std::assert_matches;
use std::path::Path;

use futures_util::{SinkExt, StreamExt};
use quorate_harness::grpc::Grpc;
use quorate_harness::json::Gateway;
use quorate_harness::ops::{get, put};
use quorate_harness::raw::Socket;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    Admin, Consistency, ErrorCode, Get, Hello, KeyRange, LeaseOp, Op, Range, Success, Watch,
    WatchOp, Watched,
};
use serde_json::{Value, json};
use tokio_tungstenite::connect_async;

use super::{KEY, STALE_READ};

const UNAVAILABLE: u32 = 14;

/// The routes that describe the node or serve the page's files, with their statuses.
const ANSWERED: [(&str, u16); 15] = [
    ("/v1/status", 200),
    ("/metrics", 200),
    ("/healthz", 200),
    ("/livez", 200),
    ("/health?serializable=true", 200),
    ("/version", 200),
    ("/readyz", 503),
    ("/readyz/serializable_read", 503),
    ("/leaderz", 503),
    ("/voterz", 503),
    ("/health", 503),
    ("/ui", 308),
    ("/ui/", 200),
    ("/ui/style.css", 200),
    ("/ui/main.js", 200),
];

const REFUSED: [(&str, &str); 41] = [
    ("GET", STALE_READ),
    ("GET", "/v1/kv/tenant-a"),
    ("PUT", "/v1/kv/tenant-a"),
    ("POST", "/v1/kv/tenant-a"),
    ("DELETE", "/v1/kv/tenant-a"),
    ("GET", "/v1/kv?consistency=stale"),
    ("POST", "/v1/session"),
    ("DELETE", "/v1/session/7"),
    ("GET", "/v1/backup"),
    ("GET", "/v1/backup?consistency=stale"),
    ("GET", "/v1/log?store=1&after=0"),
    ("PUT", "/v1/archives?store=1&id=1&index=1&revision=1&patience_ms=1"),
    ("DELETE", "/v1/archives"),
    ("GET", "/v1/top"),
    ("POST", "/v1/top/close?client=n3/127.0.0.1:1"),
    ("GET", "/v1/events"),
    ("PUT", "/v1/events/rollback?prefix=a&text=b"),
    ("GET", "/v1/holders"),
    ("GET", "/v1/time"),
    ("GET", "/v1/usage"),
    ("GET", "/v1/leases"),
    ("GET", "/v1/locks"),
    ("GET", "/v1/history?key=tenant-a"),
    ("GET", "/v1/changes?prefix=tenant"),
    ("GET", "/v1/revision?time_ms=1"),
    ("GET", "/v1/folder?prefix=a"),
    ("DELETE", "/v1/folder?prefix=a&revision=1"),
    ("GET", "/v1/queues"),
    ("GET", "/v1/queues/mails"),
    ("GET", "/v1/queues/mails?op=items"),
    ("POST", "/v1/queues/mails?op=put"),
    ("POST", "/v1/queues/mails?op=take&wait_ms=1000"),
    ("GET", "/v1/quotas"),
    ("PUT", "/v1/quotas?prefix=a&bytes=1"),
    ("DELETE", "/v1/quotas?prefix=a"),
    ("PUT", "/v1/members/force?id=1"),
    ("GET", "/ui/film"),
    ("GET", "/ui/held"),
    ("GET", "/ui/rights"),
    ("POST", "/ui/operate"),
    ("POST", "/ui/do"),
];

const LIVE: &str = "/ui/live";

pub(super) async fn walk(address: &str, token: Option<&str>) {
    let mut http = Gateway::at(address);
    let mut grpc = Grpc::at(address).await;
    if let Some(token) = token {
        http = http.with("authorization", &format!("Bearer {token}"));
        grpc = grpc.with("token", token);
    }
    walk_native(address, token).await;
    walk_etcd(&http, &grpc).await;
    walk_http(&http);
    let (mut page, _) = connect_async(format!("ws://{address}{LIVE}")).await.unwrap();
    page.send(json!({"token": token}).to_string().into()).await.unwrap();
    let shown: Value = page.next().await.unwrap().unwrap().to_text().unwrap().parse().unwrap();
    assert_eq!(shown["refused"]["code"], "no_leader", "{shown}");
}

fn walk_http(node: &Gateway) {
    for (method, path) in REFUSED {
        let (status, body) = node.send(method, path, "").unwrap();
        assert_eq!((status, &body["code"]), (503, &json!("no_leader")), "{method} {path}: {body}");
    }
    // These come last, so that they would show the keys that were asked for.
    for (path, expected) in ANSWERED {
        let (status, body) = node.get(path);
        assert_eq!(status, expected, "{path}: {body}");
        assert!(!body.to_string().contains(KEY), "{path}: {body}");
    }
    assert_eq!(node.get("/v1/status").1["has_store"], false);
}

async fn walk_native(address: &str, token: Option<&str>) {
    let hello =
        |session| Op::Hello(Hello { session, token: token.map(Into::into), ..Hello::default() });
    for session in [None, Some(7)] {
        let refusal = Socket::connect(address).await.unwrap().ask(0, hello(session)).await;
        assert_eq!(refusal.unwrap_err().code, ErrorCode::NoLeader);
    }
    let mut socket = Socket::connect(address).await.unwrap();
    socket.ask(0, hello(Some(0))).await.unwrap();
    let consistency = Consistency::Stale;
    let refused = [
        get(KEY),
        Op::Get(Get { key: KEY.into(), consistency, ..Get::default() }),
        Op::Range(Range { consistency, ..Range::of(KeyRange::all()) }),
        Op::Watch(WatchOp::Begin(Watch::of(Watched::Key(KEY.into())).into())),
        put(KEY, "new"),
        Op::Lease(LeaseOp::List(0)),
        Op::Lease(LeaseOp::KeepAlive(7)),
        Op::Tokens,
        Op::Admin(Admin::TransferLeadership { to: NodeId(1) }),
    ];
    for (id, op) in (1..).zip(refused) {
        let name = op.name();
        assert_eq!(socket.ask(id, op).await.unwrap_err().code, ErrorCode::NoLeader, "{name}");
    }
    let checkpoint = socket.ask(99, Op::Admin(Admin::Snapshot)).await;
    assert_eq!(checkpoint.unwrap_err().code, ErrorCode::Unsupported);
    assert_eq!(socket.ask(100, Op::Ping).await, Ok(Success::Empty));
    assert_eq!(socket.ask(102, Op::Members).await, Ok(Success::Members(Vec::new())));
    let status = socket.ask(101, Op::Status).await;
    assert_matches!(&status, Ok(Success::Status(it)) if it.is_blank());
}

/// The JSON path and the gRPC path of each row in the product's table of etcd's calls.
fn etcd_calls() -> Vec<(&'static str, &'static str)> {
    let texts: Vec<_> = include_str!("../../../src/server/etcd/methods.rs").split('"').collect();
    let rows = texts.windows(3).filter(|row| row[1].trim() == "," && row[2].starts_with('/'));
    rows.map(|row| (row[0], row[2])).collect()
}

async fn walk_etcd(json: &Gateway, grpc: &Grpc) {
    let calls = etcd_calls();
    assert!(calls.len() > 60, "{calls:?}");
    let from_go = grpc.with("user-agent", "grpc-go/1.71.1");
    let retrying = grpc.with("idempotency-key", "7/1");
    for (path, method) in calls {
        let is_answered = method.ends_with("Maintenance/Status") || method.contains(".Health/");
        let caller = if method.contains(".Retry/") { &retrying } else { grpc };
        let code = caller.start(method, &()).next::<()>().await.err().map(|(code, _)| code);
        assert_eq!(code, (!is_answered).then_some(UNAVAILABLE), "{method}");
        if !path.is_empty() {
            let (status, body) = json.post(path, &json!({}));
            assert_eq!(status, if is_answered { 200 } else { 503 }, "{path}: {body}");
        }
    }
    // Only this text makes etcd's Go client repeat a write at its next address.
    let sent_on = (UNAVAILABLE, "there is no connection available".to_owned());
    assert_eq!(from_go.put(KEY, 1).await.unwrap_err(), sent_on);
    let watch = from_go.with("hasleader", "true").start("/etcdserverpb.Watch/Watch", &());
    assert_eq!(watch.status().await, sent_on);
}

/// The paths that the files in this directory name.
fn paths_in(directory: &Path) -> Vec<String> {
    let in_file = |file: &Path| {
        let text = std::fs::read_to_string(file).unwrap();
        let paths = text.split('"').filter(|it| it.starts_with("/v1/") || it.starts_with("/ui"));
        paths.map(|path| path.split('{').next().unwrap().to_owned()).collect()
    };
    let entries = directory.read_dir().unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|it| if it.is_dir() { paths_in(&it) } else { in_file(&it) }).collect()
}

#[test]
fn the_walk_has_every_http_route() {
    let mut paths = paths_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/server/http"));
    assert!(paths.len() > 25, "{paths:?}");
    let walked = [ANSWERED.map(|it| it.0).as_slice(), &REFUSED.map(|it| it.1), &[LIVE]].concat();
    paths.retain(|path| !walked.iter().any(|walked| walked.starts_with(path)));
    assert_eq!(paths, [""; 0]);
}
