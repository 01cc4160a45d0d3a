//! Where a node listens, in networks with IPv4, IPv6 or both. The cases are in `addresses.sh`.

use std::process::Command;

use quorate_harness::run;

use crate::quorate;

fn in_own_network(case: &str) {
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--kill-child", "--mount-proc", "bash"]);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/protocols/addresses.sh"));
    command.arg(quorate()).arg(case);
    run(command).success();
}

#[test]
#[ignore = "needs root"]
fn a_name_stands_for_all_its_addresses_on_this_machine() {
    in_own_network("names");
}

#[test]
#[ignore = "needs root"]
fn a_configurations_ipv4_wildcard_never_covers_ipv6() {
    in_own_network("wildcards");
}

#[test]
#[ignore = "needs root"]
fn etcds_wildcard_covers_the_families_that_the_machine_has() {
    in_own_network("etcds_wildcard");
}

#[test]
#[ignore = "needs root"]
fn an_upgrade_does_not_open_etcds_wildcard_to_ipv6() {
    in_own_network("upgrade");
}
