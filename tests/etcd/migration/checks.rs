//! `--check-takeover` beside a running etcd, and the limits of etcd's data.

use std::net::TcpListener;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::json;

use super::hosts::Binary::{Etcd, Quorate};
use super::hosts::{Host, add, bootstrap_members, serve, stop};
use crate::etcd::{b64, quorate};

const LONGEST_KEY: usize = 64 << 10;

fn etcd(more: &str) -> Vec<Host> {
    let mut hosts = bootstrap_members(1, more);
    serve(&mut hosts, Etcd);
    hosts
}

fn put(host: &Host, key: &str, value_bytes: usize) {
    host.insist("/kv/put", &json!({"key": b64(key), "value": b64("v".repeat(value_bytes))}));
}

/// etcd commits its database a moment after it has answered.
fn wait_for_check(host: &Host, flags: &str, code: i32, words: &str) {
    quorate_harness::wait_until(words, || {
        let checked = host.ask(&format!("--check-takeover {flags}"));
        checked.code == Some(code) && checked.text().contains(words)
    });
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn the_check_finds_what_a_takeover_would_refuse_and_changes_nothing() {
    let mut hosts = etcd("--peer-auto-tls --enable-v2");
    let host = &hosts[0];
    let files = || host.paste("find data | sort; cksum data/fixtures/*/*").out;
    let before = files();
    ["a", "b", "c"].iter().for_each(|key| put(host, key, 700_000));
    // A member with data reads neither of these.
    let unread = "--initial-cluster-state existing --discovery-srv example.invalid";
    wait_for_check(host, unread, 0, "it takes 2052 KiB");
    wait_for_check(host, "--quota-backend-bytes 1100000", 78, "that is --quota-backend-bytes");
    wait_for_check(host, "--max-request-bytes 500000", 78, "that is --max-request-bytes");
    wait_for_check(host, "--wal-dir elsewhere", 65, "Check --wal-dir");

    let too_long = "k".repeat(LONGEST_KEY + 1);
    put(host, &too_long, 1);
    wait_for_check(host, "", 78, "delete it in etcd");
    host.insist("/kv/deleterange", &json!({"key": b64(too_long)}));
    let id = &host.members()[0]["ID"];
    let alarm = json!({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": id});
    host.insist("/maintenance/alarm", &alarm);
    wait_for_check(host, "", 65, "`etcdctl alarm disarm`");
    host.etcdctl("alarm disarm");
    wait_for_check(host, "", 0, "found no obstacle");
    host.shell(&format!("ETCDCTL_API=2 etcdctl --endpoints http://{} set old 1", host.client));
    wait_for_check(host, "", 65, "version 2 of its API");

    assert!(host.ask("--print-config").err.contains("use --check-takeover"));
    assert_eq!(files(), before);
    assert!(hosts[0].runs());
}

#[test]
#[ignore = "needs etcd"]
fn the_check_passes_while_etcd_writes_and_compacts() {
    let hosts = etcd("--backend-batch-interval 10ms");
    let host = &hosts[0];
    (0..40).for_each(|key| put(host, &key.to_string(), 100_000));
    let is_done = AtomicBool::new(false);
    let checks: Vec<_> = std::thread::scope(|scope| {
        scope.spawn(|| {
            // The bound ends this thread even if a check panics.
            for round in (0..20_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                put(host, &format!("busy{}", round % 7), 3_000);
                if round % 100 == 99 {
                    host.attempt("/kv/compaction", &json!({"revision": round}));
                }
            }
        });
        let checks = (0..10).map(|_| host.ask("--check-takeover")).collect();
        is_done.store(true, Ordering::Relaxed);
        checks
    });
    for checked in checks {
        assert!(checked.success().contains("found no obstacle"));
    }
}

#[test]
#[ignore = "needs etcd"]
fn what_would_stop_the_node_after_the_switch_prevents_the_switch() {
    let mut hosts = etcd("--peer-auto-tls");
    stop(&mut hosts);
    let host = &mut hosts[0];
    let files = |host: &Host| host.paste("cksum data/member/*/* data/fixtures/peer/*").success();
    let before = files(host);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let refused =
        host.ask(&format!("--listen-metrics-urls http://{}", taken.local_addr().unwrap()));
    assert!(refused.err.contains("listen.probes") && refused.err.contains("etcd can start again"));
    host.start_as(Command::new(quorate()).arg("etcd").env("ETCD_ROOT_PASSWORD_FILE", "missing"));
    assert!(!host.serves() && host.log().contains("ETCD_ROOT_PASSWORD_FILE"));
    host.start_as(Command::new(quorate()).arg("etcd").env("ETCD_CHECK_TAKEOVER", "true"));
    assert!(!host.serves() && host.log().contains("only on the command line"));
    assert_eq!(files(host), before);
    serve(&mut hosts, Etcd);
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn the_longest_keys_are_taken_over_sent_to_a_new_member_and_restored() {
    let mut hosts = etcd("");
    let key = |number: usize| format!("{number:02}{}", "k".repeat(LONGEST_KEY - 2));
    (0..40).for_each(|number| put(&hosts[0], &key(number), 1));
    stop(&mut hosts);
    serve(&mut hosts, Quorate);
    put(&hosts[0], &key(40), 1_000);
    assert_eq!(hosts[0].attempt("/kv/put", &json!({"key": b64(key(41) + "k")})), None);
    let before = hosts[0].entries();
    assert_eq!(before.len(), 41);

    // A member's own limit must not keep it from sending the keys that it has.
    stop(&mut hosts);
    hosts[0]
        .start_as(Command::new(quorate()).arg("etcd").env("QUORATE__LIMITS__KEY_BYTES", "4096"));
    assert!(hosts[0].serves());
    add(&mut hosts, Host::new("new"), Quorate);
    assert!(hosts[1].entries() == before);

    let program = quorate().display().to_string();
    hosts[1].save(&hosts[1].path("saved.db"));
    hosts[1].shell(&format!("{program} backup save saved.own --config data"));
    for (file, more) in [("saved.own", ""), ("saved.db", "--after-loss")] {
        let mut host = bootstrap_members(1, "").remove(0);
        std::fs::write(host.path("config.toml"), host.ask("--print-config").success()).unwrap();
        let file = hosts[1].path(file);
        host.shell(&format!("{program} restore {} --single-node {more}", file.display()));
        host.start(Quorate);
        let names = |all: &[serde_json::Value]| all.iter().map(|it| it["key"].clone()).collect();
        let [found, wanted]: [Vec<_>; 2] = [names(&host.entries()), names(&before)];
        assert!(found == wanted);
    }
}
