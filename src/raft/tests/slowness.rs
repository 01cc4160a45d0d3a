//! A delay that all nodes share does not stop the cluster, but a leader that fails alone is
//! replaced.

use std::time::Duration;

use super::rig::Cluster;
use crate::types::NodeId;
use crate::{Inability, Input};

const DELAYS_MS: [u64; 3] = [300, 1_000, 3_000];

fn slow_down(cluster: &mut Cluster, ids: &[u64], ms: u64) {
    ids.iter().for_each(|id| cluster.disk_delay(*id, Some(ms)));
}

fn inability(cluster: &Cluster, id: u64) -> Option<Inability> {
    cluster.node(id).status().inability
}

fn writes(cluster: &mut Cluster, ms: u64) {
    let leader = cluster.leader().unwrap_or_else(|| panic!("no leader: {}", cluster.picture()));
    let ticket = cluster.propose(leader);
    cluster.run_until(ms, "an answer", |cluster| cluster.outcome(ticket).is_some());
    cluster.assert_done(ticket);
}

#[test]
fn a_leader_stays_when_all_disks_become_slow() {
    for ms in DELAYS_MS {
        let mut cluster = Cluster::new(3);
        cluster.elect_node(1);
        cluster.run(200);
        let term = cluster.node(1).state().term();
        slow_down(&mut cluster, &[1, 2, 3], ms);
        for _ in 0..100 {
            cluster.propose(1);
            cluster.run(110);
            assert_eq!([1, 2, 3].map(|id| inability(&cluster, id)), [None; 3], "{ms} ms");
        }
        writes(&mut cluster, ms * 3);
        let status = cluster.node(1).status();
        assert_eq!((status.term, status.leader), (term, Some(NodeId(1))), "{ms} ms");
        assert!(status.write_delay >= Duration::from_millis(ms));
        assert!(status.followers.iter().all(|it| it.keeps_up), "{ms} ms");
    }
}

#[test]
fn a_follower_learns_the_delay_from_the_first_entry_of_a_batch() {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.run(200);
    slow_down(&mut cluster, &[1, 2, 3], 3_000);
    cluster.hold(1, 3);
    cluster.propose(1);
    cluster.run(5);
    // The second entry waits for the first one's sync, except at the node that gets both at once.
    [1, 2].into_iter().for_each(|id| cluster.machine(id).disk.delay = Some(6_000));
    cluster.propose(1);
    cluster.drains_late = true;
    cluster.release();
    cluster.run(3_500);
    assert!(cluster.node(3).status().write_delay >= Duration::from_secs(3));
}

#[test]
fn a_leader_is_elected_although_votes_take_longer_than_the_timeout() {
    for (size, slow) in [(3, &[1, 2, 3][..]), (3, &[2, 3]), (5, &[1, 2, 3, 4, 5])] {
        for (seed, ms) in (0..12).zip(DELAYS_MS.into_iter().cycle()) {
            let mut cluster = Cluster::with(size, seed, |_| {});
            slow_down(&mut cluster, slow, ms);
            // The first vote may be split, and the next timeout is then up to 8.5 s.
            cluster.run_until(10_000 + ms * 4, "a leader", |cluster| cluster.leader().is_some());
            writes(&mut cluster, ms * 4);
        }
    }
}

