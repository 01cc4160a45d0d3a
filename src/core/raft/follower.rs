//! What comes in: the check of terms that every message passes, and a follower's answers to
//! its leader (Raft §5.3).

use super::message::{AppendOutcome, Message};
use super::node::{Node, Role};
use super::notes::Note;
use crate::types::{Entry, Index, Moment, NodeId, Position, Term};

impl Node {
    /// A message has come from another node. What cannot be true is dropped with a note, never answered: a
    /// node that is wrong must not harm this one. Then the terms are compared (Raft §5.1), and what is left is of
    /// this node's own term.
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
            self.note(Note::Dropped { from, what: "a number that no cluster reaches" });
            return;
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
                self.vote_asked(now, from, term, last, transfer);
            }
            Message::RequestVoteReply { granted, .. } => self.vote_answered(now, from, granted),
            // The leader of this term sends entries: a sign of life, even where they do not fit.
            Message::AppendEntries { term, prev, commit, entries } => {
                self.hear_leader(now, from, term);
                self.caught_up.hear(commit);
                self.append_entries(from, prev, commit, entries);
            }
            Message::AppendEntriesReply { prev, outcome, .. } => {
                self.append_answered(now, from, prev, outcome);
            }
            // No entries, so no claim about this log's end: only what it holds is committed. The answer bears
            // the round, by which the leader confirms reads.
            Message::Heartbeat { term, commit, round, kept_behind } => {
                self.hear_leader(now, from, term);
                self.set_commit(commit.min(self.log.last().index));
                self.compaction.kept_behind = kept_behind;
                self.trim_what_was_kept(now);
                let last = self.log.last().index;
                self.send(from, Message::HeartbeatReply { term, round, last });
                if self.lacks_state() && self.compaction.installing.is_none() {
                    self.send(from, Message::WantSnapshot { term });
                }
            }
            Message::HeartbeatReply { round, last, .. } => {
                self.heartbeat_answered(now, from, round, last);
            }
            Message::TimeoutNow { .. } => self.timeout_now(now, from),
            Message::ReadIndex { id, .. } => self.read_index_asked(from, id),
            Message::ReadIndexReply { id, index, .. } => self.read_index_answered(id, index),
            Message::WantSnapshot { .. } => self.snapshot_wanted(from),
        }
    }

    /// Whether who was removed campaigns, which could only disturb. Not only members are
    /// heard: this node's membership may be an old one, and who is no member counts in no
    /// quorum. So a sender that was removed may be a member again, and even lead; a log longer
    /// than this node's may say so.
    fn disturbs(&self, from: NodeId, message: &Message) -> bool {
        let (Message::PreVote { last, .. } | Message::RequestVote { last, .. }) = message else {
            return false;
        };
        let settled = self.log.membership_index() <= self.commit;
        settled && self.membership.removed.contains(&from) && *last <= self.log.last()
    }

    /// Raft §5.1: a higher term makes a follower; a lower one is answered with ours, so that
    /// its sender learns it, or ignored where it is an answer. Says whether to go on.
    fn passes_terms(&mut self, now: Moment, from: NodeId, message: &Message) -> bool {
        let theirs = message.term();
        let ours = self.term();
        match message {
            // These look at the terms themselves: they may have to change nothing.
            Message::PreVote { .. } | Message::RequestVote { .. } => true,
            Message::PreVoteReply { granted: true, .. } => true,
            Message::PreVoteReply { granted: false, .. }
            | Message::RequestVoteReply { .. }
            | Message::AppendEntriesReply { .. }
            | Message::HeartbeatReply { .. }
            | Message::WantSnapshot { .. }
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
                // Of no place: what it says is the term, and nothing of this log.
                let outcome = AppendOutcome::Rejected(Position::default());
                let reply = Message::AppendEntriesReply { term: ours, prev: Index(0), outcome };
                self.send_when_durable(from, reply);
                false
            }
            Message::Heartbeat { round, .. } if theirs < ours => {
                // No round: it was one of another term. If its sender leads this one, too, the
                // number may be of a round that has not begun, and would confirm reads.
                let last = self.log.last().index;
                self.send(from, Message::HeartbeatReply { term: ours, round: 0, last });
                false
            }
            Message::AppendEntries { .. } | Message::Heartbeat { .. } => true,
        }
    }

    /// A message of the term's leader. A second one in the same term means that a vote was given twice: then
    /// nothing that follows can be trusted, and this node stops.
    fn hear_leader(&mut self, now: Moment, from: NodeId, term: Term) {
        let second = matches!(self.role, Role::Leader(_)) && term == self.term();
        assert!(!second, "two leaders in term {term}: this node and node {from}");
        assert!(
            term > self.term() || self.leader.is_none_or(|leader| leader == from),
            "two leaders in term {term}: {:?} and node {from}",
            self.leader
        );
        let follows = matches!(self.role, Role::Follower) && self.leader == Some(from);
        // Also a candidate of this very term: another node has won it (Raft §5.2).
        if term > self.term() || !follows {
            self.follow(now, term, Some(from));
        }
        self.leader_contact = Some(now);
        self.reset_election_deadline(now);
    }

    /// Takes entries that follow `prev`, if this log has `prev`, and else says where to look for the last
    /// common entry (Raft §5.3). The answer leaves when the entries are on this node's disk: the leader counts it
    /// as a copy that survives.
    fn append_entries(&mut self, from: NodeId, prev: Position, commit: Index, entries: Vec<Entry>) {
        if !well_formed(prev, self.term(), &entries) {
            self.note(Note::Dropped { from, what: "entries with a gap or a falling term" });
            return;
        }
        let matched = Index(prev.index.0 + entries.len() as u64);
        let outcome = if self.matches(prev) {
            self.store(entries);
            // Not its last index: what lies behind may conflict.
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

    /// Whether the log holds `prev`; the compacted prefix is committed and so matches. An
    /// empty log begins with a snapshot: nobody is sent what is from before it was added.
    fn matches(&self, prev: Position) -> bool {
        if self.is_blank() {
            return false;
        }
        prev.index <= self.log.base().index || self.log.term_at(prev.index) == Some(prev.term)
    }

    /// Adds what is new. Entries that are there already stay, and so does what lies behind
    /// them, unless one truly conflicts.
    fn store(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if entry.index <= self.log.base().index {
                continue;
            }
            match self.log.term_at(entry.index) {
                Some(term) if term == entry.term => continue,
                // Of another term: the leader's log rules (Raft §5.3).
                Some(_) => self.truncate(entry.index),
                None => {}
            }
            // It counts from here on, committed or not (Raft §6).
            let reconfigures = matches!(entry.payload, crate::types::Payload::Membership(_));
            self.log.append(entry);
            if reconfigures {
                self.adopt_membership();
            }
        }
    }
}

/// Entries follow `prev` without a gap, and their terms do not fall or exceed the leader's.
fn well_formed(prev: Position, term: Term, entries: &[Entry]) -> bool {
    let mut last = prev;
    entries.iter().all(|entry| {
        let follows = entry.index == last.index.next() && entry.term >= last.term;
        last = entry.position();
        follows && entry.term <= term
    })
}
