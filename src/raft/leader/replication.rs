//! Replicates the leader's log: sends appends, handles their replies, and probes again after a
//! rejection or a lost connection (Raft §5.3). A follower whose next entry is gone gets a snapshot.
//!
//! ```text
//!   a follower's next entry is compacted ─► snapshots: [it] ─► ... ─► SnapshotSent ─► probe on
//! ```

use crate::config::Config;
use crate::effects::Fetch;
use crate::events::Note;
use crate::leader::Leader;
use crate::leader::progress::{Progress, ProgressState};
use crate::log::checkpoints::Checkpoints;
use crate::log::lagging_members::LaggingMembers;
use crate::log::store::Fetched;
use crate::message::{AppendOutcome, Message};
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{Entry, Index, Moment, NodeId, Position};

/// Brings the followers' logs up to the leader's.
pub(crate) struct Replication<'a> {
    pub(crate) config: &'a Config,
    /// They know the size of the state.
    pub(crate) checkpoints: &'a Checkpoints,
    pub(crate) lagging: &'a mut LaggingMembers,
    pub(crate) state: &'a mut RaftState,
    pub(crate) leader: &'a mut Leader,
    pub(crate) out: &'a mut Outbox,
}

impl Replication<'_> {
    // ---- appends ----

    /// Sends each follower as many appends as its in-flight limits allow.
    pub(crate) fn send_appends(&mut self, now: Moment) {
        for peer in self.state.others() {
            self.send_appends_to(now, peer);
        }
    }

    fn send_appends_to(&mut self, now: Moment, peer: NodeId) {
        let (config, log) = (self.config, self.state.log());
        let (term, commit, last) = (self.state.term(), self.state.commit(), log.last().index);
        let round = self.leader.rounds.newest();
        let Some(progress) = self.leader.progress.get_mut(&peer) else { return };
        // No commit waits for a non-voter, and fewer, larger appends put less load on the voters.
        let is_voter = self.state.membership().votes(peer);
        if !is_voter && progress.may_wait(now, config.learner_pause, last, config.batch_entries) {
            return;
        }
        while progress.may_send(config) && !progress.was_sent_all(last) {
            let after = progress.next_index.previous();
            // Never send a member the entries from before it was added. Those entries may list an
            // earlier node with the same id as a voter, and the member would mistake itself for
            // that node.
            let is_allowed = after >= self.state.addition_of(peer);
            let is_in_memory = after >= log.before_memory().index;
            let Some(prev_term) = log.term_at(after).filter(|_| is_allowed && is_in_memory) else {
                return self.fetch_or_send_snapshot(now, peer, after);
            };
            let prev = Position { term: prev_term, index: after };
            let entries = log.slice(after, last, config.batch_entries, config.batch_bytes);
            let sent_last = entries.last().map_or(after, |entry| entry.index);
            progress.sent(sent_last, entries.iter().map(Entry::weight).sum(), round, now);
            self.out.send(peer, Message::AppendEntries { term, prev, commit, entries });
        }
    }

    /// Handles the reply to the append after `prev`.
    pub(crate) fn append_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        prev: Index,
        outcome: AppendOutcome,
    ) {
        match outcome {
            AppendOutcome::Accepted(index) => self.accepted(now, from, index),
            AppendOutcome::Rejected(hint) => self.rejected(now, from, prev, hint),
        }
    }

    /// Accepted entries are durable on the follower, and may now be committed (Raft §5.3, §5.4.2).
    fn accepted(&mut self, now: Moment, from: NodeId, index: Index) {
        let Some(progress) = self.leader.contacted(now, from) else { return };
        let last = self.state.last_index();
        assert!(index <= last, "node {from} acknowledges {index}, beyond this log's {last}");
        progress.accepted(index);
        let is_log_enough = progress.match_index >= self.state.log().begin();
        if progress.state == ProgressState::Snapshot && is_log_enough {
            progress.snapshot_installed(index);
        }
        self.leader.advance_commit(self.state, self.out);
    }

    /// Probes further back, guided by the follower's hint. If the hint is before the start of the
    /// log, the follower needs a snapshot (Raft §7). Stale rejections are ignored.
    fn rejected(&mut self, now: Moment, from: NodeId, prev: Index, hint: Position) {
        let Some(progress) = self.leader.contacted(now, from) else { return };
        let log = self.state.log();
        if !progress.is_current_rejection(prev) {
            return;
        }
        let (begin, base) = (log.begin(), log.base().index);
        // The terms of entries that are only on disk are unknown here. Probe the hint first. If that
        // fails, go halfway to the log's start: each probe costs a disk read.
        let may_match = if hint.index >= base {
            log.last_at_or_below(hint).index
        } else if prev >= base {
            hint.index
        } else {
            Index(u64::midpoint(begin.0, hint.index.max(begin).0))
        };
        progress.probe_from(may_match.max(begin).next());
        if hint.index < begin {
            progress.state = ProgressState::Snapshot;
            self.out.note(Note::NeedsSnapshot { peer: from });
        }
    }

    // ---- connections ----

    /// Probes a peer on a new connection, because messages on the old one may be lost.
    pub(crate) fn connected(&mut self, peer: NodeId) {
        let Some(progress) = self.leader.progress.get_mut(&peer) else { return };
        progress.connected = true;
        progress.reconnected = true;
        if progress.state != ProgressState::Snapshot {
            progress.probe_from(progress.next_index);
        }
    }

    /// Handles a broken connection. The peer gets no appends until it reconnects.
    pub(crate) fn disconnected(&mut self, peer: NodeId) {
        let Some(progress) = self.leader.progress.get_mut(&peer) else { return };
        progress.connected = false;
        let next = progress.match_index.next();
        let is_unknown = progress.match_index == Index(0);
        match progress.state {
            // The match index may still be unknown. Probing from there would send a needless
            // snapshot, or entries from before the member was added.
            ProgressState::Probe if is_unknown || next <= self.state.log().base().index => {
                progress.probe_from(progress.next_index);
            }
            // The appends in flight may be lost.
            ProgressState::Probe | ProgressState::Replicate => progress.probe_from(next),
            ProgressState::Snapshot => {}
        }
    }

    // ---- entries that are not in memory ----

    /// Handles a follower whose next entry is not in memory: reads it from disk if it is there, and
    /// sends a snapshot otherwise. A follower that was away also gets a snapshot if the state is
    /// smaller than the entries that it lacks. That is less to send, store and apply, because each
    /// key appears only once.
    fn fetch_or_send_snapshot(&mut self, now: Moment, peer: NodeId, after: Index) {
        let Some(progress) = self.leader.progress.get_mut(&peer) else { return };
        let log = self.state.log();
        let to = log.before_memory().index;
        let is_on_disk =
            (log.begin()..to).contains(&after) && after >= self.state.addition_of(peer);
        // A snapshot holds only applied entries, so it helps only a follower that lacks some of
        // those.
        let is_state_smaller = after < log.base().index
            && self.checkpoints.state_bytes().is_some_and(|bytes| log.bytes_after(after) > bytes);
        if !is_on_disk || (is_state_smaller && progress.reconnected) {
            progress.snapshot_is_optional = is_on_disk;
            progress.state = ProgressState::Snapshot;
            self.out.note(Note::NeedsSnapshot { peer });
        } else if progress.fetching.is_none() {
            progress.fetching = Some((after, now));
            let (entries, bytes) = (self.config.batch_entries, self.config.batch_bytes);
            self.out.fetch(Fetch { peer, after, to, entries, bytes });
        }
    }

    /// Handles the result of a fetch. Committed entries are valid even if the term has changed
    /// since. Unloaded entries may be uncommitted, so they are sent only if the log still has them.
    pub(crate) fn fetched(
        &mut self,
        now: Moment,
        peer: NodeId,
        after: Index,
        found: Option<Fetched>,
    ) {
        let round = self.leader.rounds.newest();
        let Some(progress) = self.leader.progress.get_mut(&peer) else { return };
        let Some(_) = progress.fetching.take_if(|(wanted, _)| *wanted == after) else { return };
        if progress.next_index.previous() != after || !progress.may_send(self.config) {
            return;
        }
        let Some(Fetched { prev, entries }) = found.filter(|found| !found.entries.is_empty())
        else {
            progress.state = ProgressState::Snapshot;
            self.out.note(Note::NeedsSnapshot { peer });
            return;
        };
        let (log, last) = (self.state.log(), last_of(prev, &entries));
        assert!(prev.index == after, "entries after {prev} instead of {after}");
        if last.index > log.base().index && log.term_at(last.index) != Some(last.term) {
            return;
        }
        progress.sent(last.index, entries.iter().map(Entry::weight).sum(), round, now);
        let (term, commit) = (self.state.term(), self.state.commit());
        self.out.send(peer, Message::AppendEntries { term, prev, commit, entries });
    }

    // ---- snapshots ----

    /// Handles a request for a snapshot from a follower that has lost its state.
    pub(crate) fn snapshot_wanted(&mut self, from: NodeId) {
        if let Some(progress) = self.leader.progress.get_mut(&from)
            && !progress.wants_snapshot
        {
            progress.wants_snapshot = true;
            self.out.note(Note::NeedsSnapshot { peer: from });
        }
    }

    /// Records that a snapshot is being sent. The entries after it are kept; otherwise the follower
    /// would need another snapshot right away.
    pub(crate) fn snapshot_started(&mut self, peer: NodeId, index: Index) {
        if let Some(progress) = self.awaiting_snapshot(peer) {
            progress.snapshot = Some(index);
        }
    }

    /// Resumes replication from the log once the follower has the snapshot.
    pub(crate) fn snapshot_sent(&mut self, peer: NodeId, index: Index) {
        if index <= self.state.last_index()
            && let Some(progress) = self.awaiting_snapshot(peer)
        {
            progress.snapshot_installed(index);
            // The follower may need another snapshot at once.
            self.lagging.report_snapshots_again();
            self.out.note(Note::SnapshotSent { peer, index });
        }
    }

    /// Falls back to sending the log, if it has all the entries that the follower lacks. The
    /// follower may have no room for a snapshot.
    pub(crate) fn snapshot_failed(&mut self, peer: NodeId) {
        let begin = self.state.log().begin();
        if let Some(progress) = self.awaiting_snapshot(peer)
            && !progress.wants_snapshot
            && progress.match_index >= begin
        {
            progress.snapshot_installed(progress.match_index);
        }
    }

    fn awaiting_snapshot(&mut self, peer: NodeId) -> Option<&mut Progress> {
        self.leader.progress.get_mut(&peer).filter(|progress| progress.needs_snapshot())
    }
}

/// The position of the last of `entries`, which must follow `prev` without a gap.
fn last_of(prev: Position, entries: &[Entry]) -> Position {
    entries.iter().fold(prev, |last, entry| {
        assert!(entry.index == last.index.next(), "{} after {last}: a gap", entry.position());
        entry.position()
    })
}
