//! Tokens fit their jobs: the roles for monitoring and backups, added rights, and rotation.

use quorate_harness::json::Gateway;
use quorate_node::{Config, Node};
use serde_json::json;

use super::*;

impl Guarded {
    fn expect_exits(&self, name: &str, lines: &str, exit: i32) {
        for line in lines.split(", ") {
            let ended = self.run_as(name, line);
            assert_eq!(ended.code, Some(exit), "{line}, as {name}: {ended:?}");
        }
    }
}

const CHANGES: &str = "put a 2, delete a, lease grant 10s, compact 1, snapshot, leader transfer, \
    member remove 1 --yes, quota set a/ 1MiB, backup forget, auth mode off, token list";

#[tokio::test]
async fn a_monitor_sees_the_cluster_and_no_key() {
    let guarded = Guarded::start(1, "").await;
    guarded.run_as("root", "put secret 1").success();
    let secret = guarded.issue("eye", "--role monitor");
    guarded.expect_exits("eye", "status, members, leader, doctor, events", 0);
    guarded.expect_exits("eye", CHANGES, 77);
    let reads = "get secret, ls, export, history secret, lease list, backup save all.backup";
    guarded.expect_exits("eye", reads, 77);
    assert_eq!(guarded.run_as("eye", "history --since 1").success(), "");
    assert!(!guarded.run_as("eye", "du").success().contains("secret"));
    assert_eq!(guarded.http(1, "GET /metrics", Some(&secret)).await.0, 200);
    let node = Gateway::at(guarded.cluster.endpoint(1)).with("Authorization", &secret);
    node.ok("/maintenance/alarm", &json!({}));
    assert!(guarded.run_as("root", "token list").success().contains("eye  monitor  no keys"));
    guarded.expect_exits("root", "token create some --role monitor --prefix a/", 2);
}

#[tokio::test]
async fn a_backup_token_takes_backups_and_changes_nothing() {
    let guarded = Guarded::start(1, "").await;
    guarded.run_as("root", "put a 1").success();
    guarded.issue("saver", "--role backup");
    guarded.issue("writer", "--role writer");
    guarded.expect_exits("saver", "backup save all.backup", 0);
    guarded.expect_exits("writer", "backup save other.backup", 77);
    guarded.expect_exits("saver", CHANGES, 77);
    let words = ["--token-file", "saver.token", "backup", "follow", "archive"];
    let mut follow = command(&guarded.cluster, &words).stderr(Stdio::null()).spawn().unwrap();
    let revision = guarded.cluster.client().await.put("a", "2").await.unwrap().revision;
    let is_archived = async || {
        let archives = guarded.cluster.status(1).await?.archives;
        archives.iter().any(|archive| archive.revision >= revision).then_some(())
    };
    wait_for("the archive's report", TIMEOUT, is_archived).await;
    follow.kill().unwrap();
    follow.wait().unwrap();
}

