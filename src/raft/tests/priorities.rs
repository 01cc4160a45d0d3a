//! Leadership follows priorities and distance, and never causes one outage after another.

use std::assert_matches;
use std::time::Duration;

use super::rig::{Cluster, Outcome};
use crate::types::NodeId;
use crate::{Input, Message, PriorityStep, Refusal, Surroundings, Trouble};

fn allowed() -> Surroundings {
    Surroundings { allows_priorities: true, allows_trouble: true, ..Surroundings::default() }
}

fn stopping() -> Surroundings {
    Surroundings { is_stopping: true, ..allowed() }
}

fn trouble(cluster: &mut Cluster, id: u64, trouble: Trouble) {
    cluster.feed(id, Input::Surroundings(Surroundings { trouble, ..allowed() }));
}

/// A cluster with these priorities, led by node 1.
fn cluster(priorities: &[u16]) -> Cluster {
    let mut cluster = Cluster::with(priorities.len() as u64, 1, |config| {
        config.priority = priorities[usize::try_from(config.id.0).unwrap() - 1];
    });
    for id in cluster.ids() {
        cluster.feed(id, Input::Surroundings(allowed()));
    }
    cluster.elect_node(1);
    cluster
}

fn await_leader(cluster: &mut Cluster, id: u64, ms: u64) {
    cluster.run_until(ms, "the expected leader", |it| it.leader() == Some(id));
}

/// Asserts that the leader accepts every write for this long.
fn stays(cluster: &mut Cluster, leader: u64, ms: u64) {
    for _ in 0..ms / 100 {
        let write = cluster.propose(leader);
        cluster.run(100);
        cluster.assert_done(write);
    }
}

fn transfer(cluster: &mut Cluster, from: u64, to: Option<u64>) {
    let ticket = cluster.ticket();
    // The checks must know the ticket, in case it is refused.
    cluster.checks.asked_to_read(from, ticket);
    cluster.feed(from, Input::TransferLeadership { ticket, to: to.map(NodeId) });
}

#[test]
fn the_highest_priority_takes_over_in_one_step_under_load_and_no_write_is_unknown() {
    let mut cluster = cluster(&[0, 1, 2, 9, 9]);
    let term = cluster.node(1).state().term();
    let mut writes = vec![];
    for _ in 0..1_000 {
        writes.push(cluster.propose(1));
        cluster.run(2);
    }
    let leader = cluster.elect();
    assert!(leader >= 4, "{leader}");
    stays(&mut cluster, leader, 5_000);
    assert_eq!(cluster.node(1).state().term(), term.next());
    for write in writes {
        assert!(!matches!(cluster.outcome(write), None | Some(Outcome::Refused(Refusal::Unknown))));
    }
}

#[test]
fn a_node_that_cannot_lead_well_takes_over_only_once_it_can() {
    let faults: [fn(&mut Cluster); 7] = [
        |it| it.feed(3, Input::ShortOfSpace(true)),
        |it| it.feed(3, Input::Surroundings(stopping())),
        |it| it.feed(3, Input::Surroundings(Surroundings::default())),
        |it| it.cut(3, 2),
        |it| it.cut(2, 3),
        |it| it.disk_delay(3, None),
        |it| it.machine(3).apply_delay = 1_000,
    ];
    for fault in faults {
        let mut cluster = cluster(&[0, 0, 5]);
        cluster.run(500);
        fault(&mut cluster);
        stays(&mut cluster, 1, 4_000);
        cluster.heal();
        cluster.disk_delay(3, Some(1));
        cluster.feed(3, Input::ShortOfSpace(false));
        cluster.feed(3, Input::Surroundings(allowed()));
        await_leader(&mut cluster, 3, 2_500);
    }
}

#[test]
fn a_voter_that_is_down_does_not_block_the_next_priority() {
    let mut cluster = cluster(&[0, 3, 5]);
    cluster.crash(3, 0);
    await_leader(&mut cluster, 2, 2_000);
}

#[test]
fn a_node_that_keeps_crashing_stops_getting_leadership_until_it_stays_up() {
    let mut cluster = cluster(&[0, 0, 5]);
    let mut outages = 0;
    for _ in 0..8 {
        cluster.run(4_000);
        outages += u32::from(cluster.is_leader(3));
        cluster.crash(3, 0);
        cluster.run(1_500);
        cluster.restart(3);
        cluster.feed(3, Input::Surroundings(allowed()));
    }
    assert_eq!(outages, 2);
    await_leader(&mut cluster, 3, 7_000);
}

