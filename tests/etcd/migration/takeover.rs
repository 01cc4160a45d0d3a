//! Quorate starts on the directories of a real etcd.

use std::os::unix::net::UnixDatagram;
use std::process::Command;

use quorate_harness::{Finished, TIMEOUT, run, wait_until};
use serde_json::json;

use super::etcd::restore_tool;
use super::hosts::Binary::{Etcd, Quorate};
use super::hosts::{Host, WHOLE, bootstrap_members, restore, serve, stop, wait_for_members};
use super::{add_users, assert_same, contents, everything, fill, log_in};
use crate::etcd::{b64, quorate};

/// Makes etcd commit its database only when it stops.
const LATE_COMMITS: &str = "--backend-batch-interval 1h";

fn etcd(size: usize, more: &str) -> Vec<Host> {
    let mut hosts = bootstrap_members(size, more);
    serve(&mut hosts, Etcd);
    hosts[0].create("first");
    hosts
}

/// The manual's commands that undo a takeover.
fn undo() -> String {
    let page = include_str!("../../../docs/from-etcd/takeover.md");
    let (_, page) = page.split_once("## Undo a takeover").unwrap();
    page.split("```").nth(1).unwrap().strip_prefix("sh").unwrap().replace("/var/lib/etcd", "data")
}

#[test]
#[ignore = "needs etcd"]
fn a_member_keeps_its_history_leases_and_users_and_etcd_starts_only_by_the_way_back() {
    let mut hosts = etcd(1, "--wal-dir data/wal");
    let store = hosts[0].gateway();
    let first = fill(&store);
    add_users(&store);
    log_in(&store, "root").ok("/lease/grant", &json!({"ID": 10, "TTL": 600}));
    let seen = || contents(&log_in(&store, "root"), first + 1);
    let before = seen();
    for _ in 0..2 {
        stop(&mut hosts);
        serve(&mut hosts, Quorate);
        assert_same(&before, &seen());
        assert_ne!(store.post("/kv/range", &everything(0)).0, 200);
        hosts[0].start(Etcd);
        assert!(!hosts[0].serves());
    }
    hosts[0].paste(&undo()).success();
    serve(&mut hosts, Etcd);
    assert_same(&before, &seen());
}

#[test]
#[ignore = "needs etcd"]
fn the_undo_moves_nothing_unless_it_can_bring_etcds_files_back() {
    let mut hosts = etcd(1, "");
    stop(&mut hosts);
    let assert_refused = |host: &Host| {
        let files = || host.paste("find . | sort").out;
        let before = files();
        let undone = host.paste(&undo());
        assert!(undone.code != Some(0) && files() == before, "{}", undone.text());
    };
    assert_refused(&hosts[0]);
    serve(&mut hosts, Quorate);
    stop(&mut hosts);
    for harm in ["mkdir data/replaced-2", "rm -r data/replaced-*", "mv data elsewhere"] {
        hosts[0].shell(harm);
        assert_refused(&hosts[0]);
    }
}