#[tokio::test]
async fn the_flags_in_a_refusal_give_the_right_on_an_open_connection() {
    let guarded = Guarded::start(1, "").await;
    let app = guarded.client(&guarded.issue("app", "--role reader --prefix app/")).await;
    let flags_of = |error: Error| error.to_string().split('`').nth(1).unwrap().to_owned();
    let grant = |flags: &str| guarded.run_as("root", &format!("token grant app {flags}")).success();
    grant(&flags_of(app.put("app/a", "1").await.unwrap_err()));
    app.put("app/a", "1").await.unwrap();
    let flags = flags_of(app.queue("mail").put("hello").await.unwrap_err());
    assert_eq!(flags, "--queue mail");
    grant(&flags);
    app.queue("mail").put("hello").await.unwrap();
    let refused = guarded.run_as("app", "lock nightly -- true").err;
    assert!(refused.contains("`--lock nightly`") && !refused.contains("lock/"), "{refused}");
    grant("--lock nightly");
    guarded.expect_exits("app", "lock nightly -- true", 0);
    let listed = guarded.run_as("root", "token list").success();
    assert!(listed.contains(r#"app  writer  app/ queue "mail" lock "nightly""#), "{listed}");
    guarded.expect_exits("root", "token grant app, token grant app --prefix team1", 2);
}

#[tokio::test]
async fn a_token_for_a_lock_is_enough_to_run_its_job_once() {
    let guarded = Guarded::start(1, "").await;
    guarded.issue("cron", "--role writer --lock nightly");
    guarded.issue("eye", "--role reader --lock nightly");
    // The second job would fail if it ran.
    let twice = "lock nightly --once-per 24h -- true, lock nightly --once-per 24h -- false";
    guarded.expect_exits("cron", twice, 0);
    guarded.expect_exits("cron", "lock nightly --once-per 24h --force -- false", 1);
    guarded.expect_exits("eye", "lock nightly --last-run", 0);
    let refused = guarded.run_as("cron", "lock weekly --once-per 7d -- true");
    assert!(refused.code == Some(77) && refused.err.contains("`--lock weekly`"), "{refused:?}");
}

#[tokio::test]
async fn a_prefix_that_ends_within_a_name_must_be_asked_for() {
    let guarded = Guarded::start(1, "").await;
    let refused = guarded.run_as("root", "token create team --role writer --prefix team1");
    assert!(refused.code == Some(2) && refused.err.contains("--prefix team1/"), "{refused:?}");
    guarded.issue("team", "--role writer --partial-prefix team1");
    guarded.expect_exits("team", "put team10/a 1", 0);
}

#[tokio::test]
async fn a_rotated_token_keeps_its_rights_and_leases_until_the_overlap_ends() {
    let guarded = Guarded::start(1, "").await;
    let old = guarded.client(&guarded.issue("app", "--role writer --prefix app/")).await;
    let lease = old.lease_grant(Duration::from_secs(600)).await.unwrap().lease;
    let rotate = |flags: &str| {
        guarded.run_as("root", &format!("token rotate app {flags}")).success().trim().to_owned()
    };
    let new = guarded.client(&rotate("--overlap 1h")).await;
    old.put("app/a", "1").await.unwrap();
    new.put_on(lease, "app/b", "1").await.unwrap();
    assert_eq!(code(new.put("b", "1").await), ErrorCode::PermissionDenied);
    let newest = rotate("--overlap 1s");
    for client in [old, new] {
        let refusal = async || client.get("app/a").await.err();
        let refusal = wait_for("the end of the overlap", TIMEOUT, refusal).await;
        assert!(refusal.to_string().contains("was rotated"), "{refusal}");
    }
    assert_eq!(guarded.http(1, "GET /v1/kv/app/a", Some(&newest)).await.0, 200);
    rotate("--overlap 0");
    assert_eq!(guarded.http(1, "GET /v1/kv/app/a", Some(&newest)).await.0, 401);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
async fn a_rotation_stores_its_secret_first_and_a_refused_one_leaves_no_file() {
    let guarded = Guarded::start(1, "").await;
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().join("new.token");
    guarded.expect_exits("root", &format!("token rotate nobody --out {}", out.display()), 1);
    assert!(!out.exists());
    let unwritten = guarded.run_as("root", "token rotate root --overlap 0 --out /dev/full");
    assert_ne!(unwritten.code, Some(0));
    guarded.run_as("root", "token list").success();
}

#[tokio::test]
async fn a_token_for_a_queue_or_a_lock_neither_lists_nor_watches_a_nested_one() {
    let guarded = Guarded::start(1, "").await;
    let secret = guarded.issue("mailer", "--role writer --queue mail --lock mail");
    let (root, mailer) = (guarded.cluster.client().await, guarded.client(&secret).await);
    let watch =
        Watch::of(Watched::Range { start: "queue/mail/0".into(), end: "queue/mail/:".into() });
    let mut own = mailer.watch(watch.clone()).await.unwrap();
    let mut all = root.watch(watch).await.unwrap();
    root.queue("mail/2").put("salaries").await.unwrap();
    root.queue("mail").put("hello").await.unwrap();
    assert!(all.next().await.unwrap().events[0].entry.key.starts_with(b"queue/mail/2"));
    assert_eq!(own.next().await.unwrap().events[0].entry.key, format!("queue/mail/{:019}", 1));
    let items = Range::of(KeyRange::between("queue/mail/0", "queue/mail/:"));
    assert_matches!(
        mailer.call(Op::Range(items), None).await.unwrap(),
        Success::Range { entries, count: 1, .. } if entries.len() == 1
    );
    root.queue("mail").put_after("later", std::time::Duration::from_secs(3_600)).await.unwrap();
    let exported = guarded.run_as("mailer", "export queue/mail/0").success();
    assert!(exported.contains("later") && !exported.contains("salaries"), "{exported}");
    let _held = root.lock("mail/x").acquire().await.unwrap();
    // `lock/mail/` to `lock/mail0`, alone and beside a write of `lock/mail/1`.
    let places = json!({"key": "bG9jay9tYWlsLw==", "range_end": "bG9jay9tYWlsMA=="});
    let delete = json!({"request_delete_range": {"key": "bG9jay9tYWlsLzE="}});
    let txn = json!({"success": [delete, {"request_range": places}]});
    let node = Gateway::at(guarded.cluster.endpoint(1)).with("Authorization", &secret);
    for (path, request) in [("/kv/range", places), ("/kv/txn", txn)] {
        let answer = node.ok(path, &request).to_string();
        assert!(!answer.contains("kvs") && !answer.contains("count"), "{answer}");
    }
}

#[tokio::test]
async fn no_tenant_takes_renews_or_revokes_the_empty_lease_of_another() {
    let guarded = Guarded::start(1, "").await;
    let ann = guarded.client(&guarded.issue("ann", "--role writer --prefix a/")).await;
    let bob = guarded.client(&guarded.issue("bob", "--role writer --prefix b/")).await;
    let lease = ann.lease_grant(Duration::from_secs(600)).await.unwrap().lease;
    assert_eq!(code(bob.put_on(lease, "b/1", "").await), ErrorCode::PermissionDenied);
    let revoked = bob.call(Op::Lease(LeaseOp::Revoke(lease)), None).await;
    assert_eq!(code(revoked), ErrorCode::PermissionDenied);
    assert_eq!(code(bob.lease_keep_alive(lease).await), ErrorCode::PermissionDenied);
    ann.lease_keep_alive(lease).await.unwrap();
    ann.put_on(lease, "a/1", "").await.unwrap();
}

#[tokio::test]
async fn an_embedded_node_for_tests_can_require_tokens() {
    let node = Node::start(Config::temporary().unwrap()).await.unwrap();
    let admin = node.require_tokens().await.unwrap();
    assert_eq!(code(node.client_builder().connect().await), ErrorCode::Unauthenticated);
    node.client_builder().token(admin).start().unwrap().put("a", "1").await.unwrap();
}

#[tokio::test]
async fn http_and_the_metrics_show_a_queue_only_to_a_token_that_covers_it() {
    let guarded = Guarded::start(1, "").await;
    for queue in ["mail", "payroll", "payroll/dead"] {
        guarded.run_as("root", &format!("queue put {queue} x")).success();
    }
    let mailer = guarded.issue("mailer", "--role writer --queue mail");
    let reader = guarded.issue("reader", "--role reader --prefix queue/mail/");
    for (request, secret, status) in [
        ("POST /v1/queues/mail?op=put", &mailer, 200),
        ("POST /v1/queues/mail?op=take&wait_ms=30000", &mailer, 200),
        ("GET /v1/queues/mail?op=items", &reader, 200),
        ("POST /v1/queues/mail?op=take&wait_ms=30000", &reader, 403),
        ("POST /v1/queues/payroll?op=take&wait_ms=30000", &mailer, 403),
        ("POST /v1/queues/payroll?op=extend&number=1&fence=1", &mailer, 403),
        ("GET /v1/queues/payroll", &mailer, 403),
        ("GET /v1/queues", &mailer, 403),
        ("GET /v1/kv/secret?op=ttl", &mailer, 403),
        ("POST /v1/kv/secret?op=touch", &mailer, 403),
    ] {
        assert_eq!(guarded.http(1, request, Some(secret)).await.0, status, "{request}");
    }
    let (_, metrics) = guarded.http(1, "GET /metrics", Some(&reader)).await;
    assert!(metrics.contains(r#"quorate_queue_items{queue="mail",state="ready"}"#), "{metrics}");
    assert!(metrics.contains(r#"quorate_queue_dead_items{queue=""} 1"#), "{metrics}");
    assert!(!metrics.contains("payroll"), "{metrics}");
}
