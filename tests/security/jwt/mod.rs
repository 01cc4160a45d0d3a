//! Logins by JWTs that another service signs.

pub(crate) mod issuer;
mod issuers;
mod mistakes;
mod rollout;

use std::path::PathBuf;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use issuer::{Issuer, SECTION, claims, now, project, with};
use quorate_client::{Client, Error, ErrorCode};
use quorate_etcd::messages::WatchResponse;
use quorate_harness::grpc::Grpc;
use quorate_harness::json::{Gateway, b64};
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_until};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::quorate;

/// A cluster that requires tokens, and has the token `app` for all keys.
struct Signed {
    cluster: Cluster,
    issuer: Issuer,
    root: String,
}

impl Signed {
    async fn start(size: u64) -> Self {
        let mut cluster = Setup::new(quorate(), size).more(SECTION).prepare();
        let issuer = Issuer::new();
        project(&cluster.dir.path().join("keys"), &issuer.pem());
        cluster.start_all();
        Self::guard(cluster, issuer).await
    }

    async fn guard(mut cluster: Cluster, issuer: Issuer) -> Self {
        cluster.leader().await;
        let root = cluster.quorate(&["auth", "init"]).success().trim().to_owned();
        cluster.show(&root);
        let signed = Self { cluster, issuer, root };
        project(&signed.file("root"), &signed.root);
        signed.run("root", "token create app --role writer").success();
        signed
    }

    fn file(&self, name: &str) -> PathBuf {
        self.cluster.dir.path().join(name)
    }

    /// Runs a command with the token in a file.
    fn run(&self, file: &str, line: &str) -> quorate_harness::Finished {
        let file = self.file(file);
        let mut words = vec!["--token-file", file.to_str().unwrap()];
        words.extend(line.split(' '));
        self.cluster.quorate(&words)
    }

    /// The status and the body of a request that a follower relays.
    fn http(&self, node: u64, request: &str, token: &str) -> (u16, String) {
        let (method, path) = request.split_once(' ').unwrap();
        let node = Gateway::at(self.cluster.endpoint(node));
        let node = node.with("Authorization", &format!("Bearer {token}"));
        let (status, body) = node.send(method, path, "").unwrap();
        (status, body.to_string())
    }

    /// What node 1 says about a token: its name, or why it is refused.
    fn verdict(&self, token: &str) -> String {
        match self.http(1, "GET /ui/rights", token) {
            (200, body) => serde_json::from_str::<Value>(&body).unwrap()["name"].to_string(),
            (401, body) => body,
            other => panic!("{other:?}"),
        }
    }

    fn accepts(&self, token: &str) -> bool {
        self.verdict(token) == "\"app\""
    }

    fn metric(&self, name: &str) -> f64 {
        let bearer = format!("Bearer {}", self.root);
        let (_, text) =
            Gateway::at(self.cluster.endpoint(1)).with("Authorization", &bearer).get("/metrics");
        let text = text.as_str().unwrap();
        let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {name} in {text}")).parse().unwrap()
    }

    async fn grpc(&self, node: u64, token: &str) -> Grpc {
        Grpc::at(self.cluster.endpoint(node)).await.with("token", token)
    }

    /// A client that follows the file `jwt`.
    async fn client(&self, token: &str) -> Client {
        project(&self.file("jwt"), token);
        let builder = Client::builder().endpoints(self.cluster.endpoints()).deadline(TIMEOUT);
        builder.token_file(self.file("jwt")).connect().await.unwrap()
    }
}

/// The first message to the web UI's page, after it has sent a token.
async fn first_update(address: &str, token: &str) -> Value {
    let url = format!("ws://{address}/ui/live");
    let (mut socket, _) = tokio_tungstenite::connect_async(url).await.unwrap();
    socket.send(json!({"token": token}).to_string().into()).await.unwrap();
    let message = timeout(TIMEOUT, socket.next()).await.unwrap().unwrap().unwrap();
    serde_json::from_str(message.to_text().unwrap()).unwrap()
}

#[track_caller]
fn assert_unauthenticated(error: &Error, cause: &str) {
    let is_refused = matches!(error, Error::NotExecuted { code: ErrorCode::Unauthenticated, .. });
    assert!(is_refused && error.to_string().contains(cause), "{error}");
}

