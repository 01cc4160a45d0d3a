//! Starts nginx and HAProxy from the text of docs/operate/proxy.md, between three nodes and clients
//! that cannot reach those nodes. `scenario.py` describes the steps.

use std::process::Command;

use quorate_harness::run;

use super::deploying::ISOLATED;
use crate::quorate;

fn play(scenario: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", "500", "unshare"]).args(ISOLATED).arg("python3");
    command.arg(super::root().join("tests/documents/proxy/scenario.py")).arg(scenario);
    let path = std::env::var("PATH").unwrap();
    command.env_clear().env("PATH", format!("{path}:/usr/sbin:/sbin"));
    command.env("BINARY", quorate()).env("TESTS", std::env::current_exe().unwrap());
    command.env("PYTHONPATH", super::root().join("clients/python"));
    command.env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("HOME", scratch.path()).current_dir(scratch.path());
    run(command).success();
}

#[test]
#[ignore = "needs root, nginx, HAProxy, Java, Chromium, etcdctl and Python"]
fn behind_nginx_a_killed_leader_costs_no_write_and_no_lock() {
    play("nginx");
}

#[test]
#[ignore = "needs root, nginx, HAProxy, Java, Chromium, etcdctl and Python"]
fn behind_haproxy_a_killed_leader_costs_no_write_and_no_lock() {
    play("haproxy");
}

#[test]
#[ignore = "needs root, nginx, HAProxy, Java, Chromium, etcdctl and Python"]
fn the_usual_settings_of_nginx_haproxy_and_java_work() {
    play("usual");
}
