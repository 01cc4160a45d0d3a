//! The continuous backup after etcd's ways to restore a cluster.

use std::process::Stdio;

use quorate_harness::{Running, free_addresses, run, wait_until};

use super::Machine;

const FOLLOW: &str = "backup follow archive --config data --within 300ms";

/// Starts a follower, and waits until the archive has a new write and no alarm is left.
fn follow(machine: &Machine, options: &str, value: &str) -> Running {
    let mut command = machine.command(super::quorate().into(), &format!("{FOLLOW} {options}"));
    let follower = Running::start(command.stderr(Stdio::null()));
    machine.quorate(&format!("put key {value} --config data")).success();
    wait_until(value, || machine.quorate("export --from archive").out.contains(value));
    await_doctor(machine, "nothing is wrong");
    follower
}

fn await_doctor(machine: &Machine, text: &str) {
    wait_until(text, || machine.quorate("doctor --config data").code_and_text().1.contains(text));
}

#[test]
#[ignore = "needs etcdctl"]
fn the_alarm_lasts_until_the_archive_goes_on_after_etcds_restore_and_a_forced_cluster() {
    let machine = Machine::new();
    let [client, peer, moved] = free_addresses(3).try_into().unwrap();
    let flags = |peer: &str| {
        let addresses = machine.flags("http", &client, peer);
        format!("--data-dir data {addresses} --initial-cluster one=http://{peer}")
    };
    let node = machine.serve("one", &flags(&peer));
    let follower = follow(&machine, "", "first");
    let script = format!("etcdctl --endpoints {client} snapshot save etcd.db");
    let shell = |script: &str| {
        let mut shell = machine.command("/bin/sh".into(), "-ec");
        run(shell.arg(script).env("PATH", std::env::var("PATH").unwrap())).success();
    };
    shell(&script);
    drop((follower, node));
    shell(&format!(
        "mv data data.old; $(command -v etcdutl || echo etcdctl) snapshot restore etcd.db --name one \
         --data-dir data --initial-advertise-peer-urls http://{peer} --initial-cluster one=http://{peer}"
    ));
    let node = machine.serve("one", &flags(&peer));
    await_doctor(&machine, "silent since the restore");
    let refused = machine.quorate(FOLLOW);
    assert!(refused.code == Some(78) && refused.err.contains("Add --new-line"), "{refused:?}");
    await_doctor(&machine, "Add --new-line");
    drop(follow(&machine, "--new-line", "restored"));
    // The flag is needed only once, although the cluster has another name now.
    let follower = follow(&machine, "", "restarted");

    drop((follower, node));
    let _node = machine.serve("one", &format!("{} --force-new-cluster", flags(&moved)));
    await_doctor(&machine, "silent since the restore");
    let _follower = follow(&machine, "", "forced");
    machine.quorate("backup verify archive").success();
}
