//! Replication and conflicts, and its bounds.

use super::rig::{Cluster, Outcome, Solo, at, foreign};
use crate::types::{Index, Term, Ticket};
use crate::{AppendOutcome, Effects, Input, Message, Refusal};

fn append(term: u64, prev: (u64, u64), commit: u64, entries: &[(u64, u64)]) -> Message {
    let entries = entries.iter().map(|(index, term)| foreign(*index, *term)).collect();
    let prev = at(prev.0, prev.1);
    let commit = Index(commit);
    Message::AppendEntries { term: Term(term), prev, commit, entries }
}

fn is_append(message: &Message) -> bool {
    matches!(message, Message::AppendEntries { .. })
}

// This safety violation must never pass silently.
#[test]
fn a_conflict_with_committed_entries_is_reported_and_changes_no_entry() {
    for (prev, entries) in [((2, 2), &[(3, 3)][..]), ((3, 3), &[])] {
        let mut solo = Solo::new(3, &[2, 2], 2, None);
        solo.hear(2, append(2, (3, 2), 3, &[]));
        let effects = solo.hear(3, append(3, prev, 0, entries));
        let note = crate::Note::Diverged { theirs: at(3, 3), commit: Index(3) };
        assert!(effects.notes.contains(&note), "{:?}", effects.notes);
        assert_eq!(solo.node.log().last(), at(3, 2));
    }
}

/// How many appends it takes until `follower` equals the leader, node 1.
fn repair(logs: &[Vec<u64>], follower: u64) -> usize {
    let mut cluster = Cluster::from_logs(logs, 1, |_| {});
    cluster.record = true;
    cluster.elect_node(1);
    cluster.settle();
    let to = |packet: &&super::rig::Packet| packet.to == follower && is_append(&packet.message);
    cluster.sent.iter().filter(to).count()
}

// The number of entries in each term does not matter.
#[test]
fn a_conflict_is_repaired_one_term_a_round_trip() {
    let run = |terms: &[u64]| terms.iter().flat_map(|t| [*t; 40]).collect::<Vec<_>>();
    let logs = [run(&[2, 3, 8, 9]), run(&[2, 3, 8, 9]), run(&[2, 3, 4, 5, 6, 7])];
    let sent = repair(&logs, 3);
    assert!(sent <= 8, "{sent} appends");
    // Each side has to skip a term that the other does not have.
    for (own, other) in [(6, 7), (7, 6)] {
        let log = |term| [vec![2; 10], vec![term; 40]].concat();
        let leader = [log(own), vec![9]].concat();
        let sent = repair(&[leader.clone(), leader, log(other)], 3);
        assert!(sent <= 6, "{sent} appends, {other} against {own}");
    }
    // Very long tails.
    let long = |term| vec![term; 3_000];
    let sent = repair(&[long(9), long(9), long(5)], 3);
    assert!(sent <= 8, "{sent} appends");
}

// A late rejection carries outdated information.
#[test]
fn a_stale_rejection_moves_nothing() {
    let mut solo = Solo::new(3, &[2, 2], 2, None);
    let term = solo.lead();
    let reply = |prev, outcome| Message::AppendEntriesReply { term, prev: Index(prev), outcome };
    solo.hear(2, reply(3, AppendOutcome::Accepted(Index(4))));
    let before = solo.node.status().followers[0].clone();
    let stale = [
        reply(3, AppendOutcome::Rejected(at(1, 1))),
        reply(4, AppendOutcome::Rejected(at(1, 1))),
        // A late acceptance changes nothing either.
        reply(1, AppendOutcome::Accepted(Index(2))),
    ];
    for message in stale {
        solo.hear(2, message.clone());
        assert_eq!(solo.node.status().followers[0], before, "{message:?}");
    }
}