#[test]
fn transfers_that_fail_become_rare() {
    let mut cluster = cluster(&[0, 0, 5]);
    let mut attempts = 0;
    for _ in 0..30_000 {
        cluster.advance();
        if cluster.node(1).status().transfers_to.is_some() {
            attempts += 1;
            cluster.cut(1, 3);
            cluster.run(520);
            cluster.heal();
        }
    }
    assert_eq!(attempts, 3);
}

#[test]
fn an_operators_choice_lasts_a_minute() {
    let mut cluster = cluster(&[5, 5, 0]);
    transfer(&mut cluster, 1, Some(3));
    await_leader(&mut cluster, 3, 100);
    stays(&mut cluster, 3, 59_000);
    cluster.run_until(2_000, "a preferred leader", |it| matches!(it.leader(), Some(1 | 2)));
}

#[test]
fn planned_stops_do_not_delay_the_return() {
    let mut cluster = cluster(&[5, 0, 0]);
    for _ in 0..6 {
        cluster.feed(1, Input::Surroundings(stopping()));
        transfer(&mut cluster, 1, None);
        cluster.run(100);
        assert!(!cluster.is_leader(1));
        cluster.feed(1, Input::Surroundings(allowed()));
        await_leader(&mut cluster, 1, 2_000);
    }
}

#[test]
fn a_stopping_leader_picks_the_nearest_able_voter_of_the_highest_priority() {
    let successor = |priorities: [u16; 5], fault: fn(&mut Cluster)| {
        let mut cluster = cluster(&priorities);
        fault(&mut cluster);
        stays(&mut cluster, 1, 800);
        let times = [(2, 80), (3, 1), (4, 40), (5, 60)];
        let round_trips = times.map(|(id, ms)| (NodeId(id), Duration::from_millis(ms))).into();
        cluster.feed(1, Input::Surroundings(Surroundings { round_trips, ..stopping() }));
        transfer(&mut cluster, 1, None);
        cluster.run(50);
        cluster.leader().unwrap()
    };
    assert_eq!(successor([0; 5], |_| {}), 3);
    assert_eq!(successor([0; 5], |it| it.isolate(3)), 4);
    assert_eq!(successor([0; 5], |it| it.disk_delay(3, None)), 4);
    assert_eq!(successor([0; 5], |it| it.feed(3, Input::ShortOfSpace(true))), 4);
    assert_eq!(successor([9, 2, 0, 1, 2], |_| {}), 5);
    assert_eq!(successor([9, 2, 0, 1, 2], |it| it.cut(5, 4)), 2);
}

#[test]
fn a_stopping_leader_tries_another_voter_if_the_first_does_not_take_over() {
    let mut cluster = cluster(&[9, 5, 0]);
    cluster.run(500);
    cluster.feed(1, Input::Surroundings(stopping()));
    cluster.feed(2, Input::Surroundings(stopping()));
    transfer(&mut cluster, 1, None);
    cluster.run(520);
    assert_eq!(cluster.leader(), Some(1));
    transfer(&mut cluster, 1, None);
    await_leader(&mut cluster, 3, 50);
}

#[test]
fn a_healthy_cluster_without_priorities_sends_nothing_extra() {
    let mut cluster = cluster(&[0; 3]);
    cluster.record = true;
    stays(&mut cluster, 1, 1_000);
    assert!(!cluster.sent.iter().any(|it| matches!(it.message, Message::Priority { .. })));
}

#[test]
fn a_leader_in_trouble_steps_aside_and_its_priority_does_not_bring_it_back() {
    let mut cluster = cluster(&[9, 0, 0]);
    trouble(&mut cluster, 1, Trouble::Severe);
    trouble(&mut cluster, 2, Trouble::Minor);
    await_leader(&mut cluster, 3, 2_000);
    stays(&mut cluster, 3, 10_000);
    trouble(&mut cluster, 1, Trouble::None);
    await_leader(&mut cluster, 1, 2_000);
}

