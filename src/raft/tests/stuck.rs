//! A leader that does not apply gives way to a voter that does, and to no other.

use super::rig::{Cluster, Outcome};
use crate::types::NodeId;
use crate::{Config, Input, Message, Refusal, Surroundings};

const FOR_EVER: u64 = 1 << 40;

/// A cluster that node 1 leads, and whose state machines take one small entry at a time.
fn cluster(size: u64, tune: impl Fn(&mut Config)) -> Cluster {
    let mut cluster = Cluster::with(size, 1, |config| {
        config.apply_bytes = 1;
        tune(config);
    });
    let allowed = Surroundings { allows_priorities: true, ..Surroundings::default() };
    for id in cluster.ids() {
        cluster.feed(id, Input::Surroundings(allowed.clone()));
    }
    cluster.elect_node(1);
    cluster.run(500);
    cluster
}

fn freeze(cluster: &mut Cluster, id: u64) {
    cluster.machine(id).apply_delay = FOR_EVER;
}

fn thaw(cluster: &mut Cluster, id: u64) {
    let machine = cluster.machine(id);
    machine.apply_delay = 0;
    machine.applies.iter_mut().for_each(|(due, _)| *due = 0);
}

fn hangs(cluster: &Cluster, id: u64) -> bool {
    cluster.node(id).status().state_hangs()
}

fn await_leader(cluster: &mut Cluster, id: u64, ms: u64) {
    cluster.run_until(ms, "the expected leader", |it| it.leader() == Some(id));
}

fn stays(cluster: &mut Cluster, id: u64, ms: u64) {
    let term = cluster.node(id).state().term();
    cluster.run(ms);
    assert_eq!((cluster.leader(), cluster.node(id).state().term()), (Some(id), term));
}

fn transfer(cluster: &mut Cluster, from: u64, to: Option<u64>) {
    let ticket = cluster.ticket();
    // The checks must know the ticket, in case it is refused.
    cluster.checks.asked_to_read(from, ticket);
    cluster.feed(from, Input::TransferLeadership { ticket, to: to.map(NodeId) });
}

#[test]
fn a_stuck_leader_gives_way_to_the_only_voter_that_applies() {
    for size in [2, 3, 5] {
        let mut cluster = cluster(size, |_| {});
        (1..=size).filter(|id| *id != 2).for_each(|id| freeze(&mut cluster, id));
        cluster.propose(1);
        let waiting = cluster.propose(1);
        stays(&mut cluster, 1, 2_900);
        await_leader(&mut cluster, 2, 500);
        assert_eq!(cluster.outcome(waiting), Some(Outcome::Refused(Refusal::Unknown)));
        assert!(hangs(&cluster, 1));
        let write = cluster.propose(2);
        stays(&mut cluster, 2, 100);
        cluster.assert_done(write);
    }
}

#[test]
fn a_silent_leader_gives_way_without_any_write() {
    let mut cluster = cluster(2, |_| {});
    freeze(&mut cluster, 1);
    cluster.feed(1, Input::StateSilent(true));
    await_leader(&mut cluster, 2, 3_500);
}

#[test]
fn a_stuck_node_leads_again_only_when_it_applies() {
    let mut cluster = cluster(2, |config| config.priority = u16::from(config.id == NodeId(1)));
    freeze(&mut cluster, 1);
    cluster.propose(1);
    await_leader(&mut cluster, 2, 3_500);
    stays(&mut cluster, 2, 5_000);
    transfer(&mut cluster, 2, Some(1));
    stays(&mut cluster, 2, 2_000);
    for _ in 0..5 {
        cluster.feed(2, Input::StepDown);
        await_leader(&mut cluster, 2, 1_100);
        cluster.run(100);
    }
    thaw(&mut cluster, 1);
    await_leader(&mut cluster, 1, 3_000);
}

#[test]
fn a_stuck_follower_is_passed_over_as_a_successor() {
    for (stuck, well) in [(2, 3), (3, 2)] {
        let mut cluster = cluster(3, |_| {});
        freeze(&mut cluster, stuck);
        cluster.propose(1);
        cluster.run(3_500);
        assert!(hangs(&cluster, stuck));
        transfer(&mut cluster, 1, None);
        await_leader(&mut cluster, well, 100);
    }
}

#[test]
fn a_stuck_node_with_the_newest_log_passes_it_on() {
    let mut cluster = cluster(3, |_| {});
    freeze(&mut cluster, 2);
    cluster.isolate(3);
    cluster.propose(1);
    cluster.run(10_000);
    assert!(hangs(&cluster, 2));
    cluster.crash(1, 0);
    cluster.heal();
    await_leader(&mut cluster, 3, 5_000);
}

#[test]
fn an_entry_that_takes_long_everywhere_deposes_nobody() {
    for delays in [[4_000, 2_000, 2_000], [2_000, 4_000, 2_000], [25_000, 20_000, 22_000]] {
        let mut cluster = cluster(3, |_| {});
        (1..).zip(delays).for_each(|(id, ms)| cluster.machine(id).apply_delay = ms);
        // Node 3 has caught up with all that it knows of, until it stores the entry.
        cluster.disk_delay(3, Some(900));
        cluster.propose(1);
        for _ in 0..delays[0] / 50 {
            stays(&mut cluster, 1, 100);
            assert!(!hangs(&cluster, 2) && !hangs(&cluster, 3), "{delays:?}");
        }
    }
}

#[test]
fn a_pause_of_the_process_does_not_count() {
    let mut cluster = cluster(3, |_| {});
    freeze(&mut cluster, 3);
    cluster.propose(1);
    cluster.run(200);
    cluster.pause(3, 5_000);
    cluster.run(7_000);
    assert!(!hangs(&cluster, 3));
}

#[test]
fn beside_old_members_a_stuck_leader_asks_for_no_bids_and_obeys_an_operator() {
    let mut cluster = cluster(3, |_| {});
    cluster.feed(1, Input::Surroundings(Surroundings::default()));
    cluster.record = true;
    freeze(&mut cluster, 1);
    cluster.propose(1);
    cluster.propose(1);
    stays(&mut cluster, 1, 5_000);
    assert!(!cluster.sent.iter().any(|it| matches!(it.message, Message::Priority { .. })));
    transfer(&mut cluster, 1, Some(3));
    await_leader(&mut cluster, 3, 100);
}

#[test]
fn a_stuck_single_node_keeps_leading_and_limits_what_waits() {
    let mut cluster = cluster(1, |config| config.unapplied_bytes = 1_000);
    freeze(&mut cluster, 1);
    let [_, _, accepted, refused] = [(); 4].map(|()| {
        let write = cluster.propose_sized(1, 500);
        stays(&mut cluster, 1, 3_000);
        write
    });
    assert_eq!(cluster.outcome(refused), Some(Outcome::Refused(Refusal::Overloaded)));
    thaw(&mut cluster, 1);
    cluster.run(100);
    let later = cluster.propose(1);
    cluster.run(100);
    cluster.assert_done(accepted);
    cluster.assert_done(later);
}
