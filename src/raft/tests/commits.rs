//! Commit and apply, reads, and how requests end.

use super::rig::{Cluster, Outcome, Solo, received};
use crate::types::{Index, NodeId, Term, Ticket};
use crate::{AppendOutcome, Input, Message, Refusal, RoleKind, StepDownReason};

fn accepted(term: Term, index: u64) -> Message {
    let outcome = AppendOutcome::Accepted(Index(index));
    Message::AppendEntriesReply { term, prev: Index(index - 1), outcome }
}

fn answered(term: Term, round: u64, last: u64) -> Message {
    Message::HeartbeatReply { term, round, last: Index(last) }
}

/// The newest round of heartbeats among these.
fn round(messages: &[(NodeId, Message)]) -> Option<u64> {
    let beat = |(_, message): &(NodeId, Message)| match message {
        Message::Heartbeat { round, .. } => Some(*round),
        _ => None,
    };
    messages.iter().filter_map(beat).max()
}

// Figure 8 of the paper, scripted: what is on a majority in (c) may be overwritten in (d).
#[test]
fn figure_8_commits_nothing_that_can_be_overwritten() {
    // (b): S1 has an entry of term 2, S5 one of term 3 at the same index.
    let logs = [vec![2], vec![], vec![], vec![], vec![3]];
    let mut cluster = Cluster::from_logs(&logs, 1, |config| config.batch_entries = 1);
    // (c): S1 leads again and copies the old entry to S2 and S3. Its no-op reaches no node.
    cluster.isolate(4);
    cluster.isolate(5);
    cluster.campaign(1);
    let copied = |cluster: &Cluster, id| cluster.machines[&id].disk.log.len() == 2;
    cluster.run_until(500, "(c)", |cluster| copied(cluster, 2) && copied(cluster, 3));
    cluster.cut(1, 2);
    cluster.cut(1, 3);
    cluster.run(10);
    let matches = cluster.node(1).status().followers.iter().map(|f| f.match_index.0).max();
    assert_eq!(matches, Some(2), "S1 knows that a majority holds the entry");
    assert!(cluster.checks.committed.is_empty(), "{:?}", cluster.checks.committed);
    // (d): S5 wins with S3 and S4 and overwrites it; nothing that was promised is gone.
    cluster.crash(1, 0);
    cluster.crash(2, 0);
    cluster.heal();
    cluster.run(1_000);
    cluster.elect_node(5);
    cluster.restart(1);
    cluster.restart(2);
    cluster.settle();
    assert_eq!(cluster.terms(1)[0], 3, "the entry of term 2 was overwritten");
}

#[test]
fn reads_that_come_while_a_round_is_on_its_way_share_the_next_one_or_do_not_wait_long() {
    let mut solo = Solo::new(3, &[], 1, None);
    let term = solo.lead();
    solo.hear(2, accepted(term, 2));
    let asks = |solo: &mut Solo, ticket| {
        let effects = solo.feed([Input::Read(vec![Ticket(ticket)])]);
        round(&effects.messages).expect("a read starts a round at once")
    };
    // The leader does not know the round-trip time yet.
    let _ = asks(&mut solo, 8);
    let known = asks(&mut solo, 9);
    solo.hear(2, answered(term, known, 2));
    let first = asks(&mut solo, 1);
    assert_eq!(round(&solo.feed([Input::Read(vec![Ticket(2)])]).messages), None);
    assert_eq!(round(&solo.feed([Input::Read(vec![Ticket(3)])]).messages), None);
    let effects = solo.hear(2, answered(term, first, 2));
    assert_eq!(effects.reads, [(Ticket(1), Index(2))]);
    let second = round(&effects.messages).expect("the others' round begins with the answer");
    // No follower answers the round in time.
    assert_eq!(round(&solo.feed([Input::Read(vec![Ticket(4)])]).messages), None);
    let third = round(&solo.wait(10).messages).expect("a round that takes long is not waited for");
    let reads = solo.hear(3, answered(term, second, 1)).reads;
    assert_eq!(reads, [(Ticket(2), Index(2)), (Ticket(3), Index(2))]);
    assert_eq!(solo.hear(3, answered(term, third, 1)).reads, [(Ticket(4), Index(2))]);
}

// Every pending request is refused exactly once, and never served.
#[test]
fn a_deposed_leader_fails_its_reads_and_writes() {
    let mut cluster = Cluster::new(3);
    cluster.elect_node(1);
    cluster.isolate(1);
    let read = cluster.read(1);
    let write = cluster.propose(1);
    cluster.run_until(5_000, "another leader", |cluster| {
        cluster.leader().is_some_and(|leader| leader != 1)
    });
    let late_read = cluster.read(1);
    let late_write = cluster.propose(1);
    cluster.heal();
    cluster.settle();
    let ends = [
        (read, Refusal::NoLeader),
        (write, Refusal::Unknown),
        (late_read, Refusal::NoLeader),
        (late_write, Refusal::NoLeader),
    ];
    for (ticket, refusal) in ends {
        assert_eq!(cluster.outcome(ticket), Some(Outcome::Refused(refusal)));
    }
}

// Covers both a higher term and a request to stop.
#[test]
fn stepping_down_answers_every_pending_request() {
    for asked in [true, false] {
        let mut solo = Solo::new(3, &[], 1, None);
        let term = solo.lead();
        solo.feed([
            Input::Propose(vec![(Ticket(1), "x".into()), (Ticket(2), "y".into())]),
            Input::Read(vec![Ticket(3)]),
        ]);
        let last = if asked {
            Input::StepDown
        } else {
            received(2, Message::HeartbeatReply { term: term.next(), round: 1, last: Index(1) })
        };
        let effects = solo.feed([last, Input::Read(vec![Ticket(4)])]);
        let unknown = [(Ticket(1), Refusal::Unknown), (Ticket(2), Refusal::Unknown)];
        let not_done = [(Ticket(3), Refusal::NoLeader), (Ticket(4), Refusal::NoLeader)];
        assert_eq!(effects.refused, [unknown, not_done].concat());
        assert_eq!(solo.node.status().role, RoleKind::Follower);
        let why = if asked { StepDownReason::Asked } else { StepDownReason::HigherTerm };
        let noted = effects.notes.iter().any(
            |note| matches!(note, crate::Note::SteppedDown { why: w, unknown: 2, .. } if *w == why),
        );
        assert!(noted, "{:?}", effects.notes);
    }
}
