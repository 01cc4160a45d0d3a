//! Root leaves no file that the service's user cannot use, and a container's volume works whoever
//! owns it.

use std::fs;
use std::process::Command;

use quorate_harness::{Cluster, Finished, Running, Setup, free_addresses, run, split, wait_until};

use crate::quorate;

const SERVICE: &str = "setpriv --reuid 4242 --regid 4242 --clear-groups";

/// A stopped node whose folder other users can enter. Its empty data directory is the service's.
fn installed(settings: &str) -> Cluster {
    let cluster = Setup::new(quorate(), 1).more(settings).prepare();
    let program = cluster.dir.path().join("quorate");
    // The build's folder may be closed to other users.
    if fs::hard_link(quorate(), &program).is_err() {
        run(Command::new("cp").arg(quorate()).arg(&program)).success();
    }
    sh(&cluster, "chmod 755 .; chmod 644 config.toml; install -d -m 700 -o 4242 -g 4242 n1")
        .success();
    cluster
}

fn shell(cluster: &Cluster, script: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(cluster.dir.path());
    shell
}

fn sh(cluster: &Cluster, script: &str) -> Finished {
    run(shell(cluster, script))
}

/// Runs the node after the words in `runner`, writes a key, and kills the node.
#[track_caller]
fn assert_serves(cluster: &Cluster, runner: &str) {
    let script = format!("exec {runner} ./quorate node --id 1 2>log");
    let mut node = Running::start(&mut shell(cluster, &script));
    wait_until("a write", || {
        assert!(node.try_wait().unwrap().is_none(), "{}", sh(cluster, "cat log").out);
        cluster.quorate(&split("put key value")).code == Some(0)
    });
    cluster.quorate(&split("--timeout-ms 60000 snapshot")).success();
}

#[track_caller]
fn assert_all_of_service(cluster: &Cluster, dir: &str) {
    assert_eq!(sh(cluster, &format!("find {dir} ! -user 4242 -o ! -group 4242")).success(), "");
}

#[test]
#[ignore = "needs root"]
fn the_service_starts_on_what_root_has_run_restored_or_examined() {
    let cluster = installed("");
    // Only root can read the secret, so the node must keep root's rights.
    sh(&cluster, "umask 077; echo 0123456789abcdef0123456789abcdef > secret").success();
    assert_serves(&cluster, "env QUORATE__CLUSTER__SECRET_FILE=secret");
    assert_all_of_service(&cluster, "n1");
    sh(&cluster, "rm n1/LOCK; ./quorate doctor n1; ./quorate recover --from n1 --out new --force")
        .success();
    assert_all_of_service(&cluster, "n1");
    assert_eq!(sh(&cluster, "find new -user root").success(), "new\n");
    assert_serves(&cluster, SERVICE);

    // A missing directory in the service's folder.
    cluster.edit_config("\"n1\"", "\"n1/data\"");
    sh(&cluster, "rm -r n1/*; ./quorate restore new").success();
    assert_all_of_service(&cluster, "n1");
    assert_serves(&cluster, SERVICE);
}

#[test]
#[ignore = "needs root"]
fn root_with_etcds_flags_or_as_an_archiver_writes_as_the_directorys_owner() {
    let cluster = installed("");
    let (client, peer) = (cluster.endpoint(1), &free_addresses(1)[0]);
    let etcd = format!(
        "QUORATE__STORAGE__MIN_FREE_BYTES=0 exec ./quorate etcd --data-dir n1 --peer-auto-tls \
         --listen-client-urls http://{client} --advertise-client-urls http://{client} \
         --listen-peer-urls https://{peer} --initial-advertise-peer-urls https://{peer} 2>log"
    );
    let node = Running::start(&mut shell(&cluster, &etcd));
    let at_node = format!("./quorate --endpoints {client}");
    wait_until("a write", || sh(&cluster, &format!("{at_node} put key value")).code == Some(0));
    sh(&cluster, "install -d -m 700 -o 4242 -g 4242 archive").success();
    let follow = format!("exec {at_node} backup follow archive 2>/dev/null");
    let archiver = Running::start(&mut shell(&cluster, &follow));
    wait_until("a base", || sh(&cluster, "./quorate backup verify archive").code == Some(0));
    drop((archiver, node));
    assert_all_of_service(&cluster, "n1 archive");
}

