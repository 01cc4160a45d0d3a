//! Runs the commands of docs/deploying.md, docs/operate/members.md, docs/backups/ and
//! docs/incidents/ on machines made of Linux namespaces.

use std::path::PathBuf;
use std::process::Command;

use crate::quorate;
use crate::released::upgrades::Version::Released;

/// New network, mount, process and host name namespaces. Everything in them ends with the script.
pub(super) const ISOLATED: [&str; 3] = ["-nmpuf", "--mount-proc", "--kill-child"];

fn run(script: &str) {
    run_with(script, &[]);
}

fn run_with(script: &str, variables: &[(&str, PathBuf)]) {
    let mut probe = Command::new("unshare");
    probe.args(ISOLATED).args(["sh", "-c", "ip -V && curl -V && dpkg-shlibdeps --version"]);
    let works = probe.output().is_ok_and(|output| output.status.success());
    assert!(works, "this test needs root, iproute2, curl and dpkg-dev");
    let scratch = tempfile::tempdir().unwrap();
    let mut command = Command::new("timeout");
    command.args(["--signal=KILL", "900", "unshare"]).args(ISOLATED);
    command.arg("bash").arg(super::root().join("tests/documents/deploying").join(script));
    command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin");
    command.env("BINARY", quorate()).env("SCRATCH", scratch.path()).envs(variables.to_vec());
    let output = command.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}

#[test]
#[ignore = "needs root, iproute2, curl and dpkg-dev"]
fn every_command_of_the_deployment_page_works_and_no_write_is_lost() {
    run("page.sh");
}

#[test]
#[ignore = "needs root, iproute2, curl and dpkg-dev"]
fn every_command_of_the_incident_pages_works_with_tls_tokens_and_a_service_user() {
    run("incidents.sh");
}

#[test]
#[ignore = "needs root, iproute2, curl and dpkg-dev"]
fn a_machine_finds_its_configuration_and_its_node() {
    run("identity.sh");
}

#[test]
#[ignore = "needs root, iproute2, curl, dpkg-dev and the binary that tests/released/build makes"]
fn another_machine_gets_nothing_without_credentials_until_the_owner_opens_the_cluster() {
    run_with("strangers.sh", &[("RELEASED", Released.binary())]);
}
