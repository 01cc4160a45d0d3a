//! etcd's runbooks, and the usual mistakes in them, on a cluster of Quorate.

use quorate_harness::wait_until;

use super::hosts::Binary::{Etcd, Quorate};
use super::hosts::{Host, WHOLE, add, bootstrap_members, restore, serve, stop, wait_for_members};
use crate::members::bootstrap::end_first_start;

const FORCE: &str = "--force-new-cluster";

fn cluster(size: usize, more: &str) -> Vec<Host> {
    let mut hosts = bootstrap_members(size, more);
    serve(&mut hosts, Quorate);
    hosts[0].create("first");
    assert!(hosts.iter().all(|host| host.entries().len() == 1));
    hosts
}

#[test]
fn a_bootstrap_member_that_starts_late_as_existing_joins_and_votes() {
    let mut hosts = bootstrap_members(3, "");
    for host in &mut hosts[..2] {
        host.start(Quorate);
        wait_until("a waiting member", || host.log().contains("first start: waiting for"));
        host.kill();
        end_first_start(&host.path("data"));
    }
    serve(&mut hosts[..2], Quorate);
    hosts[0].create("first");
    hosts[2].initial += " --initial-cluster-state existing";
    serve(&mut hosts, Quorate);
    hosts[0].kill();
    hosts[2].create("second");
    assert_eq!(hosts[2].entries().len(), 2);
}

#[test]
fn members_restart_without_their_initial_flags() {
    // Their certificates must name the host that the other member knows.
    let mut hosts = bootstrap_members(2, "--peer-auto-tls");
    for host in &mut hosts {
        host.initial = host.initial.replace("127.0.0.1", "localhost");
    }
    serve(&mut hosts, Quorate);
    stop(&mut hosts);
    hosts.iter_mut().for_each(|host| host.initial.clear());
    serve(&mut hosts, Quorate);
    hosts[1].create("first");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn forcing_a_new_cluster_gives_one_store_whichever_members_have_the_flag() {
    let mut hosts = cluster(3, "");
    hosts[0].more = FORCE.to_owned();
    hosts[0].start(Quorate);
    hosts[0].refuses("a majority still runs");
    let mut lost = hosts.split_off(1);
    lost.iter_mut().for_each(Host::kill);
    serve(&mut hosts, Quorate);
    lost[0].more = FORCE.to_owned();
    for host in &mut lost {
        host.start(Quorate);
        host.refuses("has removed all other members");
    }
    hosts[0].kill();
    lost[1].start(Quorate);
    lost[1].refuses("has removed all other members");
    serve(&mut hosts, Quorate);
    lost[0].shell("rm -rf data/member");
    add(&mut hosts, lost.remove(0), Quorate);
    stop(&mut hosts);
    serve(&mut hosts, Quorate);
    hosts[0].create("second");
    wait_for_members(&hosts);
    assert_eq!(hosts[1].entries().len(), 2);

    // After one start without it, the flag acts again.
    hosts[1].more.clear();
    hosts[1].kill();
    serve(&mut hosts, Quorate);
    drop(hosts.remove(0));
    hosts[0].more = FORCE.to_owned();
    hosts[0].start(Quorate);
    assert_eq!(hosts[0].entries().len(), 2);
}

#[test]
#[ignore = "needs etcd"]
fn removing_the_marker_deletes_no_data() {
    let mut hosts = cluster(1, "");
    let host = &mut hosts[0];
    host.kill();
    host.shell("mv data/member member.old");
    host.start(Quorate);
    assert!(host.entries().is_empty());
    host.kill();
    host.shell("mv member.old data/member");
    host.start(Quorate);
    host.refuses("Put that whole directory back");
    host.shell("mv data other; mv other/replaced-1 data; rm data/member");
    host.start(Etcd);
    host.create("of etcd");
    host.create("also of etcd");
    host.stop();
    host.start(Quorate);
    host.refuses("move `member` and `in-place-of-etcd` away");
    host.shell("cp -a data both; mv data/member data/in-place-of-etcd .");
    host.start(Quorate);
    assert_eq!(host.entries().len(), 1);
    host.kill();
    host.shell("rm -r data; mv both data; mv data/identity.toml .");
    host.start(Quorate);
    assert!(host.serves());
    assert_eq!(host.entries().len(), 2);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_member_that_was_forced_out_records_that_or_warns_and_its_data_stays_usable() {
    let mut hosts = cluster(2, "");
    hosts[1].entries();
    hosts.iter_mut().for_each(Host::kill);
    hosts[0].more = FORCE.to_owned();
    serve(&mut hosts[..1], Quorate);
    for (command, words) in [("mkdir", "Do not restart"), ("rmdir", "after all, remove")] {
        hosts[1].shell(&format!("{command} data/outlived.new"));
        hosts[1].start(Quorate);
        hosts[1].refuses(words);
    }
    drop(hosts.remove(0));
    hosts[0].shell("rm data/outlived");
    hosts[0].more = FORCE.to_owned();
    serve(&mut hosts, Quorate);
    assert_eq!(hosts[0].entries().len(), 1);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn former_members_that_serve_beside_a_forced_one_are_reported_and_their_writes_can_be_saved() {
    let mut hosts = cluster(3, "");
    hosts.iter_mut().for_each(Host::kill);
    hosts[0].more = FORCE.to_owned();
    serve(&mut hosts[..1], Quorate);
    hosts[0].kill();
    // On a busy machine the former members would otherwise lose their leader too early.
    hosts[1..].iter_mut().for_each(|host| host.more = "--election-timeout 2000".to_owned());
    serve(&mut hosts[1..], Quorate);
    hosts[1].create("unshared");
    assert_eq!(hosts[2].entries().len(), 2);
    hosts[0].start(Quorate);
    let quorate = crate::etcd::quorate().display();
    for host in &hosts[..2] {
        let doctor = || host.paste(&format!("{quorate} doctor --endpoints {}", host.client));
        wait_until("the report", || doctor().out.starts_with("TWO CLUSTERS"));
    }
    hosts[2].kill();
    hosts[1].refuses("first save them");
    let log = hosts[1].log();
    let advice = log.split_once("save them: quorate ").unwrap().1.split_once("FILE").unwrap().0;
    hosts[1].shell(&format!(
        "{quorate} {advice} saved && {quorate} export --from saved | grep unshared"
    ));
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn a_wiped_first_member_of_a_restored_cluster_stops_whenever_it_meets_another() {
    let mut hosts = cluster(1, "");
    let snapshot = hosts[0].path("saved.db");
    hosts[0].save(&snapshot);
    hosts.push(Host::new("other"));
    restore(&mut hosts, &[&snapshot], WHOLE);
    serve(&mut hosts, Quorate);
    hosts.iter_mut().for_each(Host::kill);
    hosts[0].shell("rm -r data");
    serve(&mut hosts[..1], Quorate);
    // It does not matter how long ago the empty store was bootstrapped.
    hosts[0].kill();
    hosts[0].shell("sed -i 's/^founded = .*/founded = 7/' data/identity.toml");
    serve(&mut hosts[..1], Quorate);
    hosts[1].start(Quorate);
    hosts[0].refuses("bootstrapped it again");
    wait_until("a refusal before it serves", || {
        hosts[0].shell("rm -r data");
        hosts[0].start(Quorate);
        hosts[0].refuses("bootstrapped it again");
        !hosts[0].path("data/log").exists()
    });
}
