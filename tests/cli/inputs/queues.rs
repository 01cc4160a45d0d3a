//! Operating queues and keys that expire, and what exports, rollbacks and restores do to them.

use std::time::Duration;

use quorate_client::Queue;
use quorate_harness::json::Gateway;
use quorate_harness::{Setup, TIMEOUT, wait_for, wait_until};
use serde_json::Value;

use super::Shell;
use crate::quorate;

const LONG: Duration = Duration::from_secs(3_600);

impl Shell {
    fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.ok(&format!("quorate --json {line}"))).unwrap()
    }

    fn left_ms(&self, key: &str) -> u64 {
        self.json(&format!("ttl {key}"))["left_ms"].as_u64().unwrap()
    }

    async fn queue(&self) -> Queue {
        self.cluster.client().await.queue("mails").ttl(LONG)
    }
}

#[tokio::test]
async fn a_dead_item_shows_its_error_and_is_retried_in_its_own_queue() {
    let shell = Shell::new();
    let queue = shell.queue().await.max_attempts(1);
    assert_eq!(shell.ok("quorate queue put mails 007; quorate queue put mails '-- b'"), "1\n2\n");
    queue.take().await.unwrap().fail("550\n\u{1b}[2J").await.unwrap();
    assert_eq!(shell.ok("quorate queue count mails"), "1 ready, 0 taken, 0 delayed, 1 dead\n");
    assert_eq!(shell.json("queue list")["queues"][1]["name"], "mails/dead");
    let dead = &shell.json("queue show mails/dead")["items"][0];
    assert!(dead["value"] == "007" && dead["origin"]["number"] == 1, "{dead}");
    let table = shell.ok("quorate queue show mails/dead");
    assert!(table.lines().count() == 2 && table.contains(r"550\n\x1b[2J  007"), "{table}");

    shell.refused("quorate queue retry mails --all --yes", "quorate queue retry mails/dead --all");
    shell.refused("quorate queue retry mails/dead --all", "--yes");
    assert_eq!(shell.ok("quorate queue retry mails/dead --all --yes"), "retried 1 item\n");
    let again = queue.items().await.unwrap().pop().unwrap();
    assert_eq!((again.number, again.attempts, again.value.unwrap()), (3, 0, "007".into()));
    assert!(shell.ok("quorate queue show mails --limit 1").contains("more items"));
    assert!(!shell.ok("quorate queue show mails --limit 2").contains("more items"));
}

