//! What a limited token may do, and what commands report when they are refused.

use quorate_client::ResourceKind;
use quorate_harness::json::Gateway;
use quorate_harness::split;
use quorate_protocol::wire::client::{Hello, Wait, WatchOp};
use serde_json::json;

use super::*;

impl Guarded {
    /// Runs a command with the token in the file `NAME.token`, or without one if `name` is empty.
    pub(super) fn run_as(&self, name: &str, line: &str) -> Finished {
        let mut command = command(&self.cluster, &split(line));
        if !name.is_empty() {
            command.env("QUORATE_TOKEN_FILE", format!("{name}.token"));
        }
        run(command)
    }

    /// Creates a token, and its file for [`Self::run_as`].
    pub(super) fn issue(&self, name: &str, flags: &str) -> String {
        self.run_as("root", &format!("token create {name} {flags} --out {name}.token")).success();
        let file = self.cluster.dir.path().join(format!("{name}.token"));
        std::fs::read_to_string(file).unwrap().trim().to_owned()
    }
}

#[tokio::test]
async fn a_limited_admin_manages_only_the_tokens_for_its_keys_and_not_for_longer() {
    let guarded = Guarded::start(1, "").await;
    let team = guarded.issue("team", "--role admin --prefix a/ --ttl 1h");
    guarded.issue("other", "--role reader --prefix b/");
    guarded.issue("both", "--role reader --prefix a/ --prefix b/");
    for (line, exit) in [
        ("token create app --role writer --prefix a/app/ --ttl 1m", 0),
        ("token create longer --role writer --prefix a/ --ttl 2h", 77),
        ("token create lasting --role writer --prefix a/", 77),
        ("token create wider --role reader --ttl 1m", 77),
        ("token revoke both", 77),
    ] {
        let ended = guarded.run_as("team", line);
        assert_eq!(ended.code, Some(exit), "{line}: {ended:?}");
    }
    let listed = guarded.run_as("team", "token list").success();
    let names: Vec<_> = listed.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(names, ["team", "app"]);
    let node = Gateway::at(guarded.cluster.endpoint(1)).with("Authorization", &team);
    assert_eq!(node.ok("/auth/user/list", &json!({}))["users"], json!(["app", "team"]));
    assert_eq!(node.ok("/auth/role/list", &json!({}))["roles"], json!(["app", "team"]));
    for (name, status) in [("app", 200), ("other", 403), ("nobody", 403)] {
        assert_eq!(node.post("/auth/user/get", &json!({"name": name})).0, status, "{name}");
        assert_eq!(node.post("/auth/role/get", &json!({"role": name})).0, status, "{name}");
    }
    guarded.run_as("team", "token revoke app").success();
}

/// Commands that need all keys, or keys outside `a/`.
const BEYOND_A_PREFIX: &str = "compact 1, snapshot, leader transfer, member remove 1 --yes, \
    member promote 1, member add 2 --peer 127.0.0.1:1 --client 127.0.0.1:2, auth mode off, \
    quota set a/ 1MiB, quota remove b/, backup save all.backup, export, lease list, get b, \
    history b, lock b --list, backup forget, ls, ls --delimiter /";
/// Commands that any token may run.
const FOR_ANY_TOKEN: &str =
    "status, leader, members, doctor, du, events, top --once, quota list, lock --list";

