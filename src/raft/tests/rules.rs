//! Rules of the Raft paper that have many cases, each checked for all of them. The golden scripts
//! show single cases, and the rules that have only a few.

use std::collections::BTreeSet;

use super::members::member;
use super::rig::{Cluster, Solo, at, foreign, messages, received};
use crate::types::{Index, Membership, NodeId, Position, Term, Ticket};
use crate::{AppendOutcome, Boot, Config, Input, Message, RoleKind};

/// The shortest election timeout, in milliseconds.
const T: u64 = 500;

fn pre_vote(term: u64, last: Position) -> Message {
    Message::PreVote { term: Term(term), last }
}

fn request_vote(term: u64, last: Position) -> Message {
    Message::RequestVote { term: Term(term), last, transfer: false }
}

fn vote(term: u64, granted: bool) -> Message {
    Message::RequestVoteReply { term: Term(term), granted }
}

fn heartbeat(term: u64) -> Message {
    Message::Heartbeat { term: Term(term), commit: Index(0), round: 1, kept_behind: Index(0) }
}

/// An append of entries of these terms.
fn append(term: u64, prev: Position, terms: &[u64], commit: u64) -> Message {
    let entries = (prev.index.0 + 1..).zip(terms).map(|(index, term)| foreign(index, *term));
    let entries = entries.collect();
    Message::AppendEntries { term: Term(term), prev, commit: Index(commit), entries }
}

fn append_reply(term: u64, outcome: AppendOutcome) -> Message {
    Message::AppendEntriesReply { term: Term(term), prev: Index(0), outcome }
}

impl Solo {
    /// Hears a request, syncs, and returns the answer if there is one.
    fn answer(&mut self, from: u64, request: Message) -> Option<Message> {
        let effects = self.hear(from, request);
        self.sync();
        let (now, then) = messages(&effects);
        now.into_iter().chain(then).next().cloned()
    }

    /// Whether the node grants a vote or a pre-vote.
    fn grants(&mut self, from: u64, request: Message) -> bool {
        matches!(
            self.answer(from, request),
            Some(
                Message::RequestVoteReply { granted: true, .. }
                    | Message::PreVoteReply { granted: true, .. }
            )
        )
    }

    /// Ticks at every millisecond, because a longer step would count as a pause.
    fn idle(&mut self, ms: u64) {
        for _ in 0..ms {
            self.wait(1);
        }
    }

    /// Ticks until the node asks for pre-votes, and returns how long that took.
    fn ms_until_timeout(&mut self) -> u64 {
        let asks = |(_, message): &(NodeId, Message)| matches!(message, Message::PreVote { .. });
        (1..=20 * T).find(|_| self.wait(1).messages.iter().any(asks)).expect("a timeout")
    }
}

/// Node 1 of `size` nodes, as a candidate of term 2.
fn candidate(size: u64, seed: u64) -> Solo {
    let boot = Boot::first(Membership::of((1..=size).map(member).collect()));
    let mut solo = Solo::start(Config::new(NodeId(1), seed), boot, 0);
    solo.time_out();
    solo.win_pre_vote();
    solo
}

// Raft §5.1. A granted pre-vote is left out, because its term is only the one that was asked about.
#[test]
fn a_higher_term_makes_a_follower_of_every_role_at_once() {
    let follower = Solo::new(3, &[], 2, None);
    let mut pre_candidate = follower.clone();
    pre_candidate.time_out();
    let mut leader = Solo::new(3, &[], 1, None);
    leader.lead();
    let roles = [follower, pre_candidate, candidate(3, 7), leader];
    for message in [
        append(7, at(1, 1), &[], 0),
        append_reply(7, AppendOutcome::Rejected(at(0, 0))),
        append_reply(7, AppendOutcome::Accepted(Index(1))),
        heartbeat(7),
        Message::HeartbeatReply { term: Term(7), round: 1, last: Index(1) },
        Message::PreVoteReply { term: Term(7), granted: false },
        request_vote(7, at(1, 1)),
        vote(7, true),
        vote(7, false),
    ] {
        for mut solo in roles.clone() {
            // No candidate may depose a leader (dissertation §4.2.3).
            let stays = solo.node.leads() && matches!(message, Message::RequestVote { .. });
            solo.hear(2, message.clone());
            let status = solo.node.status();
            let expected = if stays { (RoleKind::Leader, 2) } else { (RoleKind::Follower, 7) };
            assert_eq!((status.role, status.term.0), expected, "{message:?}");
        }
    }
}

