//! Access control on a running cluster: on the command line, over websockets and over HTTP.

mod jobs;
mod scopes;
mod shares;

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use quorate_client::{
    Client, Error, ErrorCode, Grant, KeyRange, LeaseOp, Mode, Op, Range, Role, Success, Txn, Watch,
    Watched,
};
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, Finished, TIMEOUT, run, wait_for, wait_until};
use quorate_protocol::wire::client::Put;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::quorate;

struct Guarded {
    cluster: Cluster,
    root: PathBuf,
}

fn command(cluster: &Cluster, words: &[&str]) -> Command {
    let mut command = Command::new(quorate());
    command.current_dir(cluster.dir.path()).args(["--config", "config.toml"]);
    command.args(["--timeout-ms", "10000"]).args(words).stdin(Stdio::null());
    command.env_remove("QUORATE_ENDPOINTS").env_remove("QUORATE_TOKEN_FILE");
    command
}

impl Guarded {
    /// Starts a cluster that requires tokens. The file `root` holds the first token.
    async fn start(size: u64, more: &str) -> Self {
        let mut cluster = Cluster::start(quorate(), size, more);
        cluster.leader().await;
        let Finished { code, out: secret, err: said, .. } =
            run(command(&cluster, &["auth", "init"])).trimmed();
        assert_eq!(code, Some(0), "{said}");
        let root = cluster.dir.path().join("root.token");
        // With a byte order mark and CRLF, as some editors and shells write it.
        std::fs::write(&root, format!("\u{feff}{secret}\r\n")).unwrap();
        cluster.show(&secret);
        Self { cluster, root }
    }

    fn as_root(&self, words: &[&str]) -> Finished {
        run(command(
            &self.cluster,
            &[&["--token-file", self.root.to_str().unwrap()], words].concat(),
        ))
    }

    fn create(&self, words: &[&str]) -> String {
        let Finished { code, out: secret, err: said, .. } =
            self.as_root(&[&["token", "create"], words].concat()).trimmed();
        assert_eq!(code, Some(0), "{said}");
        secret
    }

    async fn client(&self, secret: &str) -> Client {
        self.try_client(Some(secret)).await.unwrap()
    }

    async fn try_client(&self, secret: Option<&str>) -> Result<Client, Error> {
        let builder = Client::builder().endpoints(self.cluster.endpoints());
        let builder = builder.deadline(Duration::from_secs(10));
        secret.map_or(builder.clone(), |secret| builder.token(secret)).connect().await
    }

    async fn http(&self, node: u64, request: &str, secret: Option<&str>) -> (u16, String) {
        http(&self.cluster, node, request, secret).await
    }
}

/// Sends an HTTP request. Returns the status and the response.
async fn http(cluster: &Cluster, node: u64, request: &str, secret: Option<&str>) -> (u16, String) {
    let mut socket = TcpStream::connect(cluster.endpoint(node)).await.unwrap();
    let token = secret.map_or(String::new(), |it| format!("authorization: bearer {it}\r\n"));
    let head = format!("{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n{token}\r\n");
    socket.write_all(head.as_bytes()).await.unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await.unwrap();
    (answer.split(' ').nth(1).unwrap().parse().unwrap(), answer)
}