#[tokio::test]
async fn a_jwt_works_by_every_protocol_at_every_node_until_its_token_is_revoked() {
    let signed = Signed::start(3).await;
    let put = json!({"key": b64("a"), "value": b64("1")});
    // Each protocol must be able to get a JWT verified, so each has its own. They are near the limit.
    let fresh = |id: &str| signed.issuer.sign(&with(claims("app"), "jti", id.repeat(3_000)));
    assert!((16_000..=16 << 10).contains(&fresh("size").len()));
    let etcd = |node, token: &str| {
        Gateway::at(signed.cluster.endpoint(node))
            .with("Authorization", token)
            .post("/kv/put", &put)
    };
    for node in signed.cluster.ids() {
        assert_eq!(signed.http(node, "PUT /v1/kv/a", &fresh("http")).0 / 100, 2);
        assert_eq!(signed.http(node, "GET /ui/rights", &fresh("page")).0, 200);
        assert_eq!(etcd(node, &fresh("json")).0, 200);
        signed.grpc(node, &fresh("grpc")).await.put("a", 1).await.unwrap();
        let login = json!({"name": "app", "password": fresh("word")});
        Gateway::at(signed.cluster.endpoint(node)).ok("/auth/authenticate", &login);
        let page = first_update(signed.cluster.endpoint(node), &fresh("live")).await;
        assert!(page.get("refused").is_none(), "{page}");
        let builder = Client::builder().endpoint(signed.cluster.endpoint(node));
        builder.token(fresh("sock")).connect().await.unwrap().put("a", "1").await.unwrap();
    }
    let token = fresh("last");
    let client = signed.client(&token).await;
    signed.run("jwt", "put a 2").success();
    assert_eq!(signed.run("jwt", "token list").code, Some(77), "it has only the token's rights");
    let mut watch = signed.grpc(1, &token).await.watch("a").await.unwrap();

    signed.run("root", "token revoke app").success();
    for node in signed.cluster.ids() {
        wait_until("the refusal", || signed.http(node, "GET /ui/rights", &token).0 == 401);
        assert_eq!(etcd(node, &token).1["message"], "etcdserver: invalid auth token");
        signed.grpc(node, &token).await.put("a", 1).await.unwrap_err();
    }
    watch.next::<WatchResponse>().await.unwrap_err();
    assert_unauthenticated(&client.get("a").await.unwrap_err(), "\"pod:app\" as \"app\"");
}

#[tokio::test]
async fn a_jwt_is_verified_once_and_the_audit_log_names_its_subject() {
    let signed = Signed::start(1).await;
    let token = signed.issuer.sign(&claims("special"));
    let forged = Issuer::new().sign(&claims("app"));
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| assert!(signed.accepts(&token) && !signed.accepts(&forged)));
        }
    });
    signed.grpc(1, &token).await.put("a", 1).await.unwrap();
    assert_eq!(signed.metric("quorate_jwt_checks_total"), 2.0);
    assert_eq!(signed.metric("quorate_jwt_refusals_total{cause=\"signature\"}"), 8.0);

    project(&signed.file("jwt"), &signed.issuer.sign(&claims("boss")));
    signed.run("jwt", "token revoke app").success();
    let lines = [
        "audit: \"app\" from 127.0.0.1: login with a JWT of \"pod:special\"",
        "audit: a login from 127.0.0.1 is refused: the JWT's signature",
        "\"app\" (with a JWT of \"pod:boss\"): done",
    ];
    wait_until("the audit log", || lines.iter().all(|it| signed.cluster.log(1).contains(it)));
    assert!(!signed.cluster.log(1).contains("eyJ"));
    let misplaced = signed.cluster.quorate(&["--token-file", &token, "get", "a"]);
    assert!(misplaced.err.contains("takes a file name") && !misplaced.err.contains("eyJ"));
}

#[tokio::test]
async fn a_broken_file_keeps_the_keys_and_a_removed_key_ends_its_connections() {
    let signed = Signed::start(1).await;
    let next = Issuer::new();
    let [old, new] = [&signed.issuer, &next].map(|issuer| issuer.sign(&claims("app")));
    let client = signed.client(&old).await;
    let mut native = client.store().watch("a").await.unwrap();
    let mut stream = signed.grpc(1, &old).await.watch("a").await.unwrap();
    assert!(signed.verdict(&new).contains("signature"));

    project(&signed.file("keys"), &next.pem()[..60]);
    wait_until("the alarm", || {
        signed.metric("quorate_alarm_active{alarm=\"cannot_restart\"}") == 1.0
    });
    assert_eq!(signed.metric("quorate_jwt_keys_broken"), 1.0);
    assert!(signed.cluster.log(1).contains("jwt: the old keys stay in use"));
    let doctor = signed.run("root", "doctor");
    assert!(doctor.code != Some(0) && doctor.text().contains("cut short"), "{}", doctor.text());
    assert!(signed.accepts(&signed.issuer.sign(&claims("special"))));

    // The old key stays the same key in another format.
    project(&signed.file("keys"), &json!({"keys": [signed.issuer.jwk(), next.jwk()]}).to_string());
    wait_until("the new key", || signed.accepts(&new));
    client.put("a", "1").await.unwrap();
    native.next().await.unwrap();
    stream.next::<WatchResponse>().await.unwrap();

    project(&signed.file("keys"), &next.pem());
    stream.next::<WatchResponse>().await.unwrap_err();
    assert!(signed.verdict(&old).contains("key is not in jwt.keys"));
    signed.run("root", "put a 2").success();
    assert_unauthenticated(&native.next().await.unwrap_err(), "key is not in jwt.keys");
    assert!(signed.accepts(&new));

    project(&signed.file("keys"), "{\"keys\": []}");
    wait_until("the end of the last key", || !signed.accepts(&new));
}