#[test]
#[ignore = "needs etcd"]
fn the_undo_can_be_interrupted_and_repeated() {
    let mut hosts = etcd(1, "");
    let doctor = format!("{} doctor data", crate::etcd::quorate().display());
    for moved in ["in-place-of-etcd identity.toml", "in-place-of-etcd i*.toml ap* log state member"]
    {
        stop(&mut hosts);
        serve(&mut hosts, Quorate);
        stop(&mut hosts);
        let host = &hosts[0];
        host.shell(&format!("cd data; mv {moved} $(mktemp -d quorate-XXXX)"));
        let Finished { code, err, .. } = host.paste(&doctor);
        assert!(code == Some(65) && !err.contains("damaged"), "{err}");
        assert_eq!(host.paste(&undo()).success(), "");
        assert!(host.paste(&undo()).success().contains("undone already"));
        host.paste(&doctor).success();
        serve(&mut hosts, Etcd);
        assert_eq!(hosts[0].entries().len(), 1);
    }
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn a_waiting_member_names_the_missing_one_and_asks_systemd_for_time_but_serves_nobody() {
    let mut hosts = etcd(2, "");
    wait_for_members(&hosts);
    stop(&mut hosts);
    let notify = hosts[0].path("notify");
    let systemd = UnixDatagram::bind(&notify).unwrap();
    systemd.set_read_timeout(Some(TIMEOUT)).unwrap();
    hosts[0].start_as(Command::new(quorate()).arg("etcd").env("NOTIFY_SOCKET", notify));
    let missing = format!("waiting for {}", hosts[1].peer.strip_prefix("http://").unwrap());
    for wanted in [&missing, "EXTEND_TIMEOUT_USEC=", "EXTEND_TIMEOUT_USEC="] {
        wait_until(wanted, || {
            let mut message = [0; 1_024];
            let length = systemd.recv(&mut message).unwrap();
            String::from_utf8_lossy(&message[..length]).contains(wanted)
        });
    }
    drop(systemd);
    let client = &hosts[0].client;
    for command in ["status", "doctor"] {
        wait_until(command, || {
            let asked = run(Command::new(quorate()).args([command, "--endpoints", client]));
            assert_eq!(asked.code, Some(69), "{}", asked.text());
            asked.text().contains(&format!("takeover of etcd: {missing}"))
        });
    }
    for path in ["/health", "/readyz", "/livez", "/version"] {
        assert_eq!(hosts[0].gateway().send("GET", path, "").unwrap().0, 503, "{path}");
    }
    let health = format!("etcdctl --endpoints {client} --command-timeout 1s endpoint health");
    assert!(hosts[0].paste(&health).text().contains("unhealthy"));
    serve(&mut hosts, Quorate);
    assert_eq!(hosts[0].entries().len(), 1);
}

#[test]
#[ignore = "needs etcd"]
fn a_member_that_etcd_has_rejected_is_not_awaited() {
    let mut hosts = etcd(1, "");
    let (host, url) = (&hosts[0], Host::new("never").peer.clone());
    let add = |is_learner: bool| {
        host.attempt("/cluster/member/add", &json!({"peerURLs": [url], "isLearner": is_learner}))
    };
    wait_until("learner", || add(true).is_some() || host.id_at(&url).is_some());
    // etcd derives a member's id from its URL and the second.
    std::thread::sleep(std::time::Duration::from_millis(1_100));
    assert_eq!(add(false), None);
    wait_until("removal", || {
        let id = host.id_at(&url);
        id.map(|id| host.attempt("/cluster/member/remove", &json!({"ID": id}))).is_none()
    });
    stop(&mut hosts);
    serve(&mut hosts, Quorate);
    wait_for_members(&hosts);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn a_host_that_was_restored_alone_refuses_if_an_earlier_one_lists_it() {
    let mut source = etcd(1, "");
    let snapshot = source[0].path("saved.db");
    source[0].save(&snapshot);
    source[0].kill();
    let mut hosts = bootstrap_members(2, "");
    hosts[0].initial.clear();
    let restore = |host: &Host| {
        let (tool, file) = (restore_tool(), snapshot.display());
        host.shell(&format!("rm -rf data; {tool} snapshot restore {file} --data-dir data"));
    };
    restore(&hosts[1]);
    serve(&mut hosts[1..], Quorate);
    let late = &mut hosts[0];
    // On a busy machine, no call may arrive while the member listens.
    wait_until("refusal", || {
        late.kill();
        restore(late);
        late.start(Quorate);
        !late.serves()
    });
    late.refuses("restored as a cluster of its own");
    assert_eq!(hosts[1].entries().len(), 1);
}

#[test]
#[ignore = "needs etcd"]
fn a_store_that_exceeds_the_quota_is_refused_until_the_named_flag_is_raised() {
    let mut hosts = etcd(1, "");
    let value = b64("v".repeat(700_000));
    for key in ["a", "b", "c"] {
        hosts[0].insist("/kv/put", &json!({"key": b64(key), "value": value}));
    }
    let host = &mut hosts[0];
    host.stop();
    for (quota, fits) in [(1_100_000, false), (100_000_000, true)] {
        host.more = format!("--quota-backend-bytes {quota}");
        host.start(Quorate);
        assert_eq!(host.serves(), fits);
        assert_eq!(host.log().contains("that is --quota-backend-bytes"), !fits);
    }
}

#[test]
#[ignore = "needs etcd"]
fn writes_that_only_etcds_log_holds_are_never_dropped() {
    for size in [1, 3] {
        let mut hosts = etcd(size, LATE_COMMITS);
        wait_for_members(&hosts);
        hosts[0].create("only in the log");
        hosts.iter_mut().for_each(Host::kill);
        hosts.iter_mut().for_each(|host| host.start(Quorate));
        wait_until("refusal", || !hosts.iter_mut().all(Host::runs));
        let refused = hosts.iter_mut().position(|host| !host.runs()).unwrap();
        hosts[refused].refuses("Start etcd again on all members");
        stop(&mut hosts);
        serve(&mut hosts, Etcd);
        hosts[0].create("any key");
        stop(&mut hosts);
        serve(&mut hosts, Quorate);
        assert!(hosts.iter().all(|host| host.entries().len() == 3));
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_rolling_update_can_stall_and_go_back_and_a_member_that_lags_gets_the_newest_data() {
    let mut hosts = etcd(3, "--peer-auto-tls --snapshot-count 10");
    for (key, back) in [("second", true), ("third", false)] {
        hosts[0].start(Quorate);
        wait_until("stall", || hosts[0].log().contains("takeover: waiting for"));
        hosts[1].create(key);
        if back {
            hosts[0].start(Etcd);
            assert_eq!(hosts[0].entries().len(), 2);
        }
    }
    (0..20).for_each(|key| hosts[1].create(&key.to_string()));
    let before = contents(&hosts[1].gateway(), 2);
    stop(&mut hosts[1..]);
    hosts[2].initial.clear();
    serve(&mut hosts, Quorate);
    wait_for_members(&hosts);
    hosts[1].kill();
    hosts[0].entries();
    assert_same(&before, &contents(&hosts[0].gateway(), 2));
}

#[test]
#[ignore = "needs etcd"]
fn emptied_members_bootstrap_no_cluster_beside_etcds_data() {
    let mut hosts = etcd(3, "--peer-auto-tls");
    let alone = &mut hosts[0];
    let listed = std::mem::take(&mut alone.initial);
    wait_until("refusal of a member that lists nobody", || {
        alone.kill();
        alone.shell("rm -r data");
        alone.start(Quorate);
        !alone.serves()
    });
    alone.refuses("bootstrapped it again");
    alone.shell("rm -r data");
    alone.initial = listed;
    for is_etcd_down in [false, true] {
        if is_etcd_down {
            hosts[2].kill();
        }
        for host in &mut hosts[..2] {
            host.kill();
            host.shell("rm -rf data/member");
            host.start(Quorate);
            host.refuses("has etcd's data, and this one has none");
        }
    }
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn restored_members_need_the_same_snapshot_and_a_majority() {
    let mut source = etcd(1, "");
    let [old, new] = ["old.db", "new.db"].map(|name| source[0].path(name));
    source[0].save(&old);
    source[0].create("second");
    source[0].save(&new);
    source[0].kill();
    let mut hosts = bootstrap_members(3, "");
    hosts.iter_mut().for_each(|host| host.initial.clear());
    restore(&mut hosts, &[&old, &new], WHOLE);
    hosts[..2].iter_mut().for_each(|host| host.start(Quorate));
    wait_until("refusal", || hosts.iter().any(|it| it.log().contains("one and the same snapshot")));
    restore(&mut hosts, &[&new], WHOLE);
    serve(&mut hosts[..2], Quorate);
    hosts[0].create("third");
    hosts[2].more = "--force-new-cluster".to_owned();
    hosts[2].start(Quorate);
    hosts[2].refuses("a majority still runs");
    hosts[2].more.clear();
    serve(&mut hosts, Quorate);
    wait_for_members(&hosts);
    assert_eq!(hosts[2].entries().len(), 3);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn a_second_restore_of_a_snapshot_is_another_cluster_also_host_by_host() {
    let mut hosts = etcd(3, "");
    let snapshot = hosts[0].path("saved.db");
    hosts[0].save(&snapshot);
    restore(&mut hosts, &[&snapshot], "rm -r data; cp -a restored data");
    serve(&mut hosts, Quorate);
    hosts.iter().for_each(|host| host.create("to be undone"));
    for at in 0..3 {
        hosts[at].kill();
        hosts[at].shell(WHOLE);
        hosts[at].start(Quorate);
        match at {
            0 => wait_until("stall", || hosts[0].log().contains("runs Quorate with another store")),
            _ => assert_eq!(hosts[at].entries().len(), 1),
        }
    }
    for host in &mut hosts[..2] {
        host.kill();
        let tool = restore_tool();
        host.shell(&format!(
            "rm -r data; {tool} snapshot restore {} --data-dir data",
            snapshot.display()
        ));
    }
    serve(&mut hosts[..1], Quorate);
    hosts[1].start(Quorate);
    hosts[1].refuses("restored as a cluster of its own");
}

#[test]
#[ignore = "needs etcd"]
fn an_empty_first_member_stops_when_a_member_with_etcds_files_starts() {
    let mut hosts = etcd(2, "");
    hosts[1].entries();
    stop(&mut hosts);
    hosts[0].initial.clear();
    for binary in [Quorate, Etcd] {
        hosts[1].kill();
        hosts[0].shell("rm -r data");
        serve(&mut hosts[..1], Quorate);
        hosts[1].start(binary);
        hosts[0].refuses("bootstrapped it again");
    }
}

#[test]
#[ignore = "needs etcd"]
fn a_missing_or_full_disk_leaves_the_directory_to_etcd() {
    let mut hosts = etcd(1, "");
    let host = &mut hosts[0];
    host.stop();
    host.shell("mv data/member away; ln -s $PWD/disk data/member");
    host.start(Quorate);
    assert!(!host.serves());
    host.shell("mv away disk");
    host.start_as(
        Command::new(quorate())
            .arg("etcd")
            .env("QUORATE__STORAGE__MIN_FREE_BYTES", (1_u64 << 50).to_string()),
    );
    assert!(!host.serves() && host.log().contains("Free some space"));
    host.start(Etcd);
    assert_eq!(host.entries().len(), 1);
}

#[test]
#[ignore = "needs etcd and strace"]
fn a_takeover_can_be_killed_before_each_rename_and_etcd_either_serves_all_or_fails() {
    let mut hosts = etcd(1, "");
    stop(&mut hosts);
    let host = &mut hosts[0];
    host.shell("cp -a data original");
    let mut outcomes = Vec::new();
    loop {
        host.shell("rm -r data; cp -a original data");
        let fault = format!("inject=/^rename:signal=KILL:when={}", outcomes.len() + 1);
        host.start_as(
            Command::new("strace")
                .args(["-D", "-o", "trace", "-e", &fault])
                .arg(quorate())
                .arg("etcd"),
        );
        if host.serves() || host.log().contains("takeover: done") {
            break;
        }
        host.start(Etcd);
        let is_etcds = host.serves();
        if is_etcds {
            host.create("second");
            host.stop();
        }
        host.start(Quorate);
        assert_eq!(host.entries().len(), 1 + usize::from(is_etcds), "{fault}");
        assert!(host.path("data/replaced-1/member/snap/db").exists(), "{fault}");
        host.kill();
        outcomes.push(is_etcds);
    }
    assert!(outcomes.contains(&true) && outcomes.contains(&false), "{outcomes:?}");
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn the_advice_for_an_alarm_and_for_a_lost_log_works() {
    let mut hosts = etcd(1, "");
    let host = &mut hosts[0];
    let id = &host.members()[0]["ID"];
    let alarm = json!({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": id});
    host.insist("/maintenance/alarm", &alarm);
    host.stop();
    host.start(Quorate);
    host.refuses("`etcdctl alarm disarm`");
    host.start(Etcd);
    host.insist("/maintenance/alarm", &json!({}));
    host.etcdctl("alarm disarm");
    host.stop();
    host.shell("cp -a data disarmed");
    host.start(Quorate);
    assert!(host.serves());

    host.kill();
    host.shell("rm -r data disarmed/member/wal; mv disarmed data");
    host.start(Quorate);
    host.refuses("data/member/snap/db with `etcdutl snapshot restore --skip-hash-check`");
    restore(&mut hosts, &["data/member/snap/db --skip-hash-check".as_ref()], WHOLE);
    serve(&mut hosts, Quorate);
    assert_eq!(hosts[0].entries().len(), 1);
}
