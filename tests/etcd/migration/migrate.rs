//! `quorate migrate`. A second cluster of Quorate stands in for etcd where it can.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_etcd::messages::{COPY_REPORT, COPY_STEP, CopyReport, CopyRequest};
use quorate_harness::{Cluster, Finished, Running, wait_until};
use quorate_state::kv::copy::{CopyOp, CopyState, CopyStep, Version};
use serde_json::json;

use super::etcd::Etcd;
use super::{add_users, assert_same, contents, fill, log_in, put, revision};
use crate::etcd::{Gateway, Grpc, b64, start, steady};

fn follow(cluster: &Cluster, from: &str, more: &[&str]) -> Running {
    let mut command = cluster.command(&[&["migrate", "--from", from], more].concat());
    Running::start(command.stdout(Stdio::null()))
}

fn finish(cluster: &Cluster, from: &str, more: &[&str]) -> Finished {
    cluster.quorate(&[&["migrate", "--finish", "--from", from], more].concat())
}

/// The time limit restarts whenever the revision rises, because a failover in either cluster takes
/// seconds.
fn wait_for_revision(node: &Gateway, wanted: u64) {
    let mut reached = 0;
    while reached < wanted {
        let before = reached;
        wait_until("a copy that advances", || {
            let request = json!({"key": b64("none")}).to_string();
            let answer = node.send("POST", "/v3/kv/range", &request);
            reached = answer.map_or(0, |(_, found)| super::number(&found["header"]["revision"]));
            reached > before
        });
    }
}