/// A cluster in which three transfers to the preferred node 3 have failed.
fn after_failed_transfers() -> Cluster {
    let mut cluster = cluster(&[0, 0, 5]);
    for _ in 0..3 {
        cluster.run_until(10_000, "a transfer", |it| it.node(1).status().transfers_to.is_some());
        cluster.cut(1, 3);
        cluster.run(520);
        cluster.heal();
    }
    cluster
}

#[test]
fn a_leader_that_refuses_writes_soon_hands_over_to_a_voter_that_has_often_failed() {
    let mut cluster = after_failed_transfers();
    trouble(&mut cluster, 2, Trouble::Severe);
    trouble(&mut cluster, 1, Trouble::Minor);
    stays(&mut cluster, 1, 4_000);
    trouble(&mut cluster, 1, Trouble::Severe);
    await_leader(&mut cluster, 3, 3_300);
}

#[test]
fn a_leader_that_refuses_writes_prefers_a_voter_that_has_not_failed() {
    let mut cluster = after_failed_transfers();
    stays(&mut cluster, 1, 4_000);
    trouble(&mut cluster, 1, Trouble::Severe);
    await_leader(&mut cluster, 2, 2_000);
}

#[test]
fn a_voter_whose_minor_trouble_comes_and_goes_relieves_a_leader_that_refuses_writes() {
    let mut cluster = cluster(&[0; 3]);
    (1..=2).for_each(|id| trouble(&mut cluster, id, Trouble::Severe));
    for own in [Trouble::Minor, Trouble::None].repeat(4) {
        trouble(&mut cluster, 3, own);
        cluster.run(450);
    }
    assert_eq!(cluster.leader(), Some(3));
}

#[test]
fn a_leader_expects_no_relief_from_voters_that_cannot_reach_each_other() {
    let mut cluster = cluster(&[0; 3]);
    let expects_relief = |it: &Cluster| it.node(1).expects_relief(it.node(1).status().drained_at);
    cluster.cut(2, 3);
    cluster.run(1_000);
    trouble(&mut cluster, 1, Trouble::Severe);
    stays(&mut cluster, 1, 4_000);
    assert!(!expects_relief(&cluster));
    cluster.heal();
    cluster.run_until(1_000, "node 1 to step aside", |it| matches!(it.leader(), Some(2 | 3)));
}

#[test]
fn leadership_stays_if_all_are_in_the_same_trouble() {
    for shared in [Trouble::Minor, Trouble::Severe] {
        let mut cluster = cluster(&[0; 3]);
        (1..=3).for_each(|id| trouble(&mut cluster, id, shared));
        stays(&mut cluster, 1, 10_000);
    }
}

#[test]
fn only_severe_trouble_overrides_an_operators_choice() {
    let mut cluster = cluster(&[0; 3]);
    trouble(&mut cluster, 3, Trouble::Minor);
    transfer(&mut cluster, 1, Some(3));
    await_leader(&mut cluster, 3, 100);
    stays(&mut cluster, 3, 10_000);
    trouble(&mut cluster, 3, Trouble::Severe);
    cluster.run_until(2_000, "another leader", |it| matches!(it.leader(), Some(1 | 2)));
}

#[test]
fn a_node_that_may_not_step_aside_sends_no_message_about_trouble() {
    let mut cluster = cluster(&[0; 3]);
    cluster.record = true;
    for id in [1, 2] {
        let ill = Surroundings { allows_trouble: false, trouble: Trouble::Severe, ..allowed() };
        cluster.feed(id, Input::Surroundings(ill));
    }
    stays(&mut cluster, 1, 3_000);
    for sent in &cluster.sent {
        let Message::Priority { step, .. } = &sent.message else { continue };
        assert_matches!(step, PriorityStep::Bid(it) if !it.is_fit && it.trouble == Trouble::None);
    }
}

#[test]
fn a_handover_ends_at_once_when_its_target_hangs_up() {
    let mut cluster = cluster(&[0, 1, 0]);
    let target = |cluster: &Cluster| cluster.node(1).status().transfers_to;
    cluster.run_until(10_000, "a handover", |it| target(it).is_some());
    cluster.isolate(2);
    cluster.feed(1, Input::Silenced { peer: NodeId(2) });
    assert_eq!(target(&cluster), None);
}