#[tokio::test]
async fn a_command_that_is_refused_says_so() {
    let guarded = Guarded::start(1, "").await;
    guarded.issue("team", "--role admin --prefix a/");
    let mut wrong = Vec::new();
    for (name, lines, exit) in [
        ("", BEYOND_A_PREFIX, 77),
        ("", FOR_ANY_TOKEN, 77),
        ("team", BEYOND_A_PREFIX, 77),
        ("team", FOR_ANY_TOKEN, 0),
    ] {
        for line in lines.split(", ") {
            let ended = guarded.run_as(name, line);
            if ended.code != Some(exit) {
                wrong.push(format!("{line}, as {name:?}: {ended:?}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    for (name, line, is_partial) in [
        ("team", "du b", true),
        ("team", "du a/", false),
        ("team", "history --prefix b", true),
        ("team", "history --prefix a/", false),
        ("team", "quota list", true),
        ("team", "lock --list", true),
        ("root", "lock --list", false),
    ] {
        let said = guarded.run_as(name, line).err;
        assert_eq!(said.contains("covers only some keys"), is_partial, "{line}: {said}");
    }
}

#[tokio::test]
async fn a_refusal_names_the_token() {
    let guarded = Guarded::start(1, "").await;
    let team = guarded.issue("team", "--role admin --prefix a/");
    for request in [
        "GET /v1/kv/b",
        "GET /v1/history?key=b",
        "GET /v1/changes?key=b",
        "GET /v1/leases?owner=root",
    ] {
        let (_, said) = guarded.http(1, request, Some(&team)).await;
        assert!(said.contains(r#"token \"team\" (admin of \"a/\") may not"#), "{request}: {said}");
    }
}

#[tokio::test]
async fn a_refused_listing_asks_for_a_prefix() {
    let guarded = Guarded::start(1, "").await;
    guarded.issue("team", "--role reader --prefix a/");
    for line in ["ls", "ls --delimiter /"] {
        let said = guarded.run_as("team", line).err;
        assert!(said.contains("quorate ls PREFIX"), "{line}: {said}");
    }
}

#[tokio::test]
async fn a_missing_token_is_refused_without_a_leader() {
    let mut guarded = Guarded::start(3, "").await;
    guarded.cluster.settled().await;
    [2, 3].into_iter().for_each(|id| guarded.cluster.kill(id));
    let leaderless = async || guarded.cluster.status(1).await.filter(|it| it.leader.is_none());
    wait_for("the loss of the leader", TIMEOUT, leaderless).await;
    for request in ["GET /v1/status", "GET /v1/kv/a", "GET /ui/rights"] {
        assert_eq!(guarded.http(1, request, None).await.0, 401, "{request}");
    }
    let (_, answer) =
        Gateway::at(guarded.cluster.endpoint(1)).post("/kv/range", &json!({"key": "YQ=="}));
    assert!(answer.to_string().contains("user name is empty"), "{answer}");
    assert_eq!(code(guarded.try_client(None).await), ErrorCode::Unauthenticated);
    assert_eq!(guarded.run_as("", "leader").code, Some(77));
    // This token may be newer than the node's state.
    assert_eq!(guarded.http(1, "GET /v1/status", Some("qt_unknown")).await.0, 503);
}

#[tokio::test]
async fn a_token_for_one_queue_lock_or_election_gets_no_neighbour() {
    let guarded = Guarded::start(1, "").await;
    let secret = guarded.issue("mailer", "--role writer --queue mail --lock mail --election mail");
    let listed = guarded.run_as("root", "token list").success();
    assert!(
        listed.contains(r#"mailer  writer  queue "mail" lock "mail" election "mail""#),
        "{listed}"
    );
    let root = guarded.cluster.client().await;
    let grant = root.tokens().await.unwrap().tokens.pop().unwrap().grant;
    assert_eq!(grant.prefixes.first(), ResourceKind::Queue.only("mail").as_ref());
    let mailer = guarded.client(&secret).await;
    for (name, exit) in [("mail", 0), ("mail-payroll", 77), ("mail/x", 77)] {
        for line in ["lock NAME -- true", "lock NAME --list", "elect NAME me -- true"] {
            let ended = guarded.run_as("mailer", &line.replace("NAME", name));
            assert_eq!(ended.code, Some(exit), "{line}, {name}: {ended:?}");
        }
        root.queue(name).put("salaries").await.unwrap();
        let item = format!("queue/{name}/{:019}", 1);
        let done = [
            mailer.get(item.clone()).await.is_ok(),
            mailer.queue(name).put("more").await.is_ok(),
            mailer.queue(name).try_take().await.is_ok(),
            mailer.delete(item).await.is_ok(),
        ];
        assert_eq!(done, [exit == 0; 4], "{name}");
    }
    let hinted = guarded.run_as("root", "token create wide --role writer --prefix queue/mail");
    assert!(hinted.code == Some(2) && hinted.err.contains("alone: --queue mail"), "{hinted:?}");
    assert_eq!(guarded.run_as("root", "token create none --role writer --queue=").code, Some(2));
}

#[tokio::test]
async fn a_wait_needs_the_right_to_its_queue_or_lock_for_as_long_as_it_lasts() {
    let guarded = Guarded::start(1, "").await;
    let secret = guarded.issue("mailer", "--role writer --queue mail --lock mail");
    let mut socket = Socket::connect(guarded.cluster.endpoint(1)).await.unwrap();
    let hello = Hello { token: Some(secret.clone()), ..Hello::default() };
    socket.ask(0, Op::Hello(hello)).await.unwrap();
    for (id, name) in [(1, "mail"), (3, "mail-payroll"), (5, "mail/x")] {
        let place = format!("lock/{name}/{:016x}", 7).into();
        let waits = [Wait::Item { queue: name.into() }, Wait::Turn { place, fence: 1, slots: 0 }];
        for (id, wait) in (id..).zip(waits) {
            let refusal = socket.ask(id, Op::Watch(WatchOp::Wait(wait))).await.err();
            let expected = (name != "mail").then_some(ErrorCode::PermissionDenied);
            assert_eq!(refusal.map(|it| it.code), expected, "{id}");
        }
    }
    let root = guarded.cluster.client().await;
    let _held = root.lock("mail").acquire().await.unwrap();
    let lock = guarded.client(&secret).await.lock("mail");
    let waiter = tokio::spawn(async move { lock.acquire().await });
    let has_joined = async || (root.lock("mail").contenders().await.ok()?.len() == 2).then_some(());
    wait_for("the waiter", TIMEOUT, has_joined).await;
    guarded.run_as("root", "token revoke mailer").success();
    root.queue("mail").put("x").await.unwrap();
    assert_matches!(socket.closed().await, Some((1008, _)));
    let ended = tokio::time::timeout(TIMEOUT, waiter).await.unwrap().unwrap();
    assert_eq!(code(ended), ErrorCode::Unauthenticated);
}

#[tokio::test]
async fn no_name_controls_the_terminal() {
    let guarded = Guarded::start(1, "").await;
    guarded.create(&["a\u{202e}b", "--role", "reader"]);
    let listed = guarded.as_root(&["token", "list"]).success();
    assert!(listed.contains(r"a\xe2\x80\xaeb  reader"), "{listed}");
    // The node's refusal quotes the name.
    let said = guarded.as_root(&["token", "create", "a\u{202e}b", "--role", "reader"]).err;
    assert!(said.contains("already exists") && said.is_ascii(), "{said}");
    let name = "a\x1b[2J; b";
    let _held = guarded.cluster.client().await.lock(name).acquire().await.unwrap();
    let said = guarded.as_root(&["lock", name, "--wait", "0", "--", "true"]).err;
    assert!(
        said.contains(r"`quorate lock $'a\x1b[2J; b' --list`") && !said.contains('\x1b'),
        "{said}"
    );
}