/// Puts keys at any member until `is_done`, and ignores failures.
fn write_until(is_done: &AtomicBool, addresses: &[String]) {
    let members = addresses.iter().map(|address| Gateway::at(address)).cycle().enumerate();
    for (count, member) in members.take(20_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        let request =
            json!({"key": b64(format!("w/{}", count % 50)), "value": b64(count.to_string())});
        drop(member.send("POST", "/v3/kv/put", &request.to_string()));
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_copy_refuses_writes_and_opens_only_once_its_source_stands_still() {
    let source = start(1, "");
    let from = source.endpoint(1);
    let original = Gateway::at(from);
    let compacted = fill(&original);
    let cluster = steady::start("");
    let node = Gateway::at(cluster.endpoint(2));
    assert!(finish(&cluster, from, &["--no-freeze"]).err.contains("does not have all keys yet"));
    let mut following = follow(&cluster, from, &[]);
    wait_for_revision(&node, put(&original, "later", "1", 8));

    let refusal = "takes no other writes until `quorate migrate --finish`";
    assert!(node.post("/kv/put", &json!({"key": b64("a")})).1.to_string().contains(refusal));
    assert!(node.post("/lease/grant", &json!({"TTL": 9})).1.to_string().contains(refusal));
    assert!(node.post("/lease/keepalive", &json!({"ID": 8})).1.to_string().contains(refusal));
    assert!(node.send("PUT", "/v1/kv/a", "1").is_ok_and(|(status, _)| status >= 300));
    assert!(cluster.quorate(&["put", "a", "1"]).err.contains(refusal));
    assert!(cluster.quorate(&["status"]).text().contains("Copying etcd: 0 revisions behind"));

    let is_done = AtomicBool::new(false);
    let refused = std::thread::scope(|scope| {
        scope.spawn(|| write_until(&is_done, &[from.to_owned()]));
        let refused = finish(&cluster, from, &["--no-freeze"]);
        is_done.store(true, Ordering::Relaxed);
        refused
    });
    assert!(
        refused.code == Some(1) && refused.err.contains("still receiving writes"),
        "{}",
        refused.err
    );
    assert!(cluster.quorate(&["put", "a", "1"]).err.contains(refusal));

    finish(&cluster, from, &["--no-freeze"]).success();
    assert!(following.wait().unwrap().success());
    assert_same(&contents(&original, compacted), &contents(&node, compacted));
    assert_eq!(put(&node, "a", "1", 7), revision(&original) + 1);
    put(&original, "too late", "1", 0);
    assert!(
        finish(&cluster, from, &["--no-freeze"]).err.contains("accepted writes after the switch")
    );
}

#[test]
fn a_copy_needs_an_empty_cluster_that_has_room() {
    let source = start(1, "");
    let from = source.endpoint(1);
    fill(&Gateway::at(from));
    assert!(source.quorate(&["migrate", "--from", from]).err.contains("this cluster itself"));
    let cluster = start(1, "[limits]\nvalue_bytes = 900_000\n");
    let refusal = || cluster.quorate(&["migrate", "--from", from]).err;
    assert!(refusal().contains("raise limits.value_bytes"));
    cluster.quorate(&["put", "a", "1"]).success();
    assert!(refusal().contains("must be empty"));
}

#[test]
fn an_expiring_token_imports_no_users() {
    let source = start(1, "");
    let from = source.endpoint(1);
    let original = Gateway::at(from);
    original.ok("/auth/user/add", &json!({"name": "root", "password": "word"}));
    let cluster = start(1, "");
    let following = follow(&cluster, from, &[]);
    wait_for_revision(&Gateway::at(cluster.endpoint(1)), put(&original, "first", "1", 0));
    drop(following);
    let file = |name: &str| cluster.dir.path().join(name).to_str().unwrap().to_owned();
    let (root, on_call) = (file("root"), file("on-call"));
    cluster.quorate(&["auth", "init", "--out", &root]).success();
    let create = ["token", "create", "on-call", "--role", "admin", "--ttl", "1h"];
    cluster.quorate(&[&create[..], &["--token-file", &root, "--out", &on_call]].concat()).success();

    let refused = finish(&cluster, from, &["--no-freeze", "--token-file", &on_call]);
    assert!(refused.err.contains("expires") && refused.err.contains("not opened"), "{refused:?}");
    finish(&cluster, from, &["--no-freeze", "--token-file", &root]).success();
}

#[tokio::test]
async fn a_copy_that_differs_from_its_source_is_not_opened() {
    let source = start(1, "");
    let from = source.endpoint(1).to_owned();
    let original = Gateway::at(&from);
    let cluster = start(1, "");
    let following = follow(&cluster, &from, &[]);
    wait_for_revision(&Gateway::at(cluster.endpoint(1)), put(&original, "first", "1", 0));
    drop(following);
    let until = put(&original, "account", "1", 0);

    let node = Grpc::at(cluster.endpoint(1)).await;
    let report: CopyReport = node.start(COPY_REPORT, &()).only().await.unwrap();
    let copy: CopyState = rmp_serde::from_slice(&report.copy).unwrap();
    let wrong = Version {
        value: "2".into(),
        create_revision: until,
        version: 1,
        ..Version::removal("account".into(), until)
    };
    let step = CopyStep::Changes { after: until - 1, until, changes: vec![wrong] };
    let op = rmp_serde::to_vec(&CopyOp::Step(copy.attempt, step)).unwrap().into();
    node.start(COPY_STEP, &CopyRequest { op }).only::<()>().await.unwrap();
    let refused = finish(&cluster, &from, &["--no-freeze"]).err;
    assert!(
        refused.contains("in the key \"account\"") && refused.contains("not opened"),
        "{refused}"
    );
    assert_ne!(cluster.quorate(&["put", "a", "1"]).code, Some(0));
}

#[tokio::test]
#[ignore = "needs etcd"]
async fn a_move_outlives_kills_failovers_and_a_compaction_and_keeps_a_lock() {
    let mut etcd = Etcd::start(3);
    let from = etcd.addresses.join(",");
    fill(&etcd.gateway());
    let lock = json!({"name": b64("mutex"), "lease": 8});
    let held = etcd.gateway().ok("/lock/lock", &lock)["key"].take();
    let mut cluster = start(3, "");
    let node = Gateway::at(cluster.endpoint(1));
    let following = follow(&cluster, &from, &[]);
    wait_for_revision(&node, revision(&etcd.gateway()));
    drop(following);
    put(&etcd.gateway(), "missed", "1", 0);
    let compacted = put(&etcd.gateway(), "missed", "2", 0);
    etcd.gateway().ok("/kv/compaction", &json!({"revision": compacted, "physical": true}));

    let is_done = AtomicBool::new(false);
    let addresses = etcd.addresses.clone();
    let leader = cluster.leader().await;
    std::thread::scope(|scope| {
        scope.spawn(|| write_until(&is_done, &addresses));
        let _following = follow(&cluster, &from, &[]);
        wait_for_revision(&node, compacted + 20);
        for member in [etcd.leader(), 0] {
            let at = revision(&etcd.gateway());
            etcd.kill(member);
            cluster.kill(leader);
            wait_for_revision(&Gateway::at(cluster.endpoint(leader % 3 + 1)), at + 20);
            etcd.start_member(member);
            cluster.start_node(leader);
            Gateway::at(&addresses[member]).wait_until_healthy();
        }
        let finished = finish(&cluster, &from, &[]);
        is_done.store(true, Ordering::Relaxed);
        finished.success();
    });
    assert!(
        etcd.gateway().post("/kv/put", &json!({"key": b64("a")})).1.to_string().contains("corrupt")
    );
    node.wait_until_healthy();
    assert_same(&contents(&etcd.gateway(), compacted), &contents(&node, compacted));
    assert_eq!(node.ok("/lock/lock", &lock)["key"], held);
}

#[test]
#[ignore = "needs etcd"]
fn a_move_brings_the_users_and_removals_that_exceed_a_request() {
    let etcd = Etcd::start(1);
    let from = &etcd.addresses[0];
    add_users(&etcd.gateway());
    let root = log_in(&etcd.gateway(), "root");
    let cluster = start(1, "[limits]\nvalue_bytes = 10_000\nrequest_bytes = 100_000\n");
    let node = Gateway::at(cluster.endpoint(1));
    let refused = cluster.quorate(&["migrate", "--from", from]);
    assert!(refused.code == Some(77) && refused.err.contains("--from-user"), "{}", refused.err);
    let password = cluster.dir.path().join("password");
    std::fs::write(&password, "\u{feff}root's word\r\n").unwrap();
    let token = cluster.dir.path().join("admin.token");
    let [password, token] = [&password, &token].map(|file| file.to_str().unwrap());
    let login = ["--from-user", "root", "--from-password-file", password];
    let refused = cluster.quorate(&[&["migrate", "--from", from], &login[..]].concat());
    assert!(refused.err.contains("etcd asks for a login"), "{}", refused.text());
    cluster.quorate(&["auth", "init", "--out", token]).success();
    let admin = node.with("Authorization", std::fs::read_to_string(token).unwrap().trim());
    let login = [&login[..], &["--token-file", token]].concat();
    let _following = follow(&cluster, from, &login);
    wait_for_revision(&admin, put(&root, "first", "", 0));
    assert_ne!(node.post("/kv/range", &json!({"key": b64("first")})).0, 200);

    root.ok("/lease/grant", &json!({"ID": 7, "TTL": 600}));
    for batch in 0..30 {
        let key = |at| b64(format!("k/{batch:02}/{at:0100}"));
        let puts = (0..100).map(|at| json!({"request_put": {"key": key(at), "lease": at % 2 * 7}}));
        root.ok("/kv/txn", &json!({"success": puts.collect::<Vec<_>>()}));
    }
    root.ok("/lease/revoke", &json!({"ID": 7}));
    root.ok("/kv/deleterange", &json!({"key": b64("k/"), "range_end": b64("k0")}));
    finish(&cluster, from, &login).success();
    assert_ne!(node.post("/kv/range", &json!({"key": b64("first")})).0, 200);
    assert_same(&contents(&root, 2), &contents(&log_in(&node, "root"), 2));
    put(&log_in(&node, "ann"), "k/new", "", 0);

    assert!(root.post("/kv/put", &json!({"key": b64("a")})).1.to_string().contains("corrupt"));
    let thaw = ["--endpoints", from, "--user", "root:root's word", "alarm", "disarm"];
    quorate_harness::run(Command::new("etcdctl").args(thaw)).success();
    put(&log_in(&etcd.gateway(), "root"), "a", "", 0);
}

#[test]
#[ignore = "needs etcd"]
fn a_delete_that_etcd_has_dropped_with_its_compaction_reaches_the_copy() {
    let etcd = Etcd::start(1);
    let from = &etcd.addresses[0];
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let following = follow(&cluster, from, &[]);
    let last = put(&etcd.gateway(), "a", "1", 0);
    wait_for_revision(&node, last);
    drop(following);
    let key = json!({"key": b64("a")});
    etcd.gateway().ok("/kv/deleterange", &key);
    etcd.gateway().ok("/kv/compaction", &json!({"revision": last + 1, "physical": true}));
    finish(&cluster, from, &[]).success();
    assert!(node.ok("/kv/range", &key)["kvs"].is_null() && revision(&node) == last + 1);
}

fn is_frozen(etcd: &Etcd) -> bool {
    etcd.gateway().post("/kv/put", &json!({"key": b64("probe")})).1.to_string().contains("corrupt")
}

fn copied(from: &str, revision: u64) -> Cluster {
    let cluster = start(1, "");
    let _following = follow(&cluster, from, &[]);
    wait_for_revision(&Gateway::at(cluster.endpoint(1)), revision);
    cluster
}

#[test]
#[ignore = "needs etcd"]
fn a_copy_of_a_damaged_member_is_not_opened_and_a_missing_member_is_named() {
    let mut etcd = Etcd::start(3);
    let last = put(&etcd.gateway(), "account", "balance=100", 0);
    // etcd computes the hash from its database, so this call makes it write the put there.
    etcd.gateway().ok("/maintenance/hash", &json!({}));
    etcd.kill(0);
    let db = etcd.data_dir(0).join("member/snap/db");
    let mut bytes = std::fs::read(&db).unwrap();
    while let Some(place) = bytes.windows(11).position(|it| it == b"balance=100") {
        bytes[place + 8] = b'0';
    }
    std::fs::write(db, bytes).unwrap();
    etcd.start_member(0);
    etcd.gateway().wait_until_healthy();
    let cluster = copied(&etcd.addresses[0], last);
    let refused = finish(&cluster, &etcd.addresses[0], &[]);
    assert!(refused.err.contains("members differ in the hash"), "{}", refused.text());
    assert!(!refused.out.contains("freezing") && !is_frozen(&etcd));

    let alarm = |action| json!({"action": action, "memberID": 7, "alarm": "CORRUPT"});
    etcd.gateway().ok("/maintenance/alarm", &alarm("ACTIVATE"));
    let refused = finish(&cluster, &etcd.addresses[1], &[]).err;
    assert!(refused.contains("has not raised it"), "{refused}");
    etcd.gateway().ok("/maintenance/alarm", &alarm("DEACTIVATE"));

    etcd.kill(0);
    let good = Gateway::at(&etcd.addresses[1]);
    good.wait_until_healthy();
    let cluster = copied(&etcd.addresses[1], revision(&good));
    let done = finish(&cluster, &etcd.addresses[1], &[]);
    assert!(done.code == Some(0) && done.err.contains("member m0"), "{}", done.text());
}

#[test]
#[ignore = "needs etcd"]
fn a_second_try_after_a_switch_that_was_called_off_freezes_nothing() {
    let etcd = Etcd::start(1);
    let from = &etcd.addresses[0];
    let long = "k".repeat(5_000);
    put(&etcd.gateway(), &long, "", 0);
    etcd.gateway().ok("/kv/deleterange", &json!({"key": b64(&long)}));
    let cluster = copied(from, put(&etcd.gateway(), "a", "1", 0));
    for _ in 0..2 {
        finish(&cluster, from, &[]).success();
        assert!(is_frozen(&etcd));
    }
    quorate_harness::run(Command::new("etcdctl").args(["--endpoints", from, "alarm", "disarm"]))
        .success();
    put(&etcd.gateway(), "later", "1", 0);
    for more in [&[][..], &["--finish"]] {
        let refused = cluster.quorate(&[&["migrate", "--from", from], more].concat());
        assert!(
            refused.out.is_empty() && refused.err.contains("empty their data"),
            "{}",
            refused.text()
        );
        assert!(refused.code == Some(1) && !is_frozen(&etcd));
    }

    let proxy = quorate_harness::free_addresses(1).remove(0);
    let words = ["grpc-proxy", "start", "--endpoints", from, "--listen-addr", &proxy];
    let mut command = Command::new("etcd");
    let _proxy =
        Running::start(command.args(words).current_dir(etcd.dir.path()).stderr(Stdio::null()));
    let refused = start(1, "").quorate(&["--timeout-ms", "20000", "migrate", "--from", &proxy]).err;
    assert!(refused.contains("names a gRPC proxy"), "{refused}");
}
