//! `quorate events`, and the steps that follow a diagnosis.

use std::process::Stdio;
use std::time::SystemTime;

use quorate_harness::json::{Gateway, b64};
use quorate_harness::{Cluster, Running, split, wait_until};
use serde_json::{Value, json};

use super::history_and_rollback::{json, run};
use super::top::within_one_period;
use crate::quorate;

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_night_with_three_incidents_can_be_read_after_a_restart() {
    let mut cluster = Cluster::start(quorate(), 3, "quota_bytes = 100_000\n");
    let leader = cluster.leader().await;
    let client = cluster.client().await;
    let events = |cluster: &Cluster| run(cluster, "events").out;
    let mut keys = 0;
    while client.put(format!("app/{keys}"), "v").await.is_ok() {
        keys += 1;
    }
    // Only the leader has the figures, and a follower may record the alarm before it does.
    wait_until("an alarm", || events(&cluster).contains("quota_reached begins: the store has"));
    assert!(run(&cluster, "status").text().contains("(since 20"));
    run(&cluster, "backup save DIR/backup").success();
    run(&cluster, "del --prefix app/ --yes").success();
    run(&cluster, "rollback --prefix app/1 --to 20 --yes").success();
    wait_until("its end", || events(&cluster).contains("quota_reached has ended"));
    cluster.stop(leader);
    let incomplete = run(&cluster, "events");
    assert!(incomplete.code == Some(1) && incomplete.err.contains(&format!("n{leader} does not")));
    cluster.ids().into_iter().filter(|id| *id != leader).for_each(|id| _ = cluster.stop(id));
    cluster.start_all();

    wait_until("all nodes", || run(&cluster, "events").code == Some(0));
    let night = events(&cluster);
    let mut rest = night.as_str();
    for step in [
        "leads in term",
        "quota_reached begins: the store has",
        "A backup of revision",
        &format!("removed {keys} keys"),
        "rollback of \"app/1\" to revision 20 begins",
        "has ended at revision",
        "is stopping",
        "leads in term",
        "has started",
    ] {
        rest = rest.split_once(step).unwrap_or_else(|| panic!("no {step:?} in turn:\n{night}")).1;
    }
    let last = night.lines().rfind(|line| line.contains("has started")).unwrap();
    let later = cluster.quorate(&["events", "--since", last.split("  ").next().unwrap()]).success();
    assert!(later.contains(last) && !later.contains("backup"), "{later}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn an_incident_has_its_beginning_once_also_after_a_crash_and_a_stop() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    run(&cluster, "quota set small/ 1000").success();
    for _ in 0..3 {
        client.put("small/key", "v".repeat(2_000)).await.unwrap_err();
    }
    let etcd = Gateway::at(cluster.endpoint(1));
    etcd.ok("/lease/grant", &json!({"ID": "7", "TTL": "10"}));
    let put = |key| json!({"request_put": {"key": b64(format!("k{key}")), "lease": "7"}});
    etcd.ok("/kv/txn", &json!({"success": (0..120).map(put).collect::<Vec<_>>()}));
    let file = cluster.data_dir(1).join("events");
    wait_until("the saved expiry", || {
        std::fs::read_to_string(&file).is_ok_and(|text| text.contains("Expired"))
    });
    let seen_alive = SystemTime::now();
    wait_until("a sign of life", || file.metadata().unwrap().modified().unwrap() > seen_alive);
    cluster.kill(1);
    let seen_dead = SystemTime::now();
    cluster.start_node(1);
    run(&cluster, "put after crash").success();
    cluster.stop(1);
    cluster.start_node(1);

    wait_until("the node", || run(&cluster, "events").code == Some(0));
    let events = run(&cluster, "events").out;
    let crash = "ended without a recorded stop";
    for text in ["quota of \"small/\" refuses", "leases removed 120 keys", crash, "is stopping"] {
        assert_eq!(events.matches(text).count(), 1, "{text}:\n{events}");
    }
    let saved = std::fs::read_to_string(&file).unwrap();
    let record: Value = saved.lines().find(|line| line.contains(crash)).unwrap().parse().unwrap();
    let ms = |time: SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_millis();
    let crashed = u128::from(record["time_ms"].as_u64().unwrap());
    assert!((ms(seen_alive)..=ms(seen_dead)).contains(&crashed), "{events}");
}

#[tokio::test]
async fn a_lock_names_its_holder_and_breaking_it_is_recorded_for_those_that_may_see_it() {
    let cluster = Cluster::start(quorate(), 1, "");
    run(&cluster, "auth init --out DIR/root").success();
    let root = |line: &str| format!("--token-file DIR/root {line}");
    run(&cluster, &root("token create job --role writer --partial-prefix /jobs --out DIR/job"))
        .success();
    let followed = cluster.dir.path().join("followed");
    let line = root("events --follow --json").replace("DIR", cluster.dir.path().to_str().unwrap());
    let mut command = cluster.command(&split(&line));
    let file = std::fs::File::create(&followed).unwrap();
    let _following = Running::start(command.stdout(file).stderr(Stdio::null()));
    let followed = || std::fs::read_to_string(&followed).unwrap();
    wait_until("the earlier events", || followed().contains("has started"));
    let token = std::fs::read_to_string(cluster.dir.path().join("job")).unwrap();
    let job = Gateway::at(cluster.endpoint(1)).with("authorization", token.trim());
    job.ok("/lease/grant", &json!({"ID": "7", "TTL": "600"}));
    job.ok("/lock/lock", &json!({"name": b64("/jobs"), "lease": "7"}));
    // The node knows where a lease is used only while it remembers the connection that renewed it.
    let (locks, shown) = within_one_period(async || {
        job.stream("/lease/keepalive", &json!({"ID": "7"})).next().unwrap();
        (json(&cluster, &root("lock --list")), json(&cluster, &root("lease show 7")))
    })
    .await;
    let holder = &locks["locks"][0]["holder"];
    assert!(holder["from"].as_str().unwrap().starts_with("n1/127.0.0.1"), "{holder}");
    assert!(shown["owner"] == "job" && shown["from"].is_string(), "{shown}");
    run(&cluster, &root("lease revoke 7")).success();
    let broken = "from 127.0.0.1: revoke lease 7 with the key \"/jobs/7\": removed 1 key";
    let audited = format!("audit: \"root\" {broken}");
    wait_until(&audited, || cluster.last_lines(1, usize::MAX).contains(&audited));
    wait_until("the event", || followed().contains("revoke lease 7"));
    assert_eq!(followed().matches("has started").count(), 1);
    let limited = run(&cluster, "--token-file DIR/job events").success();
    assert!(limited.contains("has started") && !limited.contains("root"), "{limited}");
}

#[tokio::test]
async fn a_checkpoint_that_one_node_misses_is_a_failure() {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.kill(cluster.leader().await % 3 + 1);
    assert_eq!(run(&cluster, "member list").success(), run(&cluster, "members").success());
    let done = run(&cluster, "snapshot");
    assert!(done.code == Some(1) && done.out.lines().count() == 2, "{}", done.text());
}