// Each entry is sent once, and an acknowledgement releases the next append.
#[test]
fn appends_are_pipelined_and_not_repeated() {
    let mut cluster = Cluster::with(3, 1, |config| config.batch_entries = 4);
    cluster.elect_node(1);
    cluster.settle();
    cluster.record = true;
    for _ in 0..40 {
        cluster.propose(1);
    }
    cluster.run_until(20, "all there, before any timer", |cluster| {
        cluster.node(3).log().durable() == cluster.node(1).log().last().index
    });
    cluster.settle();
    let mut seen = std::collections::BTreeSet::new();
    for packet in cluster.sent.iter().filter(|packet| packet.to == 3) {
        if let Message::AppendEntries { entries, .. } = &packet.message {
            assert!(entries.len() <= 4);
            assert!(entries.iter().all(|entry| seen.insert(entry.index)), "sent twice");
        }
    }
    assert_eq!(seen.len(), 40);
}

// An isolated leader accepts proposals up to the limit, and refuses the rest.
#[test]
fn uncommitted_bytes_are_bounded() {
    let mut cluster = Cluster::with(3, 1, |config| config.uncommitted_bytes = 1_000);
    cluster.elect_node(1);
    cluster.settle();
    cluster.isolate(1);
    let tickets: Vec<Ticket> = (0..100).map(|_| cluster.propose_sized(1, 68)).collect();
    let refused = Some(Outcome::Refused(Refusal::Overloaded));
    let kept = tickets.iter().filter(|ticket| cluster.outcome(**ticket) != refused).count();
    assert_eq!(kept, 10);
    cluster.heal();
    cluster.run(100);
    // The commit has made room, and a single large command is accepted.
    let large = cluster.propose_sized(1, 5_000);
    cluster.run(100);
    cluster.assert_done(large);
}

// Otherwise small commands would take all the free space and starve a large one.
#[test]
fn a_long_command_is_taken_where_a_short_one_would_be() {
    for bytes in [1, 900, 100_000] {
        let mut solo = Solo::new(3, &[], 1, None);
        solo.node.parts().config.uncommitted_bytes = 1_000;
        solo.lead();
        let mut propose =
            |n, bytes| solo.feed([Input::Propose(vec![(Ticket(n), vec![0; bytes].into())])]);
        assert_eq!(propose(1, 900).refused, []);
        assert_eq!(propose(2, bytes).refused, [], "{bytes}");
    }
}

// The caller relies on the order of a batch, so no command may overtake a refused one.
#[test]
fn after_a_refused_command_none_of_the_same_batch_is_taken() {
    let mut solo = Solo::new(3, &[], 1, None);
    solo.node.parts().config.uncommitted_bytes = 1_000;
    solo.lead();
    let lengths = [100, 1_000, 100, 100];
    let commands = (1..).zip(lengths).map(|(n, bytes)| (Ticket(n), vec![0; bytes].into()));
    let refused = solo.feed([Input::Propose(commands.collect())]).refused;
    assert_eq!(refused, [3, 4].map(|n| (Ticket(n), Refusal::Overloaded)));
}

// Entries of earlier terms and the no-op do not count toward the limit, and committing them frees
// nothing.
#[test]
fn the_tail_of_earlier_terms_neither_fills_nor_frees_the_bound() {
    let mut solo = Solo::new(3, &[2; 50], 2, None);
    solo.node.parts().config.uncommitted_bytes = 1_000;
    let term = solo.lead();
    let propose = |n: u64| Input::Propose(vec![(Ticket(n), vec![0; 68].into())]);
    let refused = |effects: Effects| !effects.refused.is_empty();
    assert!(!refused(solo.feed([propose(1)])), "the tail is not this leader's");
    let outcome = AppendOutcome::Accepted(Index(52));
    solo.hear(2, Message::AppendEntriesReply { term, prev: Index(51), outcome });
    assert_eq!(solo.node.status().commit, Index(52));
    let kept = (0..100).filter(|n| !refused(solo.feed([propose(100 + n)]))).count();
    assert_eq!(kept, 9, "the first one still waits");
}