#[test]
fn the_first_winner_stays_leader_when_all_disks_are_slow() {
    for (seed, size) in (0..60).zip([3, 5].into_iter().cycle()) {
        let mut cluster = Cluster::with(size, seed, |_| {});
        slow_down(&mut cluster, &Vec::from_iter(1..=size), 1_000);
        let winner = |cluster: &Cluster| (1..=size).find(|id| cluster.is_leader(*id));
        cluster.run_until(14_000, "a winner", |cluster| winner(cluster).is_some());
        let first = winner(&cluster);
        cluster.run(2_500);
        assert_eq!(cluster.leader(), first, "seed {seed}");
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_candidate_that_has_lost_does_not_delay_the_next_election() {
    // The time depends on the turn of the node with the fast disk.
    for slow in [[2, 3], [1, 3], [1, 2]] {
        for seed in 0..150 {
            let mut cluster = Cluster::with(3, seed, |_| {});
            slow_down(&mut cluster, &slow, 3_000);
            cluster.run_until(22_000, "a leader", |cluster| cluster.leader().is_some());
        }
    }
}

#[test]
fn one_slow_disk_on_slow_links_does_not_split_every_vote() {
    for (seed, slow) in (0..20).zip([1, 2].into_iter().cycle()) {
        let mut cluster = Cluster::with(3, seed, |_| {});
        cluster.crash(3, 0);
        cluster.latency = 1_000;
        slow_down(&mut cluster, &[slow], 3_000);
        let has_winner = |cluster: &Cluster| cluster.is_leader(1) || cluster.is_leader(2);
        // An election takes up to 16 s, and the order of two turns changes within three terms.
        cluster.run_until(64_000, "a winner", has_winner);
    }
}

#[test]
fn links_that_are_slower_than_a_turn_do_not_split_every_vote() {
    for seed in 0..20 {
        let mut cluster = Cluster::with(5, seed, |_| {});
        cluster.crash(3, 0);
        cluster.crash(5, 0);
        cluster.latency = 2_000;
        let has_winner = |cluster: &Cluster| [1, 2, 4].iter().any(|id| cluster.is_leader(*id));
        // An election takes about 15 s, and random waits often split the vote too.
        cluster.run_until(300_000, "a winner", has_winner);
    }
}

#[test]
fn leadership_is_handed_over_on_slow_disks() {
    for ms in DELAYS_MS {
        let mut cluster = Cluster::new(3);
        cluster.elect_node(1);
        slow_down(&mut cluster, &[1, 2, 3], ms);
        writes(&mut cluster, ms * 4);
        writes(&mut cluster, ms * 4);
        let ticket = cluster.ticket();
        cluster.feed(1, Input::TransferLeadership { ticket, to: Some(NodeId(2)) });
        cluster.run_until(ms * 4, "the new leader", |cluster| cluster.leader() == Some(2));
        writes(&mut cluster, ms * 4);
    }
}

#[test]
fn a_leader_whose_disk_hangs_gives_way_to_slow_disks_too() {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.run(200);
    slow_down(&mut cluster, &[2, 3], 1_000);
    cluster.disk_delay(1, None);
    cluster.propose(1);
    cluster.run(3_900);
    assert!(cluster.is_leader(1));
    cluster.run(300);
    assert!(!cluster.is_leader(1));
    cluster.run_until(10_000, "another leader", |cluster| cluster.leader().is_some());
    cluster.run(1_500);
    assert_eq!(inability(&cluster, 1), Some(Inability::DiskHangs));
}

#[test]
fn a_leader_whose_disk_hangs_stays_if_the_others_cannot_do_without_it() {
    for size in [1, 2, 3] {
        let mut cluster = Cluster::new(size);
        cluster.elect_node(1);
        if size == 3 {
            cluster.crash(3, 0);
        }
        cluster.run(1_000);
        cluster.disk_delay(1, None);
        let ticket = cluster.propose(1);
        cluster.run(5_000);
        assert_eq!(inability(&cluster, 1), None);
        cluster.disk_delay(1, Some(1));
        cluster.run(100);
        cluster.assert_done(ticket);
    }
}

#[test]
fn a_follower_whose_disk_hangs_cannot_serve_until_it_answers_again() {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.run(200);
    cluster.disk_delay(3, None);
    cluster.propose(1);
    cluster.run(990);
    assert_eq!(inability(&cluster, 3), None);
    cluster.run(2_000);
    assert_eq!(inability(&cluster, 3), Some(Inability::DiskHangs));
    cluster.disk_delay(3, Some(1));
    cluster.run(50);
    assert_eq!(inability(&cluster, 3), None);
}

#[test]
fn the_time_that_a_process_was_paused_does_not_count_as_a_hanging_disk() {
    for id in [1, 2] {
        let mut cluster = Cluster::with(3, 1, |it| it.election_timeout = Duration::from_secs(9));
        cluster.elect_node(1);
        cluster.run(200);
        slow_down(&mut cluster, &[id], 100);
        cluster.propose(1);
        cluster.run(50);
        cluster.pause(id, 60_000);
        for pause_ms in [3_000, 30_000] {
            cluster.run(pause_ms);
            let hangs = |it: &Cluster| it.node(id).status().disk_hangs(it.moment());
            assert!(!hangs(&cluster), "other threads read the status from before the pause");
            // The tick may arrive before the disk's answer.
            cluster.feed(id, Input::Tick);
            assert!(!hangs(&cluster), "node {id} after {pause_ms} ms");
        }
    }
}

#[test]
fn a_node_that_is_cut_off_cannot_serve_after_three_seconds() {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.run(200);
    cluster.isolate(3);
    cluster.run(2_850);
    assert_eq!(inability(&cluster, 3), None);
    cluster.run(700);
    assert_eq!([1, 3].map(|id| inability(&cluster, id)), [None, Some(Inability::CutOff)]);
    cluster.heal();
    cluster.run(200);
    assert_eq!(inability(&cluster, 3), None);
}