#[tokio::test]
async fn watches_and_locks_go_on_only_if_the_jwt_is_replaced() {
    let signed = Signed::start(1).await;
    let end = now() + 10;
    let first = signed.issuer.sign(&with(claims("app"), "exp", end));
    let renewed = signed.client(&first).await;
    let builder = Client::builder().endpoints(signed.cluster.endpoints());
    let stale = builder.token(&first).connect().await.unwrap();
    let begin = async |client: &Client, lock: &str| {
        let held = client.lock(lock).ttl(Duration::from_secs(6)).acquire().await.unwrap();
        (client.store().watch("a").await.unwrap(), held)
    };
    let (mut watch, held) = begin(&renewed, "kept").await;
    let (mut stale_watch, stale_held) = begin(&stale, "lost").await;
    let mut stream = signed.grpc(1, &first).await.watch("quiet").await.unwrap();
    project(&signed.file("jwt"), &signed.issuer.sign(&claims("app")));

    // Nothing but the time ends this stream.
    let ended = stream.next::<WatchResponse>().await.unwrap_err();
    assert!(now() >= end && format!("{ended:?}").contains("log in again"), "{ended:?}");
    renewed.put("a", "1").await.unwrap();
    watch.next().await.unwrap();
    let ended = timeout(TIMEOUT, stale_watch.next()).await.unwrap().unwrap_err();
    assert_unauthenticated(&ended, "the JWT has expired");
    let next = renewed.lock("lost").acquire_within(TIMEOUT).await.unwrap();
    assert!(next.is_some() && stale_held.is_lost() && !held.is_lost());
}

#[tokio::test]
async fn a_new_token_with_the_same_name_does_not_inherit_a_watch() {
    let signed = Signed::start(1).await;
    let client = signed.client(&signed.issuer.sign(&claims("app"))).await;
    let mut watch = client.store().watch("secret").await.unwrap();
    let root = signed.cluster.client().await;
    let narrow =
        quorate_client::Grant { role: quorate_client::Role::Reader, prefixes: vec!["a/".into()] };
    root.revoke_token("app").await.unwrap();
    root.create_token("app", narrow, None).await.unwrap();
    root.put("secret", "1").await.unwrap();
    timeout(TIMEOUT, watch.next()).await.unwrap().unwrap_err();
}

#[test]
fn a_bad_file_or_section_stops_the_start_before_anything_is_written() {
    let cluster = Setup::new(quorate(), 1).more(SECTION).prepare();
    let issuer = Issuer::new();
    let refuses = |cause: &str| {
        for command in [&["node", "--id", "1"][..], &["config", "check"]] {
            let finished = cluster.quorate(command);
            assert!(
                finished.code == Some(78) && finished.err.contains(cause),
                "{}",
                finished.text()
            );
        }
        assert!(!cluster.dir.path().join("n1").exists());
    };
    for (content, cause) in [
        (String::new(), "is empty"),
        (issuer.private_pem(), "only public keys"),
        (json!({"keys": [{"kty": "oct", "k": "c2VjcmV0"}]}).to_string(), "only public keys"),
        (json!({"keys": [with(issuer.jwk(), "use", "enc")]}).to_string(), "not for signatures"),
        (with(issuer.jwk(), "alg", "RS256").to_string(), "does not fit its type"),
        (json!({"jwks_uri": "/keys"}).to_string(), "`jwks_uri`"),
        (issuer.pem().repeat(101), "more than 100 keys"),
    ] {
        project(&cluster.dir.path().join("keys"), &content);
        refuses(cause);
    }
    project(&cluster.dir.path().join("keys"), &issuer.pem());
    assert!(cluster.quorate(&["config", "check"]).success().contains("has 1 key (EdDSA)"));
    for (old, new, cause) in [
        ("audience =", "# audience =", "set jwt.audience"),
        ("issuer =", "# issuer =", "set jwt.issuer"),
        ("names =", "# names =", "set jwt.names"),
        ("pod:*=*", "*:pod=app", "SUBJECT=NAME"),
    ] {
        cluster.edit_config(old, new);
        refuses(cause);
        cluster.edit_config(new, old);
    }
}