fn code<T: std::fmt::Debug>(result: Result<T, Error>) -> ErrorCode {
    match result.unwrap_err() {
        Error::NotExecuted { code, .. } => code,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_missing_token_is_unauthenticated_and_a_narrow_one_gets_permission_denied() {
    let guarded = Guarded::start(1, "").await;
    let cluster = &guarded.cluster;
    assert_eq!(run(command(cluster, &["get", "a"])).code, Some(77));
    assert_eq!(code(guarded.try_client(None).await), ErrorCode::Unauthenticated);
    let Finished { code: exit, err: said, .. } = run(command(cluster, &["auth", "init"]));
    assert!(exit == Some(77) && said.contains("token"), "{said}");
    assert_eq!(guarded.as_root(&["put", "app/a", "1"]).code, Some(0));
    assert_eq!(guarded.as_root(&["put", "b", "1"]).code, Some(0));
    let reader = guarded.create(&["reads", "--role", "reader", "--prefix", "app/"]);
    let writer = guarded.create(&["writes", "--role", "writer", "--prefix", "app/"]);
    let listed = guarded.as_root(&["token", "list"]).trimmed().out;
    assert!(listed.contains("writes  writer  app/") && !listed.contains("qt_"), "{listed}");
    // Rights apply over websockets, including inside transactions.
    let reads = guarded.client(&reader).await;
    let writes = guarded.client(&writer).await;
    assert_eq!(reads.get("app/a").await.unwrap().entry.unwrap().value, "1");
    assert_eq!(code(reads.put("app/a", "2").await), ErrorCode::PermissionDenied);
    assert_eq!(code(reads.get("b").await), ErrorCode::PermissionDenied);
    let all = Range::of(KeyRange::all());
    assert_eq!(code(reads.call(Op::Range(all), None).await), ErrorCode::PermissionDenied);
    let nested = Txn::new().put("app/a", "3").put("b", "3");
    assert_eq!(code(writes.transaction(nested).await), ErrorCode::PermissionDenied);
    writes.put("app/a", "2").await.unwrap();
    assert_eq!(code(writes.tokens().await), ErrorCode::PermissionDenied);
    // A token cannot use a lease that has keys outside its rights.
    let root = cluster.client().await;
    let lease = root.lease_grant(Duration::from_secs(60)).await.unwrap().lease;
    root.put_on(lease, "b", "1").await.unwrap();
    assert_eq!(code(writes.put_on(lease, "app/a", "2").await), ErrorCode::PermissionDenied);
    for op in [LeaseOp::KeepAlive(lease), LeaseOp::Revoke(lease), LeaseOp::List(0)] {
        assert_eq!(code(writes.call(Op::Lease(op), None).await), ErrorCode::PermissionDenied);
    }
    let told = writes.call(Op::Lease(LeaseOp::Info(lease)), None).await.unwrap();
    assert_matches!(told, Success::Lease(told) if told.keys == Some(vec![]));
    let own = writes.lease_grant(Duration::from_secs(60)).await.unwrap().lease;
    writes.put_on(own, "app/a", "2").await.unwrap();
    writes.call(Op::Lease(LeaseOp::KeepAlive(own)), None).await.unwrap();
    // Rights apply over HTTP.
    let leader = cluster.leader().await;
    for (request, secret, wanted) in [
        ("GET /v1/kv/app%2Fa", None, 401),
        ("GET /v1/kv?limit=x", None, 401),
        ("GET /v1/kv/app%2Fa", Some("qt_wrong"), 401),
        ("GET /v1/kv/app%2Fa", Some(&reader[..]), 200),
        ("GET /v1/kv/%61pp%2Fa", Some(&reader), 200),
        ("GET /v1/kv/b", Some(&reader), 403),
        ("GET /v1/kv/%62", Some(&reader), 403),
        ("GET /v1/kv?prefix=app/", Some(&reader), 200),
        ("GET /v1/kv?prefix=ap", Some(&reader), 403),
        ("GET /v1/kv", Some(&writer), 403),
        ("DELETE /v1/kv/app%2Fa", Some(&reader), 403),
        ("DELETE /v1/kv/b", Some(&writer), 403),
        ("POST /v1/kv/app%2Fn?op=increment", Some(&reader), 403),
        ("POST /v1/kv/b?op=increment&ttl_ms=60000", Some(&writer), 403),
        ("POST /v1/kv/app%2Fn?op=increment&ttl_ms=60000", Some(&writer), 200),
        ("GET /v1/backup", Some(&writer), 403),
        ("GET /v1/status", None, 401),
        ("GET /metrics", Some(&reader), 200),
        ("GET /healthz", None, 200),
        ("GET /readyz", None, 200),
    ] {
        let (status, answer) = guarded.http(leader, request, secret).await;
        assert_eq!(status, wanted, "{request}: {answer}");
        assert_eq!(status == 401, answer.contains("www-authenticate: Bearer"), "{answer}");
    }
    // Rights apply to each way in which commands connect.
    let file = cluster.dir.path().join("all.backup");
    for words in
        [&["status"][..], &["doctor"], &["export"], &["backup", "save", file.to_str().unwrap()]]
    {
        let Finished { code: exit, err: said, .. } = guarded.as_root(words);
        assert_eq!(exit, Some(0), "{words:?}: {said}");
        assert_eq!(run(command(cluster, words)).code, Some(77), "{words:?}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_token_is_revoked_during_a_watch_and_writes() {
    let mut guarded = Guarded::start(3, "").await;
    let secret = guarded.create(&["app", "--role", "writer"]);
    let client = guarded.client(&secret).await;
    let root = std::fs::read_to_string(&guarded.root).unwrap();
    let root = guarded.client(root.trim_start_matches('\u{feff}').trim()).await;
    let mut watching = client.watch(Watch::of(Watched::Prefix("".into()))).await.unwrap();
    client.put("n", "0").await.unwrap();
    watching.next().await.unwrap();
    let writes: Vec<_> = (0..100)
        .map(|number| {
            let client = client.clone();
            tokio::spawn(async move { client.put(format!("w{number}"), "x").await })
        })
        .collect();
    root.revoke_token("app").await.unwrap();
    let revoked = root.put("after", "x").await.unwrap().revision;
    let mut done = 0;
    for write in writes {
        match write.await.unwrap() {
            Ok(written) => {
                assert!(written.revision < revoked, "it was written after the revocation");
                done += 1;
            }
            Err(Error::Unknown { .. }) => {}
            Err(error) => assert_eq!(code::<()>(Err(error)), ErrorCode::Unauthenticated),
        }
    }
    assert_eq!(code(client.put("late", "x").await), ErrorCode::Unauthenticated);
    assert_eq!(code(client.get("n").await), ErrorCode::Unauthenticated);
    assert!(root.get("late").await.unwrap().entry.is_none());
    let here = root.call(Op::Range(Range::of(KeyRange::prefix("w"))), None).await.unwrap();
    assert!(here.place().is_some() && done <= 100);
    // The watch delivers no event from after the revocation.
    let told = async {
        while let Ok(events) = watching.next().await {
            assert!(events.revision < revoked, "{events:?}");
        }
    };
    let _ = tokio::time::timeout(Duration::from_secs(3), told).await;
    // The token is still revoked after all nodes restart.
    guarded.cluster.restart_all();
    guarded.cluster.leader().await;
    assert_eq!(code(guarded.try_client(Some(&secret)).await), ErrorCode::Unauthenticated);
}

#[tokio::test]
async fn a_cluster_is_moved_to_tokens_while_it_serves() {
    let cluster = Cluster::start(quorate(), 3, "");
    let old = cluster.client().await;
    old.put("a", "0").await.unwrap();
    let Finished { code: exit, out: secret, err: said, .. } =
        run(command(&cluster, &["auth", "init", "--accept"])).trimmed();
    assert_eq!(exit, Some(0), "{said}");
    old.put("a", "1").await.expect("without a token, as before");
    assert_eq!(
        code(old.create_token("mine", Grant::all(), None).await),
        ErrorCode::PermissionDenied
    );
    let new = Client::builder().endpoints(cluster.endpoints()).token(&secret);
    let new = new.connect().await.unwrap();
    assert_eq!(new.tokens().await.unwrap().mode, Mode::Accept);
    new.put("a", "2").await.unwrap();
    new.set_access(Mode::Require).await.unwrap();
    new.put("a", "3").await.expect("a client with a token can write");
    assert_eq!(code(old.put("a", "4").await), ErrorCode::Unauthenticated);
    assert_eq!(code(new.revoke_token("root").await), ErrorCode::BadRequest);
    new.set_access(Mode::Off).await.unwrap();
    old.put("a", "5").await.expect("nobody is asked any more");
}

#[tokio::test]
async fn a_list_that_begins_after_the_tokens_prefix_is_empty() {
    let guarded = Guarded::start(1, "").await;
    let secret = guarded.create(&["app", "--role", "reader", "--prefix", "app/"]);
    let leader = guarded.cluster.leader().await;
    let (status, page) =
        guarded.http(leader, "GET /v1/kv?prefix=app/&after=b&revision=0", Some(&secret)).await;
    assert!(status == 200 && page.contains(r#""entries":[]"#), "{page}");
}

#[tokio::test]
async fn refused_writes_do_not_keep_pings_from_renewing_the_session() {
    let cluster = Cluster::start(quorate(), 1, "[session]\nttl_ms = 5000\n");
    cluster.leader().await;
    let put = |key: &'static str| Op::Put(Put { key: key.into(), ..Put::default() });
    let (mut busy, _) = Socket::in_session(cluster.endpoint(1), None).await;
    let (_idle, _) = Socket::in_session(cluster.endpoint(1), None).await;
    let mut ids = 1..;
    while cluster.status(1).await.is_none_or(|status| status.sessions == 2) {
        tokio::time::sleep(Duration::from_millis(100)).await;
        // A place in a lock's line needs a lease.
        busy.ask(ids.next().unwrap(), put("lock/job/0123456789abcdef")).await.unwrap_err();
        busy.ask(ids.next().unwrap(), Op::Ping).await.unwrap();
    }
    busy.ask(ids.next().unwrap(), put("a")).await.unwrap();
}

#[tokio::test]
async fn a_token_expires() {
    let guarded = Guarded::start(1, "").await;
    let lasting = guarded.create(&["later", "--role", "writer", "--ttl", "1h"]);
    let created = Instant::now();
    let secret = guarded.create(&["brief", "--role", "writer", "--ttl", "2s"]);
    let refusal = match guarded.try_client(Some(&secret)).await {
        Ok(client) => wait_for("its end", TIMEOUT, async || client.put("a", "1").await.err()).await,
        // After a stall, the token has expired before its first use.
        Err(error) => error,
    };
    assert_eq!(code::<()>(Err(refusal)), ErrorCode::Unauthenticated);
    assert!(created.elapsed() > Duration::from_secs(1), "it expired early");
    guarded.client(&lasting).await.put("a", "2").await.unwrap();
    let listed = guarded.as_root(&["token", "list"]).trimmed().out;
    assert!(listed.contains("brief  writer  all keys  until 20"), "{listed}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn no_secret_is_logged_and_each_admin_action_is_audited() {
    let guarded = Guarded::start(3, "\n[log]\nlevel = \"trace\"\n").await;
    let secret = guarded.create(&["app", "--role", "writer", "--prefix", "app/"]);
    let client = guarded.client(&secret).await;
    let key = format!("app/{}", "k".repeat(300));
    let value = "planted-value";
    client.put(key.clone(), value).await.unwrap();
    client.get(key.clone()).await.unwrap();
    assert_eq!(code(client.get("x".repeat(300)).await), ErrorCode::PermissionDenied);
    assert_eq!(code(guarded.try_client(Some("qt_planted")).await), ErrorCode::Unauthenticated);
    let leader = guarded.cluster.leader().await;
    guarded.http(leader, "GET /v1/kv/app%2Fa", Some("qt_planted")).await;
    assert_eq!(guarded.as_root(&["token", "revoke", "app"]).code, Some(0));
    let root = std::fs::read_to_string(&guarded.root).unwrap();
    let root = root.trim_start_matches('\u{feff}').trim();
    let all_logs = || {
        let ids = guarded.cluster.ids().into_iter();
        ids.map(|id| guarded.cluster.log(id)).collect::<String>()
    };
    wait_until("the last act's line", || all_logs().contains("token_revoke \"app\": done"));
    let logs = all_logs();
    for planted in [&secret, root, "qt_planted", value, &key[..]] {
        assert!(!logs.contains(planted), "a log has {planted}");
    }
    for act in [
        "audit: \"anybody\" from 127.0.0.1: token_create token \"root\" (admin of all keys): done",
        "audit: \"anybody\" from 127.0.0.1: access require: done",
        "audit: \"root\" from 127.0.0.1: token_create token \"app\" (writer of \"app/\"): done",
    ] {
        assert!(logs.contains(act), "no log has {act}");
    }
    // No token is stored on any disk either.
    for id in guarded.cluster.ids() {
        let data = guarded.cluster.dir.path().join(format!("n{id}"));
        assert!(!holds(&data, &secret) && !holds(&data, root));
    }
}

/// Whether any file under a directory contains a text.
fn holds(directory: &Path, text: &str) -> bool {
    !run(Command::new("grep").args(["-rlF", text]).arg(directory)).out.is_empty()
}

#[test]
fn an_invalid_token_file_is_refused_with_its_name() {
    let cluster = quorate_harness::Setup::new(quorate(), 1).prepare();
    let file = cluster.dir.path().join("t");
    for (text, wanted) in [("", "it is empty"), ("qt_a qt_b", "more than one word")] {
        std::fs::write(&file, text).unwrap();
        let Finished { code, err: said, .. } =
            run(command(&cluster, &["--token-file", "t", "get", "a"]));
        assert!(code == Some(78) && said.contains(wanted), "{code:?} {said}");
    }
    let Finished { code, err: said, .. } =
        run(command(&cluster, &["--token-file", "none", "get", "a"]));
    assert!(code == Some(78) && said.contains("No such file"), "{code:?} {said}");
}

#[tokio::test]
async fn roles_are_what_their_documentation_says() {
    let guarded = Guarded::start(1, "").await;
    for (role, may_write, may_operate, may_give) in [
        (Role::Reader, false, false, false),
        (Role::Writer, true, false, false),
        (Role::Operator, true, true, false),
        (Role::Admin, true, true, true),
    ] {
        let secret = guarded.create(&[role.as_str(), "--role", role.as_str()]);
        let client = guarded.client(&secret).await;
        client.get("a").await.unwrap();
        assert_eq!(client.put("a", "1").await.is_ok(), may_write, "{role:?}");
        assert_eq!(client.compact(1).await.is_ok(), may_operate, "{role:?}");
        assert_eq!(client.tokens().await.is_ok(), may_give, "{role:?}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_watch_with_a_token_goes_on_when_each_node_was_restarted() {
    let mut guarded = Guarded::start(3, "").await;
    let secret = guarded.create(&["sees", "--role", "reader", "--partial-prefix", "a"]);
    let client = guarded.client(&secret).await;
    let mut watching = client.watch(Watch::of(Watched::Prefix("a".into()))).await.unwrap();
    for id in guarded.cluster.ids() {
        assert_eq!(guarded.cluster.stop(id), Some(0));
        guarded.cluster.start_node(id);
        guarded.cluster.leader().await;
        assert_eq!(guarded.as_root(&["put", "a", &id.to_string()]).code, Some(0));
        let told = watching.next().await.unwrap();
        assert_eq!(told.events[0].entry.value, id.to_string());
    }
}

#[tokio::test]
async fn a_token_for_one_lock_is_enough_for_it_and_for_no_other() {
    let guarded = Guarded::start(1, "").await;
    let secret = guarded.create(&["night", "--role", "writer", "--prefix", "lock/nightly/"]);
    std::fs::write(guarded.cluster.dir.path().join("night"), secret).unwrap();
    let lock = |name| {
        run(command(&guarded.cluster, &["--token-file", "night", "lock", name, "--", "true"]))
    };
    assert_eq!(lock("nightly").code, Some(0), "{:?}", lock("nightly"));
    assert_eq!(lock("daily").code, Some(77));
}

#[tokio::test]
async fn a_restored_cluster_asks_for_the_same_tokens_or_for_none() {
    let guarded = Guarded::start(1, "").await;
    assert_eq!(guarded.as_root(&["put", "a", "1"]).code, Some(0));
    let file = guarded.cluster.dir.path().join("all.backup");
    let file = file.to_str().unwrap();
    assert_eq!(guarded.as_root(&["backup", "save", file]).code, Some(0));
    for (more, nameless) in [(&[][..], 77), (&["--without-tokens"], 0)] {
        let mut cluster = quorate_harness::Setup::new(quorate(), 1).prepare();
        let Finished { code, err: said, .. } =
            run(command(&cluster, &[&["restore", file], more].concat()));
        assert_eq!(code, Some(0), "{said}");
        cluster.start_node(1);
        let root = ["--token-file", guarded.root.to_str().unwrap(), "get", "a"];
        wait_until("the state", || run(command(&cluster, &root)).code == Some(0));
        assert_eq!(run(command(&cluster, &["get", "a"])).code, Some(nameless));
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_that_starts_alone_does_not_serve_by_its_outdated_access_rules() {
    restart_alone_after_auth_init(0).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn access_rules_count_in_the_part_of_the_log_that_a_start_leaves_on_disk() {
    restart_alone_after_auth_init(6).await;
}

async fn restart_alone_after_auth_init(megabytes_written_since: usize) {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.client().await.put("a", "1").await.unwrap();
    cluster.settled().await;
    assert_eq!(run(command(&cluster, &["snapshot"])).code, Some(0));
    let stale = "GET /v1/kv/a?consistency=stale";
    assert_eq!(http(&cluster, 1, stale, None).await.0, 200);
    let Finished { code, out: secret, err: said, .. } =
        run(command(&cluster, &["auth", "init"])).trimmed();
    assert_eq!(code, Some(0), "{said}");
    cluster.show(&secret);
    let root = Client::builder().endpoints(cluster.endpoints()).token(secret.as_str());
    let root = root.deadline(Duration::from_secs(30)).connect().await.unwrap();
    for _ in 0..megabytes_written_since {
        root.put("large", vec![b'x'; 1_000_000]).await.unwrap();
    }
    cluster.settled().await;
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    for knows_what_it_has_applied in [true, false] {
        cluster.start_node(1);
        let listens = async || TcpStream::connect(cluster.endpoint(1)).await.is_ok().then_some(());
        wait_for("the node", TIMEOUT, listens).await;
        let without_token = async || http(&cluster, 1, stale, None).await.0;
        assert!([401, 503].contains(&without_token().await));
        let with_token = async || http(&cluster, 1, stale, Some(&secret)).await.0;
        if knows_what_it_has_applied {
            let is_served = async || (with_token().await == 200).then_some(());
            wait_for("the tokens of its own log", TIMEOUT, is_served).await;
            assert_eq!(without_token().await, 401);
            cluster.kill(1);
            std::fs::remove_file(cluster.data_dir(1).join("applied")).unwrap();
        } else {
            assert_eq!(with_token().await, 503, "nobody leads, and nobody is known");
            assert_eq!(without_token().await, 503, "the mode is not known either");
        }
    }
    [2, 3].into_iter().for_each(|id| cluster.start_node(id));
    let verdict = async || Some(http(&cluster, 1, stale, None).await.0).filter(|it| *it != 503);
    assert_eq!(wait_for("a leader", TIMEOUT, verdict).await, 401);
    assert_eq!(http(&cluster, 1, stale, Some(&secret)).await.0, 200);
}
