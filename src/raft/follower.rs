//! Incoming messages: the term check that all of them pass, and a follower's replies to its leader
//! (Raft §5.3).

use super::events::Note;
use super::message::{AppendOutcome, Message};
use super::node::{Node, Role};
use crate::types::{Entry, Index, Moment, NodeId, Position, Term};

impl Node {
    /// Handles a message from another node. An impossible message is logged and dropped without a
    /// reply, so that a faulty node cannot harm this one. The terms are compared next (Raft §5.1),
    /// and only then is the message dispatched.
    pub(super) fn received(&mut self, now: Moment, from: NodeId, message: Message) {
        if self.disturbs(from, &message) {
            self.note(Note::Dropped { from, what: "the sender was removed" });
            return;
        }
        if from == self.config.id || from == NodeId(0) {
            self.note(Note::Dropped { from, what: "the sender is not another node" });
            return;
        }
        if !message.is_plausible() {
            self.note(Note::Dropped { from, what: "it has an impossibly large number" });
            return;
        }
        if matches!(message, Message::FastHeartbeat { .. }) && !self.gets_bytes_from(now, from) {
            return;
        }
        if matches!(message, Message::AppendEntries { .. } | Message::Heartbeat { .. }) {
            self.bytes_arrived.insert(from, now);
        }
        if !self.passes_terms(now, from, &message) {
            return;
        }
        match message {
            Message::PreVote { term, last } => self.pre_vote_asked(now, from, term, last),
            Message::PreVoteReply { term, granted } => {
                self.pre_vote_answered(now, from, term, granted);
            }
            Message::RequestVote { term, last, transfer } => {
                if transfer {
                    self.priorities.failures.expect(term, from);
                }
                self.vote_asked(now, from, term, last, transfer);
            }
            Message::RequestVoteReply { granted, .. } => self.vote_answered(now, from, granted),
            // An append shows that the leader is alive, even if its entries do not match.
            Message::AppendEntries { term, prev, commit, entries } => {
                self.hear_leader(now, from, term);
                self.caught_up.hear(commit);
                self.append_entries(from, prev, commit, entries);
            }
            Message::AppendEntriesReply { prev, outcome, .. } => {
                self.append_answered(now, from, prev, outcome);
            }
            // A heartbeat does not check the log, so commit only entries that this node has. The
            // reply carries the round, which the leader uses to confirm reads.
            Message::Heartbeat { term, commit, round, kept_behind } => {
                self.congestion.last_heartbeat = now;
                self.hear_leader(now, from, term);
                self.set_commit(commit.min(self.log.last().index));
                self.compaction.kept_after = kept_behind;
                self.trim_kept_entries(now);
                let last = self.log.last().index;
                // The leader repeats a round to announce a commit, and needs no second reply.
                let (old_term, old_round, old_commit) =
                    std::mem::replace(&mut self.latest_heartbeat, (term, round, commit));
                let is_notice = (term, round) == (old_term, old_round) && commit > old_commit;
                if !(is_notice && self.config.quiet_followers) {
                    self.send(from, Message::HeartbeatReply { term, round, last });
                }
                if self.asks_for_snapshot() {
                    self.send(from, Message::WantSnapshot { term });
                }
                self.bid(now, from);
            }
            Message::HeartbeatReply { round, last, .. } => {
                self.heartbeat_answered(now, from, round, last);
            }
            Message::FastHeartbeat { commit, round, .. } => {
                self.fast_heartbeat(now, from, commit, round);
            }
            Message::FastHeartbeatReply { round, .. } => {
                self.round_answered(now, from, round, None);
            }
            Message::TimeoutNow { .. } => self.timeout_now(now, from),
            Message::ReadIndex { id, .. } => self.read_index_asked(from, id),
            Message::ReadIndexReply { id, index, .. } => self.read_index_answered(id, index),
            Message::WantSnapshot { .. } => self.snapshot_wanted(from),
            Message::Shortcut { step, .. } => self.shortcut_received(from, step),
            Message::Priority { step, .. } => self.priority_received(now, from, step),
        }
    }

    /// Whether this is a vote request from a removed node, which could only disrupt the cluster.
    ///
    /// Other messages from non-members are accepted: this node's membership may be out of date, and
    /// non-members count in no quorum. A removed node may have been added again and may even lead,
    /// so its request is also accepted if its log is newer than this node's.
    fn disturbs(&self, from: NodeId, message: &Message) -> bool {
        let (Message::PreVote { last, .. } | Message::RequestVote { last, .. }) = message else {
            return false;
        };
        let settled = self.log.membership_index() <= self.commit;
        settled && self.membership.removed.contains(&from) && *last <= self.log.last()
    }

