//! Which node stops, which only warns, and how soon.

use std::assert_matches;

use quorate_protocol::types::{Change, Member, Membership};
use quorate_raft::{Boot, Config, Node};

use super::Stage::{Contested, Found, Healed, Healing, Repeated, Trusted};
use super::*;
use crate::capacity::Capacity;
use crate::health::{AlarmInputs, Findings};

/// Nodes whose ids begin at 1.
struct Group {
    nodes: Vec<CorruptionCheck>,
    status: Status,
    now: Moment,
}

impl Group {
    /// Each node has the given hash at index 10.
    fn of(hashes: &[u64]) -> Self {
        let members = (1..=hashes.len() as u64).map(|id| Member::voter(NodeId(id), "p:1", "c:1"));
        let boot = Boot::first(Membership::of(members.collect()));
        let status = Node::new(Config::new(NodeId(1), 1), boot, Moment(0)).status();
        let status = Status { membership_committed: true, ..status };
        let nodes = hashes.iter().map(|_| CorruptionCheck::default()).collect();
        let group = Self { nodes, status, now: Moment(0) };
        group.reach(10, hashes);
        group
    }

    fn node(&self, id: usize) -> &CorruptionCheck {
        &self.nodes[id - 1]
    }

    fn reach(&self, index: u64, hashes: &[u64]) {
        self.nodes.iter().zip(hashes).for_each(|(node, hash)| node.record(Index(index), *hash));
    }

    fn deliver(&self, from: usize, to: usize, report: &[u8]) -> bool {
        let status = Status { id: NodeId(to as u64), ..self.status.clone() };
        self.node(to).hear(self.now, &status, NodeId(from as u64), report)
    }

    fn send(&self, from: usize, to: usize) -> bool {
        self.deliver(from, to, &self.node(from).report(&mut Index(0)))
    }

    fn exchange(&self) -> Vec<Stage> {
        for from in 1..=self.nodes.len() {
            (1..=self.nodes.len()).filter(|to| *to != from).for_each(|to| _ = self.send(from, to));
        }
        self.nodes.iter().map(CorruptionCheck::stage).collect()
    }

    /// Checks the only alarm of node 1.
    #[track_caller]
    fn assert_alarm(&self, name: &str, words: &str) {
        let inputs = AlarmInputs {
            now: self.now,
            unix_ms: 0,
            raft: &self.status,
            findings: &Findings::default(),
            comparison: self.node(1),
            lacks_bytes: false,
            inode_shortage: None,
            is_full: false,
            certificate_ends: false,
            stuck: None,
            duplicate: None,
        };
        let causes = inputs.causes();
        assert!(causes.keys().eq([name]) && causes[name].contains(words), "{causes:?}");
    }
}

#[test]
fn only_a_node_that_differs_from_an_agreeing_majority_stops() {
    for (hashes, stages) in [
        (&[1, 1, 1][..], &[Trusted; 3][..]),
        (&[2, 1, 1], &[Found, Trusted, Trusted]),
        (&[1, 2], &[Trusted; 2]),
        (&[1, 2, 3], &[Trusted; 3]),
        (&[1, 1, 2, 2], &[Trusted; 4]),
        (&[1, 1, 2, 3, 4], &[Trusted; 5]),
        (&[2, 2, 1, 1, 1], &[Found, Found, Trusted, Trusted, Trusted]),
    ] {
        assert_eq!(Group::of(hashes).exchange(), stages, "{hashes:?}");
    }
}

