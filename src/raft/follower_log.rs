//! How a follower stores its leader's entries (Raft §5.3).

use crate::events::Note;
use crate::log::disk::Disk;
use crate::message::{AppendOutcome, Message};
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{Entry, Index, NodeId, Payload, Position, Term};

/// A follower's log, while it takes an append of its term's leader.
pub(crate) struct FollowerLog<'a> {
    pub(crate) state: &'a mut RaftState,
    pub(crate) disk: &'a mut Disk,
    pub(crate) out: &'a mut Outbox,
}

impl FollowerLog<'_> {
    /// Appends the entries if the log contains `prev`. Otherwise replies with a hint for finding
    /// the last common entry (Raft §5.3). The reply is sent once the entries are on disk, because
    /// the leader counts it as a durable copy.
    pub(crate) fn append_entries(
        &mut self,
        from: NodeId,
        prev: Position,
        commit: Index,
        entries: Vec<Entry>,
    ) {
        let term = self.state.term();
        if !well_formed(prev, term, &entries) {
            self.out.note(Note::Dropped { from, what: "entries with a gap or a falling term" });
            return;
        }
        let positions = [prev].into_iter().chain(entries.iter().map(Entry::position));
        if let Some(divergence) = self.state.divergence(positions) {
            // The caller halts the node.
            self.out.note(divergence);
            return;
        }
        let matched = Index(prev.index.0 + entries.len() as u64);
        let outcome = if self.matches(prev) {
            self.store(entries);
            // Commit only up to `matched`: later entries may conflict with the leader's.
            self.state.commit_to(commit.min(matched));
            AppendOutcome::Accepted(matched)
        } else {
            let before = Position { index: prev.index.previous(), term: prev.term };
            AppendOutcome::Rejected(self.state.log().last_at_or_below(before))
        };
        let reply = Message::AppendEntriesReply { term, prev: prev.index, outcome };
        self.out.send_when_durable(from, reply);
    }

    /// Whether the log contains `prev`. The compacted prefix is committed, so it always matches. An
    /// empty log never matches: a new member must start from a snapshot, and never gets the entries
    /// from before it was added.
    fn matches(&self, prev: Position) -> bool {
        if self.state.is_blank() {
            return false;
        }
        let log = self.state.log();
        prev.index <= log.base().index || log.term_at(prev.index) == Some(prev.term)
    }

    /// Appends the new entries. Existing entries are removed only from the first real conflict on.
    fn store(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if entry.index <= self.state.log().base().index {
                continue;
            }
            match self.state.log().term_at(entry.index) {
                Some(term) if term == entry.term => continue,
                // The terms differ, so the leader's entry wins (Raft §5.3).
                Some(_) => self.truncate(entry.index),
                None => {}
            }
            // A membership takes effect when it is appended, committed or not (Raft §6).
            let reconfigures = matches!(entry.payload, Payload::Membership(_));
            self.state.log_mut().append(entry);
            if reconfigures {
                self.state.adopt_membership(self.out);
            }
        }
    }

    fn truncate(&mut self, from: Index) {
        let count = self.state.truncate(from);
        self.disk.truncate(from);
        self.out.note(Note::Truncated { from, count });
        self.state.adopt_membership(self.out);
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