    /// Compares terms (Raft §5.1) and returns whether to handle the message. A higher term makes
    /// this node a follower. A request with a lower term is answered with our term, so that the
    /// sender learns it. A reply with a lower term is ignored.
    fn passes_terms(&mut self, now: Moment, from: NodeId, message: &Message) -> bool {
        let theirs = message.term();
        let ours = self.term();
        match message {
            // These handlers check the term themselves, because they do not always adopt it.
            Message::PreVote { .. } | Message::RequestVote { .. } => true,
            Message::PreVoteReply { granted: true, .. } => true,
            Message::PreVoteReply { granted: false, .. }
            | Message::RequestVoteReply { .. }
            | Message::AppendEntriesReply { .. }
            | Message::HeartbeatReply { .. }
            | Message::FastHeartbeat { .. }
            | Message::FastHeartbeatReply { .. }
            | Message::WantSnapshot { .. }
            | Message::Shortcut { .. }
            | Message::Priority { .. }
            | Message::ReadIndexReply { .. }
            | Message::ReadIndex { .. }
            | Message::TimeoutNow { .. } => {
                if theirs > ours {
                    self.follow(now, theirs, None);
                }
                // A refused pre-vote of an older term still counts as an answer.
                theirs == ours || matches!(message, Message::PreVoteReply { .. })
            }
            Message::AppendEntries { .. } if theirs < ours => {
                // Carries only our term; says nothing about this log.
                let outcome = AppendOutcome::Rejected(Position::default());
                let reply = Message::AppendEntriesReply { term: ours, prev: Index(0), outcome };
                self.send_when_durable(from, reply);
                false
            }
            Message::Heartbeat { round, .. } if theirs < ours => {
                // Do not echo a round from another term. If the sender also leads this term, it
                // could mistake the number for a current round and wrongly confirm reads.
                let last = self.log.last().index;
                self.send(from, Message::HeartbeatReply { term: ours, round: 0, last });
                false
            }
            Message::AppendEntries { .. } | Message::Heartbeat { .. } => true,
        }
    }

    /// Records contact with the term's leader. Panics on a second leader in the same term: some
    /// node has voted twice, so nothing that follows could be trusted.
    pub(super) fn hear_leader(&mut self, now: Moment, from: NodeId, term: Term) {
        let second = matches!(self.role, Role::Leader(_)) && term == self.term();
        assert!(!second, "two leaders in term {term}: this node and node {from}");
        assert!(
            term > self.term() || self.leader.is_none_or(|leader| leader == from),
            "two leaders in term {term}: {:?} and node {from}",
            self.leader
        );
        let follows = matches!(self.role, Role::Follower) && self.leader == Some(from);
        // A candidate in this same term also steps back: another node has won (Raft §5.2).
        if term > self.term() || !follows {
            self.follow(now, term, Some(from));
        }
        self.leader_contact = Some(now);
        self.reset_election_deadline(now);
        self.election_deadline = self.election_deadline + self.extra_time_limit(now);
    }

    /// Appends the entries if the log contains `prev`. Otherwise replies with a hint for finding
    /// the last common entry (Raft §5.3). The reply is sent once the entries are on disk, because
    /// the leader counts it as a durable copy.
    fn append_entries(&mut self, from: NodeId, prev: Position, commit: Index, entries: Vec<Entry>) {
        if !well_formed(prev, self.term(), &entries) {
            self.note(Note::Dropped { from, what: "entries with a gap or a falling term" });
            return;
        }
        if self.diverges_from([prev].into_iter().chain(entries.iter().map(Entry::position))) {
            return;
        }
        let matched = Index(prev.index.0 + entries.len() as u64);
        let outcome = if self.matches(prev) {
            self.store(entries);
            // Commit only up to `matched`: later entries may conflict with the leader's.
            self.set_commit(commit.min(matched));
            AppendOutcome::Accepted(matched)
        } else {
            AppendOutcome::Rejected(
                self.log
                    .last_at_or_below(Position { index: prev.index.previous(), term: prev.term }),
            )
        };
        let reply = Message::AppendEntriesReply { term: self.term(), prev: prev.index, outcome };
        self.send_when_durable(from, reply);
    }

    /// Checks a leader's entries, in ascending order, against the committed ones, and reports a
    /// conflict. Every leader has all of those (Raft §5.4.3), unless disks have lost data unnoticed.
    pub(crate) fn diverges_from(&mut self, entries: impl IntoIterator<Item = Position>) -> bool {
        let commit = self.commit;
        let differs = |theirs: &Position| match self.log.term_at(theirs.index) {
            Some(term) => term != theirs.term,
            None => theirs.term > self.log.base().term,
        };
        let conflict = entries.into_iter().take_while(|it| it.index <= commit).find(differs);
        conflict.inspect(|&theirs| self.note(Note::Diverged { theirs, commit })).is_some()
    }

    /// Whether the log contains `prev`. The compacted prefix is committed, so it always matches. An
    /// empty log never matches: a new member must start from a snapshot, and never gets the entries
    /// from before it was added.
    fn matches(&self, prev: Position) -> bool {
        if self.is_blank() {
            return false;
        }
        prev.index <= self.log.base().index || self.log.term_at(prev.index) == Some(prev.term)
    }

    /// Appends the new entries. Existing entries are removed only from the first real conflict on.
    fn store(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if entry.index <= self.log.base().index {
                continue;
            }
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => continue,
                // The terms differ, so the leader's entry wins (Raft §5.3).
                Some(_) => self.truncate(entry.index),
                None => {}
            }
            // A membership takes effect when it is appended, committed or not (Raft §6).
            let reconfigures = matches!(entry.payload, crate::types::Payload::Membership(_));
            self.log.append(entry);
            if reconfigures {
                self.adopt_membership();
            }
        }
    }
}

/// Whether the entries follow `prev` without a gap, with terms that never fall or exceed `term`.
fn well_formed(prev: Position, term: Term, entries: &[Entry]) -> bool {
    let mut last = prev;
    entries.iter().all(|entry| {
        let follows = entry.index == last.index.next() && entry.term >= last.term;
        last = entry.position();
        follows && entry.term <= term
    })
}