#[test]
fn a_node_heals_once_and_then_needs_an_operator() {
    let mut group = Group::of(&[2, 1, 1]);
    group.send(2, 1);
    assert_eq!(group.node(1).differences(Duration::from_micros(1)), []);
    group.now = Moment(5_000_000);
    let node = group.node(1);
    assert!(!group.send(2, 1));
    group.assert_alarm("states_differ", "than n2 since index 10");
    assert!(group.send(3, 1));
    group.assert_alarm("state_wrong", "at index 10 it differed");
    node.acknowledge(Found);
    node.note_set_aside();
    assert_eq!(node.stage().trust(), Trust::AfterSnapshot);
    node.note_snapshot(Index(11), 5);
    assert_eq!(group.exchange(), [Healed, Trusted, Trusted]);
    group.assert_alarm("state_replaced", FILE);
    assert_eq!(group.node(2).differences(Duration::ZERO), []);

    group.reach(12, &[4, 3, 3]);
    group.exchange();
    node.note_set_aside();
    node.note_snapshot(Index(12), 3);
    group.assert_alarm("state_wrong", "second time (at index 12");
    node.acknowledge(Repeated);
    node.note_set_aside();
    node.note_snapshot(Index(12), 3);
    node.acknowledge(Healed);
    assert_eq!(group.exchange(), [Trusted; 3]);
}

#[test]
fn every_stage_survives_a_restart() {
    for stage in Stage::ALL {
        let quarantine_state = QuarantineState { stage, cause: "why".to_owned() };
        let node = CorruptionCheck::default();
        node.resume(quarantine_state.clone());
        assert_eq!(node.quarantine_state(), quarantine_state);
        assert_eq!(stage.is_quarantine(), [Found, Healing, Repeated].contains(&stage));
    }
}

#[test]
fn mixed_versions_and_a_change_of_members_only_warn() {
    let doubts: [fn(&mut Group); 3] = [
        |group| {
            group.nodes[4].version += 1;
            group.send(5, 1);
        },
        |group| group.status.membership_committed = false,
        |group| {
            let members = &mut group.status.membership;
            *members = members.changed(&[Change::Remove(NodeId(5))], Index(2)).unwrap();
        },
    ];
    for doubt in doubts {
        let mut group = Group::of(&[2, 1, 1, 1, 1]);
        group.send(2, 1);
        group.now = Moment(5_000_000);
        doubt(&mut group);
        assert!((2..=4).all(|from| !group.send(from, 1)));
        group.assert_alarm("states_differ", "since index 10");
    }
}

#[test]
fn a_peer_is_no_witness_if_it_is_absent_or_in_quarantine() {
    let mut group = Group::of(&[2, 1, 1]);
    group.send(2, 1);
    group.now = Moment(10_000_000);
    assert!(!group.send(3, 1));
    group.node(2).resume(QuarantineState { stage: Repeated, cause: String::new() });
    assert!(!group.send(2, 1));
}

#[test]
fn a_wrong_leader_and_its_copy_outvote_nobody_even_after_restarts() {
    for (copied, stage) in [(1, Found), (2, Trusted)] {
        let mut group = Group::of(&[1, copied, copied]);
        group.node(3).note_snapshot(Index(10), copied);
        assert_eq!(group.exchange(), [Trusted; 3]);
        for node in &mut group.nodes {
            let stored = std::mem::take(node).copies();
            node.resume_copies(&stored);
        }
        group.reach(11, &[4, 3, 3]);
        assert_eq!(group.exchange()[0], stage);
    }
}

#[test]
fn a_difference_counts_after_an_overwrite_but_the_warning_ends() {
    let group = Group::of(&[2, 1, 1]);
    group.send(2, 1);
    group.reach(11, &[3, 3, 3]);
    group.send(2, 1);
    assert_eq!(group.node(1).differences(Duration::ZERO), []);
    assert!(group.send(3, 1));
}

#[test]
fn damaged_memory_stops_a_node_without_a_majority_until_its_state_is_replaced() {
    let group = Group::of(&[1]);
    let node = group.node(1);
    for _ in 0..2 {
        node.note_damage("a bit");
        assert_eq!((node.trust(), node.wants_rebuild()), (Trust::Withdrawn, true));
        node.note_failed_rebuild();
        node.note_damage("another bit");
        assert_eq!((node.trust(), node.wants_rebuild()), (Trust::AfterSnapshot, true));
        node.note_replaced(Index(10), 1);
        assert_eq!((node.trust(), node.wants_rebuild()), (Trust::Full, false));
        group.assert_alarm("state_replaced", "another bit");
    }
}