// Raft figure 2, followers.
#[test]
fn only_the_current_leader_and_a_granted_vote_put_the_election_off() {
    let mut follower = Solo::new(3, &[1, 1], 4, None);
    let timeout = follower.clone().ms_until_timeout();
    follower.idle(timeout - 1);
    let rest_after = |message: &Message| {
        let mut solo = follower.clone();
        solo.answer(2, message.clone());
        solo.ms_until_timeout()
    };
    for message in [append(4, at(3, 1), &[], 0), heartbeat(4), request_vote(4, at(3, 1))] {
        assert!(rest_after(&message) >= T, "{message:?}");
    }
    let old = [append(3, at(3, 1), &[], 0), heartbeat(3), request_vote(3, at(9, 3))];
    for message in old.into_iter().chain([request_vote(4, at(2, 1)), pre_vote(5, at(3, 1))]) {
        assert_eq!(rest_after(&message), 1, "{message:?}");
    }
}

// Raft §5.2.
#[test]
fn a_candidate_waits_a_new_random_timeout_in_each_term() {
    let mut solo = candidate(3, 7);
    let mut waits = BTreeSet::new();
    for term in 3..13 {
        waits.insert(solo.ms_until_timeout());
        assert_eq!(solo.win_pre_vote(), Term(term));
    }
    assert!(waits.len() > 5 && waits.iter().all(|it| (T..=2 * T).contains(it)), "{waits:?}");
}

// If messages take far longer than the timeout, a new election would depose the winner (Raft §5.6).
#[test]
fn a_candidate_that_is_refused_very_late_waits_for_the_winner() {
    for seed in 0..20 {
        for (late, expected) in [(0, T..=2 * T), (T, T..=5 * T), (6 * T, 9 * T..=18 * T)] {
            let mut solo = candidate(3, seed);
            solo.now += late;
            solo.hear(2, vote(2, false));
            let waited = solo.ms_until_timeout();
            assert!(expected.contains(&waited), "{waited} ms after a refusal at {late} ms");
        }
    }
}

// So at most one of two candidates wins, however the voters divide (Raft §5.2).
#[test]
fn a_candidate_wins_with_exactly_the_majorities() {
    for size in 2..=7 {
        for granting in 0..1_u64 << (size - 1) {
            let mut solo = candidate(size, 7);
            let mut votes = 1;
            for voter in 2..=size {
                let granted = granting >> (voter - 2) & 1 == 1;
                solo.hear(voter, vote(2, granted));
                votes += u64::from(granted);
                assert_eq!(solo.node.leads(), 2 * votes > size, "{granting:b} of {size}");
            }
        }
    }
}

// Raft figure 2, RequestVote, and §5.4.1. The voter's last entry is 4@3.
#[test]
fn a_vote_needs_a_free_vote_and_a_log_that_is_as_up_to_date() {
    let newer = [at(4, 3), at(5, 3), at(1, 4), at(4, 4), at(9, 4)].map(|last| (last, true));
    let older = [at(3, 3), at(4, 2), at(9, 2), at(1, 1)].map(|last| (last, false));
    for (last, is_up_to_date) in newer.into_iter().chain(older) {
        let voter = |voted| Solo::new(3, &[1, 2, 3], 6, voted);
        assert_eq!(voter(None).grants(2, pre_vote(7, last)), is_up_to_date, "{last}");
        for voted in [None, Some(2), Some(3)] {
            let mut solo = voter(voted);
            let granted = solo.grants(2, request_vote(6, last));
            assert_eq!(granted, is_up_to_date && voted != Some(3), "{last} after {voted:?}");
            let recorded = granted.then_some(2).or(voted).map(NodeId);
            assert_eq!(solo.node.state().hard_state().vote, recorded);
        }
    }
}

// Raft §6 and dissertation §9.6.
#[test]
fn a_follower_grants_nothing_until_exactly_a_timeout_after_it_heard_its_leader() {
    for request in [pre_vote(3, at(1, 1)), request_vote(3, at(1, 1))] {
        let mut solo = Solo::new(3, &[], 2, None);
        solo.answer(2, heartbeat(2));
        solo.idle(T - 1);
        assert!(!solo.grants(3, request.clone()), "{request:?}");
        assert_eq!(solo.node.state().term(), Term(2));
        solo.idle(1);
        assert!(solo.grants(3, request.clone()), "{request:?}");
    }
}

// Dissertation §6.2. The followers that answer change with each heartbeat, or one stays alone.
#[test]
fn a_leader_stays_exactly_while_some_majority_answers() {
    for (answering, stays) in [(2, true), (1, false)] {
        let mut solo = Solo::new(5, &[], 1, None);
        let term = solo.lead();
        for round in 1..50 {
            let first = if stays { round } else { 0 };
            for follower in (first..first + answering).map(|it| 2 + it % 4) {
                solo.hear(follower, Message::HeartbeatReply { term, round, last: Index(1) });
            }
            solo.idle(100);
        }
        assert_eq!(solo.node.leads(), stays);
    }
}