#[tokio::test]
async fn a_dead_item_returns_to_no_other_queue_than_the_operator_has_named() {
    let shell = Shell::new();
    let queue = shell.queue().await.max_attempts(1);
    for value in ["own", "forged"] {
        queue.put(value).await.unwrap();
        queue.take().await.unwrap().give_back().await.unwrap();
    }
    let origin = r#"'{"queue":"secret","number":1,"attempts":1}'"#;
    shell.ok(&format!("quorate put queue/mails/dead/{:019}/origin {origin}", 2));
    shell.refused("quorate queue retry mails/dead --all --yes", r#"in "mails", "secret""#);
    shell.refused("quorate queue retry mails/dead 2", "--from");
    shell.refused("quorate queue retry mails/dead 1 2 --from mails", "not each");
    assert_eq!(shell.json("queue retry mails/dead --all --yes --from mails")["retried"], 1);
    assert_eq!(shell.json("queue count secret")["ready"], 0);
    shell.ok("quorate queue retry mails/dead 2 --from secret");
    assert_eq!(shell.json("queue show secret")["items"][0]["value"], "forged");
}

#[tokio::test]
async fn items_are_removed_only_if_all_exist_and_taken_ones_only_by_force() {
    let shell = Shell::with("[limits]\nrange_page_entries = 2\n");
    shell.ok("quorate queue put mails now; for n in a b c d; do quorate queue put mails $n --delay 1d; done");
    let taken = shell.queue().await.take().await.unwrap();
    shell.refused("quorate queue remove mails 2 9", "has no item 9");
    shell.refused("quorate queue remove mails --all", "remove 5 items");
    shell.ok("quorate queue remove mails 2; quorate queue retry mails 3");
    assert_eq!(shell.ok("quorate queue count mails"), "1 ready, 1 taken, 2 delayed, 0 dead\n");
    assert_eq!(shell.json("queue remove mails --all --state delayed --yes")["removed"], 2);
    shell.refused("quorate queue remove mails --all --yes", "--force");
    assert_eq!(shell.ok("quorate queue remove mails 1 --force"), "removed 1 item\n");
    taken.acknowledge().await.unwrap_err();
    assert_eq!(shell.ok("quorate -q queue list"), "");
}

#[test]
fn a_key_shows_its_time_and_is_extended_and_no_write_with_a_time_asks_for_a_lease() {
    let shell = Shell::new();
    shell.ok("quorate put lasting 1; quorate put n 1; quorate incr n --ttl 1h");
    assert_eq!(shell.ok("quorate touch lasting; quorate ttl lasting"), "never\n");
    assert!(shell.ok("quorate ttl n").ends_with("s\n"));
    shell.ok("quorate touch n --ttl 2h; quorate touch n");
    assert!(shell.left_ms("n") > 3_600_000 && shell.ok("quorate get n") == "2");
    for command in ["ttl", "touch"] {
        assert_eq!(shell.run(&format!("quorate {command} missing")).status.code(), Some(1));
    }
    shell.write("txn", "\nput c 1 --ttl 1h\nincr d --ttl 1h\nenqueue mails x\n");
    shell.ok("quorate txn txn; quorate cas e 1 --expect-absent --ttl 1h");
    assert!(["c", "d", "e"].iter().all(|key| shell.left_ms(key) > 0));
    shell.ok("quorate put a 1 --ttl 1h");
    // The log's indexes cannot show this, since the leader adds entries of its own at any time.
    let (_, metrics) = Gateway::at(shell.cluster.endpoint(1)).get("/metrics");
    for operation in ["lease_grant", "lease_end_when_empty", "lease_revoke"] {
        let none = format!("quorate_client_requests_total{{operation=\"{operation}\"}} 0\n");
        assert!(metrics.as_str().unwrap().contains(&none), "{operation}");
    }
}

#[test]
fn a_key_keeps_its_time_through_an_export_and_an_import() {
    let shell = Shell::new();
    shell.ok("quorate put lasting 1; quorate put login ann --ttl 1h; quorate backup save saved");
    for export in ["export", "export --from saved"] {
        shell.ok(&format!("quorate {export} >file; quorate del --all --yes; quorate import file"));
        shell.ok("quorate verify file");
        assert!((3_000_000..=3_600_000).contains(&shell.left_ms("login")), "{export}");
        assert_eq!(shell.ok("quorate ttl lasting"), "never\n");
    }
    shell.refused("quorate put login ann; quorate verify file", "login: does not expire");
    shell.ok("quorate del login; quorate import --skip-leased file; ! quorate get login");
}

#[test]
fn a_key_that_has_expired_since_its_export_stays_gone() {
    let shell = Shell::new();
    shell.ok("quorate put lasting 1; quorate put code 7 --ttl 2s; quorate export >file");
    wait_until("the expiry", || !shell.run("quorate get code").status.success());
    // The time that the node reports can be a little longer than the key lasts.
    wait_until("its end in the file", || shell.run("quorate verify file").status.success());
    assert_eq!(shell.ok("quorate -q import file 2>/dev/null; quorate ls"), "lasting\n");
}

#[test]
fn the_last_record_of_a_key_counts_even_if_it_has_expired() {
    let shell = Shell::new();
    shell.write(
        "file",
        "key\tvalue\tttl_ms\na\t1\t-1.0\nb\t1\t\nb\t2\t\nc\t1\t\nc\t2\t-2\nd\t1\t-2\n",
    );
    shell.ok("quorate put d 0; quorate import --header file; quorate verify --header file");
    assert_eq!(shell.ok("quorate ls"), "a\nb\nd\n");
}

#[test]
fn an_import_lowers_no_counter_and_counts_only_what_it_writes() {
    let shell = Shell::new();
    shell.ok("quorate put queue/text 1; quorate queue put mails a; quorate export >file");
    shell.ok("quorate put queue/text x; quorate queue put mails b; quorate queue remove mails 2");
    let summary = shell.json("import file");
    assert_eq!([&summary["records"], &summary["left_out"]], [1, 2]);
    shell.ok("quorate verify file");
    assert_eq!(shell.ok("quorate queue put mails c"), "3\n");
}

#[tokio::test]
async fn a_queue_moves_whole_and_replaces_no_item() {
    let (old, new) = (Shell::new(), Shell::new());
    let queue = old.queue().await;
    old.ok("for n in failed taken ready; do quorate queue put mails $n; done");
    queue.clone().retry_delay(LONG).take().await.unwrap().fail("busy").await.unwrap();
    let _taken = queue.take().await.unwrap();
    new.write("file", old.ok("quorate export"));

    new.ok("quorate queue put mails own");
    new.refused("quorate import file", "already has another item 1");
    assert_eq!(new.ok("quorate queue count mails"), "1 ready, 0 taken, 0 delayed, 0 dead\n");
    new.ok("quorate queue remove mails 1");
    new.ok("quorate import file; quorate import file; quorate verify file");
    let [before, after] = [&old, &new].map(|it| it.json("queue show mails")["items"].take());
    assert_eq!([&after[0], &after[2]], [&before[0], &before[2]]);
    assert!(after[0]["attempts"] == 1 && after[0]["error"] == "busy", "{after}");
    assert_eq!(new.ok("quorate queue count mails"), "2 ready, 0 taken, 1 delayed, 0 dead\n");

    new.write("line", r#"{"key":"queue/mails/0000000000000000003","value":"other"}"#);
    new.refused("quorate import --stream --format json line", "already has another item 3");
}

#[tokio::test]
async fn a_delay_outlasts_revoked_leases_a_rollback_and_a_restore() {
    let shell = Shell::new();
    shell.ok("quorate queue put mails later --delay 7d; quorate queue put mails now");
    let _taken = shell.queue().await.take().await.unwrap();
    let delayed = shell.json("queue show mails 1");
    let revision = shell.json("put mark 1")["revision"].take();
    shell.ok("quorate lease revoke --without-owner --yes");
    assert_eq!(shell.ok("quorate queue count mails"), "1 ready, 0 taken, 1 delayed, 0 dead\n");
    shell.ok("quorate del --prefix queue/ --yes");
    shell
        .ok(&format!("XDG_STATE_HOME=$PWD quorate rollback --prefix queue/ --to {revision} --yes"));
    assert_eq!(shell.ok("quorate queue count mails"), "1 ready, 0 taken, 1 delayed, 0 dead\n");
    assert_eq!(shell.json("queue show mails 1"), delayed);

    let brief = shell.queue().await.ttl(Duration::from_secs(3));
    let _taken = brief.take().await.unwrap();
    let backup = shell.folder.path().join("saved");
    shell.ok("quorate backup save saved");
    let mut restored = Setup::new(quorate(), 1).prepare();
    restored.quorate(&["restore", backup.to_str().unwrap()]).success();
    restored.start_node(1);
    let queue = restored.client().await.queue("mails");
    let returned = wait_for("the claim's end", TIMEOUT, async || queue.try_take().await.unwrap());
    assert_eq!(returned.await.value(), "now");
    assert_eq!(delayed["items"][0]["due_ms"], queue.items().await.unwrap()[0].due_ms);
}

#[tokio::test]
async fn a_rollback_of_missing_keys_ends_no_delay_and_drops_no_item_silently() {
    let shell = Shell::new();
    let queue = shell.queue().await.retry_delay(LONG);
    shell.ok("for n in a b c; do quorate queue put mails $n; done");
    let revision = shell.json("put mark 1")["revision"].take();
    let rollback = format!(
        "XDG_STATE_HOME=$PWD quorate rollback --prefix queue/ --to {revision} --missing-only --yes"
    );
    queue.take().await.unwrap().fail("later").await.unwrap();
    shell.ok(&rollback);
    assert_eq!(shell.ok("quorate queue count mails"), "2 ready, 0 taken, 1 delayed, 0 dead\n");

    shell.ok("quorate del --prefix queue/ --yes; quorate queue put mails new");
    let left = shell.run(&rollback);
    assert_eq!(left.status.code(), Some(1), "the item `a` has lost its number");
    assert_eq!(shell.ok("quorate queue count mails"), "3 ready, 0 taken, 0 delayed, 0 dead\n");
    shell.ok(&format!("{rollback} --force"));
    for expected in ["new", "b", "c", "a"] {
        let item = queue.take().await.unwrap();
        assert_eq!(item.value(), expected);
        item.acknowledge().await.unwrap();
    }
}

#[test]
fn a_delayed_item_that_comes_back_gets_its_own_number_and_an_undo_says_that_it_has_moved() {
    let shell = Shell::new();
    shell.ok("quorate queue put mails old --delay 1d");
    let revision = shell.json("put mark 1")["revision"].take();
    shell.ok("quorate del --prefix queue/ --yes; quorate queue put mails new");
    let rollback = "XDG_STATE_HOME=$PWD quorate rollback --yes";
    shell.ok(&format!("{rollback} --prefix queue/ --to {revision} --missing-only --force"));
    wait_until("the new number", || shell.run("quorate queue show mails 2").status.success());
    let undone = shell.run(&format!("{rollback} --undo quorate/*.done"));
    assert_eq!(undone.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&undone.stdout).contains("renumbered"), "{undone:?}");
    shell.ok("quorate queue remove mails --all --state delayed --yes");
    assert_eq!(shell.json("queue show mails")["items"][0]["value"], "new");
}