#[test]
fn damaged_memory_is_not_stored_and_its_alarm_says_whether_to_act() {
    let group = Group::of(&[1, 2, 2]);
    group.node(1).note_damage("a bit");
    assert_eq!(group.exchange(), [Trusted; 3]);
    assert!(group.node(2).is_quarantined(group.now, NodeId(1)));
    group.assert_alarm("damage_found", "needs no action");
    group.node(1).note_failed_rebuild();
    group.assert_alarm("damage_found", "quorate recover --from");
}

#[test]
fn an_outvoted_node_does_not_trust_its_own_files() {
    let group = Group::of(&[1, 2, 2]);
    assert_eq!(group.exchange(), [Found, Trusted, Trusted]);
    group.node(1).note_damage("a bit");
    assert!(!group.node(1).wants_rebuild());
}

#[test]
fn if_all_voters_stop_at_once_they_serve_again() {
    let stop = |node: &CorruptionCheck| {
        node.resume(QuarantineState { stage: Healing, cause: String::new() });
    };
    let group = Group::of(&[1, 1, 1]);
    group.nodes[..2].iter().for_each(stop);
    assert_eq!(group.exchange(), [Healing, Healing, Trusted]);
    stop(group.node(3));
    assert!(group.send(3, 1));
    assert_eq!(group.node(1).stage(), Contested);
    group.assert_alarm("states_differ", "all voters");
}

/// Nodes apply in batches of different sizes, report at different times, and node 1 lags.
#[test]
fn a_wrong_node_is_found_within_six_seconds_at_any_rate() {
    for per_tick in [1, 3, 70, 1_111, 20_000] {
        let group = Group::of(&[1, 1, 1]);
        let mut sent = [Index(0); 3];
        let found = (10..200).find(|tick| {
            for (id, every, lag) in [(1, 1, 7), (2, 2, 0), (3, 3, 1)] {
                let last = (tick - lag) * per_tick + 100 + id as u64;
                let stride = stride(usize::try_from(every * per_tick).unwrap());
                let round = (last.saturating_sub(every * per_tick) / stride + 1..=last / stride)
                    .map(|it| it * stride);
                for index in round.chain([last]).filter(|_| tick % every == 0) {
                    group.node(id).record(Index(index), index + u64::from(id == 1 && *tick >= 100));
                }
                if id > 1 && tick % 20 == every * 6 {
                    group.deliver(id, 1, &group.node(id).report(&mut sent[id - 1]));
                }
            }
            group.node(1).stage() == Found
        });
        assert_matches!(found, Some(100..160), "{per_tick} in 100 ms: {found:?}");
    }
}

#[test]
fn a_report_fits_in_a_ping_and_a_changed_one_is_ignored() {
    let group = Group::of(&[1, 1, 1]);
    (11..=1_000).for_each(|index| group.reach(index, &[index; 3]));
    let report = group.node(2).report(&mut Index(900));
    assert_eq!(Capacity::UNLIMITED.encode().len(), Capacity::BYTES);
    assert!(8 + Capacity::BYTES + report.len() + 8 <= 125);
    let hashes: Vec<_> = Report::decode(&report).unwrap().hashes().collect();
    let expected = [1_000, 992, 976, 960, 944, 928, 912, 896, 880];
    assert_eq!(hashes, expected.map(|index: u32| (Index(index.into()), index)));
    for place in 0..report.len() {
        let mut changed = report.clone();
        changed[place] ^= 1;
        assert_eq!(Report::decode(&changed), None);
        assert_eq!(Report::decode(&report[..place]), None);
    }
}