// Raft figure 2, AppendEntries 2. The follower's log is 1@1, 2@1, 3@2, 4@2.
#[test]
fn an_append_after_an_unknown_entry_changes_nothing_and_learns_where_the_logs_may_match() {
    for (prev, hint) in [
        (at(5, 2), at(4, 2)),
        (at(9, 4), at(4, 2)),
        (at(4, 3), at(3, 2)),
        (at(3, 1), at(2, 1)),
        (at(2, 4), at(1, 1)),
    ] {
        let mut solo = Solo::new(3, &[1, 2, 2], 5, None);
        let outcome = AppendOutcome::Rejected(hint);
        let rejection = Message::AppendEntriesReply { term: Term(5), prev: prev.index, outcome };
        assert_eq!(solo.answer(2, append(5, prev, &[5], 9)), Some(rejection));
        assert_eq!((solo.node.log().last(), solo.node.state().commit()), (at(4, 2), Index(0)));
    }
}

// Raft figure 2, AppendEntries 5. Entries after the append may be those of another leader.
#[test]
fn a_follower_commits_no_further_than_the_appends_last_entry() {
    for (prev, terms, commit, expected) in [
        (at(1, 1), &[1][..], 1, 1),
        (at(1, 1), &[1], 2, 2),
        (at(1, 1), &[1], 4, 2),
        (at(1, 1), &[], 4, 1),
        (at(3, 2), &[2, 5, 5], 4, 4),
        (at(3, 2), &[2, 5, 5], 9, 6),
    ] {
        let mut solo = Solo::new(3, &[1, 2, 2], 5, None);
        solo.answer(2, append(5, prev, terms, commit));
        assert_eq!(solo.node.state().commit().0, expected, "{terms:?} after {prev}, {commit}");
    }
}

// Raft figure 2, leaders. The log ends at 6, and the leader's own term begins at 4.
#[test]
fn a_leader_commits_the_last_entry_of_its_term_that_a_majority_holds() {
    const LAST: u64 = 6;
    for followers in 2..=4 {
        let mut leader = Solo::new(u64::from(followers) + 1, &[1, 1], 1, None);
        leader.lead();
        leader.feed([Input::Propose(vec![(Ticket(1), "a".into()), (Ticket(2), "b".into())])]);
        leader.sync();
        for case in 0..(LAST + 1).pow(followers) {
            let held = (0..followers).map(|place| case / (LAST + 1).pow(place) % (LAST + 1));
            let held: Vec<u64> = held.collect();
            let mut solo = leader.clone();
            solo.feed((2..).zip(&held).map(|(id, index)| {
                received(id, append_reply(2, AppendOutcome::Accepted(Index(*index))))
            }));
            let copies = |index| 1 + held.iter().filter(|it| **it >= index).count();
            let expected = (4..=LAST).rfind(|index| 2 * copies(*index) > 1 + held.len());
            assert_eq!(solo.node.state().commit().0, expected.unwrap_or(0), "{held:?}");
        }
    }
}

// Raft §5.3. The logs share up to three entries, and then go on in different terms.
#[test]
fn any_two_logs_come_to_match() {
    let logs = |tails: [&[u64]; 5]| -> Vec<Vec<u64>> {
        (0..4).flat_map(|ones| tails.map(|tail| [&vec![1; ones], tail].concat())).collect()
    };
    for ours in &logs([&[], &[2], &[4], &[2, 2, 4], &[2, 4, 4, 4]]) {
        for theirs in &logs([&[], &[3], &[5], &[3, 3, 5], &[3, 5, 5, 5]]) {
            let mut cluster = Cluster::from_logs(&[ours, theirs, ours].map(Vec::clone), 1, |_| {});
            cluster.elect_node(1);
            cluster.settle();
            let expected = [ours.as_slice(), &[cluster.node(1).state().term().0]].concat();
            assert_eq!(cluster.terms(2), expected, "{theirs:?} under {ours:?}");
        }
    }
}

// Raft figure 3. The rig checks the logs and the applied entries after every event.
#[test]
fn logs_match_although_each_leader_leaves_an_entry_that_nobody_else_has() {
    let mut cluster = Cluster::new(3);
    for _ in 0..12 {
        let leader = cluster.elect();
        let shared = cluster.propose(leader);
        cluster.settle();
        cluster.assert_done(shared);
        cluster.isolate(leader);
        cluster.propose(leader);
        cluster
            .run_until(10_000, "another leader", |it| it.leader().is_some_and(|id| id != leader));
        cluster.heal();
        cluster.settle();
    }
}