#[test]
#[ignore = "needs root"]
fn doctor_sees_files_that_the_owner_cannot_use_and_its_advice_repairs_them() {
    let cluster = installed("");
    assert_serves(&cluster, SERVICE);
    for spoiled in ["-R root n1/*", "root n1/state/db"] {
        sh(&cluster, &format!("chown {spoiled}")).success();
        let Finished { code, err, .. } = sh(&cluster, "./quorate doctor n1");
        assert!(code == Some(74) && err.contains("belongs to user 0"), "{err}");
        let advice = &err[err.find("chown -R").unwrap()..];
        sh(&cluster, &format!("{advice}\n./quorate doctor n1")).success();
    }
    assert_serves(&cluster, SERVICE);
}

#[test]
#[ignore = "needs root"]
fn a_container_runs_on_a_volume_of_another_owner() {
    let cluster = installed("");
    let any_user = "setpriv --reuid 777 --regid 777 --groups 4242";
    let weak_root = "setpriv --bounding-set -all --groups 4242";
    // Kubernetes with fsGroup, an arbitrary user in the image's directory, and root without rights.
    for (owner, runner) in [(0, any_user), (4242, any_user), (4242, weak_root)] {
        sh(&cluster, &format!("rm -r n1; install -d -m 2770 -o {owner} -g 4242 n1")).success();
        assert_serves(&cluster, runner);
        if runner == any_user {
            // An operator's shell in the container runs as root.
            assert_serves(&cluster, "");
            sh(&cluster, "./quorate doctor n1").success();
        }
        assert_serves(&cluster, runner);
    }
}

#[test]
#[ignore = "needs root"]
fn root_does_not_restore_into_the_directories_of_two_users_at_once() {
    let cluster = Setup::new(quorate(), 2).prepare();
    sh(&cluster, "mkdir n1 n2; chown 4242 n2").success();
    let Finished { code, err, .. } = cluster.quorate(&split("restore all.backup"));
    assert!(code == Some(2) && err.contains("one node at a time, with --id"), "{err}");
}

#[test]
#[ignore = "needs root"]
fn a_renewed_key_stays_readable_for_the_service() {
    let cluster = installed("[tls]\nmode = 'require'\n");
    let list = "find certs -type f ! -name '*.earlier-*' -printf '%p %U %G %m\\n' | sort";
    let access = || sh(&cluster, list).success();
    sh(&cluster, "./quorate certs init; ./quorate certs node 1").success();
    sh(
        &cluster,
        "chown 4242 certs/ca.key; find certs -name '*.key' ! -name ca.key \
                  -exec chgrp 4242 {} + -exec chmod 640 {} +",
    )
    .success();
    let before = access();
    sh(&cluster, "./quorate certs init --renew; ./quorate certs node 1 --renew").success();
    assert_eq!(access(), before);
}

#[test]
#[ignore = "needs root"]
fn a_replaced_output_file_keeps_its_owner_unless_anybody_could_have_put_it_there() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.quorate(&split("--timeout-ms 60000 put key value")).success();
    let script = format!(
        "mkdir -m 700 own; mkdir -m 1777 shared
        for file in own/all.backup shared/all.backup; do
            install -o 4242 /dev/null $file
            {} --timeout-ms 60000 -q backup save $file
            stat -c '%u %a' $file
        done",
        quorate().display()
    );
    assert_eq!(sh(&cluster, &script).success(), "4242 600\n0 600\n");
}
