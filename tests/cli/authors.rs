//! Who has changed what, and the undoing of one token's writes.

use std::fmt::Write;
use std::process::Stdio;
use std::time::Duration;

use quorate_client::{Client, KeyRange, Txn};
use quorate_harness::disk::Shim;
use quorate_harness::load::Load;
use quorate_harness::{Cluster, Finished, Running, Setup, split, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use super::history_and_rollback::{between_writes, run};
use crate::quorate;

/// A cluster with the tokens `root`, `good` and `bad`. Clients without a token may write too.
struct Company(Cluster);

impl Company {
    fn of(cluster: Cluster) -> Self {
        run(&cluster, "--timeout-ms 60000 auth init --accept --out DIR/root").success();
        let company = Self(cluster);
        for name in ["good", "bad"] {
            company.ok("root", &format!("token create {name} --role writer --out DIR/{name}"));
        }
        company
    }

    fn start(size: u64, more: &str) -> Self {
        Self::of(Cluster::start(quorate(), size, more))
    }

    fn run(&self, name: &str, line: &str) -> Finished {
        run(&self.0, &format!("--timeout-ms 30000 --token-file DIR/{name} {line}"))
    }

    fn ok(&self, name: &str, line: &str) -> String {
        self.run(name, line).success()
    }

    /// Runs commands that are separated by `; `. Each begins with its token.
    fn script(&self, lines: &str) {
        for (name, line) in lines.split("; ").filter_map(|line| line.split_once(' ')) {
            self.ok(name, line);
        }
    }

    fn json(&self, line: &str) -> Value {
        let ended = self.run("root", &format!("{line} --json"));
        serde_json::from_str(&ended.out).unwrap_or_else(|_| panic!("{}", ended.text()))
    }

    /// Some fields of each row of a list, as in `a put, b delete`.
    fn rows(&self, line: &str, list: &str, fields: &[&str]) -> String {
        let row = |row: &Value| {
            fields.iter().map(|it| row[it].as_str().unwrap_or("-")).collect::<Vec<_>>().join(" ")
        };
        self.json(line)[list].as_array().unwrap().iter().map(row).collect::<Vec<_>>().join(", ")
    }

    fn keys(&self, prefix: &str) -> String {
        self.ok("root", &format!("range --prefix {prefix}")).replace('\t', "=").replace('\n', " ")
    }

    fn refused(&self, name: &str, line: &str, code: i32, why: &str) {
        let ended = self.run(name, line);
        assert!(ended.code == Some(code) && ended.err.contains(why), "{line}: {ended:?}");
        assert_eq!(ended.out, "", "{line}");
    }

    async fn client(&mut self, name: &str) -> Client {
        let token = std::fs::read_to_string(self.0.dir.path().join(name)).unwrap();
        self.0.show(token.trim());
        self.0.client().await
    }

    fn command(&self, line: &str) -> std::process::Command {
        let line = format!("--token-file DIR/root {line}");
        self.0.command(&split(&line.replace("DIR", self.0.dir.path().to_str().unwrap())))
    }

    fn import(&self, name: &str, count: usize, value: &str) {
        let lines = (0..count).fold(String::new(), |mut lines, number| {
            writeln!(lines, "app/{number:06}\t{value}").unwrap();
            lines
        });
        std::fs::write(self.0.dir.path().join("keys"), lines).unwrap();
        self.ok(name, "import DIR/keys");
    }
}

#[test]
fn history_lists_a_prefix_by_author_and_period_and_only_what_the_caller_may_read() {
    let company = Company::start(1, "");
    company.script("good put app/a 1; good put other/a 1");
    let since = between_writes();
    company
        .script("bad put app/a 2; bad put app/b 2; good put app/c 3; bad del --prefix app/ --yes");
    company.script("root token revoke bad; root token rotate good --out DIR/good.new");
    let listed = |more: &str| company.rows(more, "changes", &["by", "kind", "key", "value"]);
    let deletes = "bad delete app/a -, bad delete app/b -, bad delete app/c -";
    assert_eq!(listed("history --by bad"), format!("bad put app/a 2, bad put app/b 2, {deletes}"));
    assert_eq!(
        listed("history --prefix app/ --since 5 --until 6"),
        "bad put app/b 2, good put app/c 3"
    );
    assert_eq!(listed(&format!("history --by good --since {since}")), "good put app/c 3");
    assert_eq!(listed(&format!("history --prefix app/ --until {since}")), "good put app/a 1");
    assert_eq!(listed("history --by root"), "");
    assert!(
        company.ok("root", "history --prefix other/").ends_with("\tgood\t3\tput\tother/a\t1\n")
    );
    assert!(company.ok("root", "history --by bad -o table").lines().next().unwrap().contains("BY"));
    company.refused("root", "history --by bda --json", 1, "no token or user");
    company.refused("root", "history --since 5 --until 4", 2, "ends before it begins");

    company.ok("root", "token create team --role reader --prefix other/ --out DIR/team");
    let limited = company.run("team", "history --since 1");
    assert!(limited.err.contains("covers only some keys"), "{limited:?}");
    assert_eq!(limited.success().lines().count(), 1);

    assert_eq!(company.json("history --prefix app/")["is_complete"], true);
    company.ok("root", "compact 6");
    let cut = company.run("root", &format!("history --prefix app/ --since {since}"));
    assert!(cut.err.contains("the history begins with revision 6, at 2"), "{cut:?}");
    assert_eq!(cut.success().lines().count(), 4);
    assert_eq!(company.json("history --prefix app/")["is_complete"], false);
    assert_eq!(company.json("history --prefix app/ --since 6")["is_complete"], true);
}

#[tokio::test]
async fn one_tokens_writes_are_undone_and_those_of_others_stay() {
    let mut company = Company::start(1, "");
    company.script(
        "good put k/changed 1; good put k/deleted 1; good put k/later 1; good put k/turns 1; \
         good put k/dir/a 1; good put k/dir/b 1; good put k/expires 1; good put k/login 1 --ttl 1h; \
         bad put k/older 1",
    );
    let since = between_writes();
    company.script(
        "bad put k/turns 2; good put k/turns 3; bad put k/turns 4; bad del k/deleted; \
         bad del --prefix k/dir/ --yes; bad put k/created 2 --ttl 1h; bad put k/login 2; \
         bad put k/expires 2 --ttl 1s; bad incr k/count; good incr k/count; good put k/own 3",
    );
    let both = Txn::new().put("k/changed", "2").put("k/later", "2");
    assert!(company.client("bad").await.transaction(both).await.unwrap().succeeded);
    company.script("good put k/later 3; root token revoke bad");
    wait_until("the expiry", || company.run("root", "get k/expires").code == Some(1));
    let expiry = company.json("history k/expires")["changes"][2].take();
    assert!(expiry["ended_lease"].is_u64(), "{expiry}");

    let before = company.keys("k/");
    let rollback = format!("rollback --by bad --since {since}");
    assert_eq!(
        company.rows(&format!("{rollback} --dry-run"), "keys", &["key", "action"]),
        "k/changed overwrite, k/count overtaken, k/created remove, k/deleted restore, \
         k/dir/a restore, k/dir/b restore, k/expires restore, k/later overtaken, \
         k/login remove_expired, k/turns revert"
    );
    company.ok("root", "token create team --role writer --prefix k/dir/ --out DIR/team");
    company.refused("team", &format!("{rollback} --yes"), 77, "cannot see all writes");
    company.refused("root", "rollback --by bda --yes", 1, "no token or user");
    company.refused("root", "rollback --by bad --since 999 --yes", 2, "in the future");
    company.refused("root", "rollback --prefix k/ --to 3 --until 5 --force --yes", 2, "--until");
    assert_eq!(company.keys("k/"), before);

    let done = company.run("root", &format!("{rollback} --yes"));
    let named = "2 keys written by others afterwards: left alone\n  k/count\n  k/later\n";
    assert!(done.code == Some(1) && done.out.contains(named), "{done:?}");
    assert!(done.err.contains("undone only in part"), "{done:?}");
    assert_eq!(
        company.keys("k/"),
        "k/changed=1 k/count=2 k/deleted=1 k/dir/a=1 k/dir/b=1 k/expires=1 k/later=3 k/older=1 \
         k/own=3 k/turns=3 "
    );
    assert!(company.run("root", &format!("{rollback} --yes")).out.ends_with("nothing to write\n"));
    let undo = done.err.lines().find_map(|line| line.strip_prefix("to undo this: quorate "));
    let undone = company.ok("root", &format!("{} --yes", undo.unwrap()));
    // A key's own lease ends with its removal.
    assert!(undone.contains("lease that has ended: left alone\n  k/created\n"), "{undone}");
    assert_eq!(company.keys("k/"), before.replace("k/created=2 ", ""));
}

#[tokio::test]
async fn a_bad_producers_items_are_removed_whole_and_a_bad_workers_come_back() {
    let mut company = Company::start(1, "");
    let queue = |client: Client| client.queue("mails").retry_delay(Duration::from_secs(3_600));
    let good = queue(company.client("good").await);
    let bad = queue(company.client("bad").await);
    good.put("lost").await.unwrap();
    bad.take().await.unwrap().acknowledge().await.unwrap();
    for value in ["sent", "failed", "held"] {
        bad.put(value).await.unwrap();
    }
    good.take().await.unwrap().acknowledge().await.unwrap();
    good.take().await.unwrap().fail("invalid").await.unwrap();
    let held = good.take().await.unwrap();
    good.put("fine").await.unwrap();
    bad.put("ready").await.unwrap();
    bad.put_after("delayed", Duration::from_secs(3_600)).await.unwrap();

    let done = company.run("root", "rollback --by bad --yes");
    let named = "2 keys of items that a worker has taken";
    assert!(done.code == Some(1) && done.out.contains(named), "{done:?}");
    held.acknowledge().await.unwrap();
    assert_eq!(
        company.keys("queue/").replace("mails/000000000000000000", ""),
        "queue/mails=7 queue/1=lost queue/5=fine "
    );
}

/// Lets `bad` hand the next item of the queue `a` on to the queue `b`.
async fn hand_on(bad: &Client) {
    let item = bad.queue("a").take().await.unwrap();
    assert!(item.acknowledge_with(Txn::new().enqueue("b", "next")).await.unwrap().succeeded);
}

/// The keys of all queues, with short numbers.
fn items(company: &Company) -> String {
    company.keys("queue/").replace("queue/", "").replace("000000000000000000", "")
}

#[tokio::test]
async fn a_move_of_an_item_is_undone_whole_or_not_at_all() {
    let mut company = Company::start(1, "");
    let (good, bad) = (company.client("good").await, company.client("bad").await);
    company.script("good queue put a one; good queue put a two; good queue put pay three");
    hand_on(&bad).await;
    hand_on(&bad).await;
    good.queue("b").take().await.unwrap().acknowledge().await.unwrap();
    bad.queue("pay").max_attempts(1).take().await.unwrap().fail("bug").await.unwrap();
    company.script("root queue retry pay/dead 1");
    let before = items(&company);

    company.ok("root", "token create team --role writer --queue a --out DIR/team");
    company.refused("team", "rollback --by bad --prefix queue/a --yes", 77, "covers all of them");
    for one_end in ["queue/a", "queue/b"] {
        let done = company.run("root", &format!("rollback --by bad --prefix {one_end} --yes"));
        assert!(done.code == Some(1) && done.out.contains("in two places"), "{done:?}");
        assert_eq!(items(&company), before);
    }
    let done = company.run("root", "rollback --by bad --yes");
    let named = "two places: left alone\n  queue/a/0000000000000000001\n  queue/pay/00";
    assert!(done.code == Some(1) && done.out.contains(named), "{done:?}");
    assert_eq!(items(&company), before.replace("b/2=next ", "").replace("a=2 ", "a=2 a/2=two "));

    good.queue("a").take().await.unwrap().acknowledge().await.unwrap();
    let undo = done.err.lines().find_map(|line| line.strip_prefix("to undo this: quorate "));
    assert_eq!(company.run("root", &format!("{} --yes", undo.unwrap())).code, Some(1));
    assert_eq!(items(&company), before.replace("b/2=next ", ""));
}

#[test]
fn no_rollback_changes_the_record_of_a_job() {
    let company = Company::start(1, "");
    company.script("good put k 1; bad lock nightly --once-per 1h -- true");
    let record = company.ok("root", "get lock/nightly/0");
    for (which, code) in [("--by bad", 1), ("--prefix lock/ --to 2 --force", 0)] {
        let done = company.run("root", &format!("rollback {which} --yes"));
        assert!(
            done.code == Some(code) && done.out.contains("alone\n  lock/nightly/0"),
            "{done:?}"
        );
        assert_eq!(company.ok("root", "get lock/nightly/0"), record);
    }
}

#[test]
fn a_tokens_change_of_a_time_to_live_that_stays_is_named_and_fails_the_rollback() {
    let company = Company::start(1, "");
    company.script(
        "good put k/forever 1 --ttl 1h; good put k/longer 1 --ttl 1h; good put k/gone 1 --ttl 1h; \
         bad put k/forever 1; bad touch k/longer --ttl 9h; bad del k/gone; bad put k/new 1",
    );
    let done = company.run("root", "rollback --by bad --yes");
    let named = "time to live: left alone\n  k/forever\n  k/longer\n";
    assert!(done.code == Some(1) && done.out.contains(named), "{done:?}");
    wait_until("the event", || company.ok("root", "events").contains("with 3 keys in conflict"));
    assert_eq!(company.run("root", "rollback --by bad --prefix k/gone --yes").code, Some(1));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn what_others_write_during_a_rollback_of_a_token_is_never_overwritten() {
    let setup = Setup::new(quorate(), 1).more("[limits]\ntxn_ops = 4\n");
    let mut company = Company::of(setup.disk_faults(Shim::compile().unwrap()).start());
    company.import("good", 600, "old");
    company.script("bad del --prefix app/ --yes; bad queue put mails bad");
    let good = company.client("good").await;
    let count = || company.ok("root", "range --prefix app/ --count").trim().parse::<u64>().unwrap();
    // The slow disk keeps the command from finishing before it is killed.
    company.0.disk(1).delay_us(100_000);
    let mut command = company.command("rollback --by bad --yes");
    let first = Running::start(command.stdout(Stdio::null()).stderr(Stdio::null()));
    wait_until("the first writes", || count() > 16);
    kill_process(Pid::from_child(&first), Signal::KILL).unwrap();
    company.0.disk(1).heal();

    good.put("app/000599", "mine").await.unwrap();
    assert!(good.delete("app/000000").await.unwrap().deleted);
    let item = good.queue("mails").take().await.unwrap();
    item.give_back_after(Duration::from_secs(3_600)).await.unwrap();
    let resumed = company.run("root", "rollback --by bad --yes");
    assert!(resumed.code == Some(1) && resumed.err.contains("resuming"), "{resumed:?}");
    let named = "left alone\n  app/000000\n  app/000599\n  queue/mails/0000000000000000001\n";
    assert!(resumed.out.contains(named), "{resumed:?}");
    assert_eq!((count(), company.ok("root", "get app/000599")), (599, "mine".to_owned()));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_bad_deployment_beside_good_traffic_is_undone_through_changes_of_leader() {
    let mut company = Company::start(3, "");
    let load = Load::start_light(2, &company.0.endpoints()).await;
    company.import("good", 2_000, "old");
    let before = company.ok("root", "export app/");
    let since = between_writes();
    let bad = company.client("bad").await;
    company.import("bad", 3_000, "bad");
    let leader = company.0.leader().await;
    company.0.kill(leader);
    bad.delete_range(KeyRange::prefix("app/001")).await.unwrap();
    company.0.start_node(leader);

    let mut command = company.command(&format!("rollback --by bad --since {since} --yes"));
    let mut rollback = Running::start(command.stdout(Stdio::null()));
    wait_until("the first writes", || company.ok("root", "get app/000000") == "old");
    let leader = company.0.leader().await;
    company.0.kill(leader);
    assert!(rollback.wait().unwrap().success());
    assert!(company.ok("root", "export app/") == before);
    load.finish(&company.0.client().await).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_archive_has_the_authors_that_the_history_has_lost() {
    let mut company = Company::start(1, "");
    company.script("good put k/early 1; good put k/a 1; good put k/b 1");
    let mut command = company.command("backup follow DIR/archive --within 300ms");
    let _archiver = Running::start(command.stderr(Stdio::null()));
    let await_archive = |company: &Company, key: &str| {
        wait_until(key, || company.run("root", "export --from DIR/archive").out.contains(key));
    };
    await_archive(&company, "k/b");
    company.script("good put k/first 1");
    await_archive(&company, "k/first");
    let since = between_writes();
    company.script("bad put k/a 2; bad del k/b; bad put k/c 2; good put k/c 3; good put last 1");
    let listed = company.ok("root", "history --by bad");
    await_archive(&company, "last");
    company.script("root compact 10; root token revoke bad");

    let rollback = format!("rollback --by bad --since {since} --yes");
    company.refused("root", &rollback, 1, "--from");
    company.refused("root", "rollback --by bad --since 6 --yes", 1, "begins with revision 10");
    company.refused("root", "rollback --by bad --from DIR/archive --yes", 1, "archive begins at");
    let done = company.run("root", &format!("{rollback} --from DIR/archive"));
    assert!(done.code == Some(1) && done.out.contains("alone\n  k/c\n"), "{done:?}");
    assert_eq!(company.keys("k/"), "k/a=1 k/b=1 k/c=3 k/early=1 k/first=1 ");

    company.0.kill(1);
    let archived = format!("history --by bad --since {since} --from DIR/archive");
    assert_eq!(company.ok("root", &archived), listed);
    let early = company.run("root", "history k/early --from DIR/archive");
    assert!(early.err.contains("the archive begins at") && early.out.is_empty(), "{early:?}");
    company.refused("root", "history --by bda --from DIR/archive", 1, "no token or user");
}
