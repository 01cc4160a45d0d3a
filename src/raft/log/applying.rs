//! Hands committed entries to the state machine, unless its state is missing or being replaced.
//!
//! # Entries that a start left on disk
//!
//! The log after the checkpoint may be far longer than what a running node holds in memory. A
//! starting node cannot apply it at once either, because the commit index is not stored. So the
//! node starts with the terms of these entries only ([`Unloaded`](crate::types::Unloaded)), which
//! is enough to vote and to compare logs. It reads the entries when it learns that they are
//! committed.
//!
//! ```text
//!   committed, on disk only ─► fetches: [for this node] ─► Fetched ─► apply ─► the next piece
//! ```
//!
//! # Snapshots
//!
//! ```text
//!   SnapshotReceived ─► install ─► Installed: durable, and the state ─► reset of the log, if it
//!   does not hold the snapshot's last entry ─► acknowledged once that is durable
//! ```
//!
//! This order makes a crash safe at every step. A snapshot becomes the node's durable checkpoint
//! before the log changes. If the log lacks the checkpoint's last entry, the next start discards
//! the log ([`Boot::reconciled`](crate::Boot::reconciled)).
//!
//! A snapshot contains only committed entries, so its sender and the sender's term do not matter.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};

use crate::config::Config;
use crate::effects::{Fetch, Install};
use crate::log::Log;
use crate::log::store::Fetched;
use crate::log::trust::Trust;
use crate::outbox::Outbox;
use crate::role::Role;
use crate::state::RaftState;
use crate::types::{Entry, Index, Membership, Moment, Position};

/// How far the state machine has come.
#[derive(Clone, Debug)]
pub(crate) struct Applying {
    handed: Index,
    applied: Index,
    /// The last index and the bytes of each batch that is handed out and not applied.
    outstanding: VecDeque<(Index, usize)>,
    bytes: usize,
    loading: Loading,
    trust: Trust,
    /// When the latest chunk of a snapshot arrived.
    last_chunk_at: Option<Moment>,
    /// The snapshot that is being installed.
    installing: Option<(Position, Membership)>,
}

/// The node's progress in reading its own log from disk.
#[derive(Clone, Debug, Default)]
struct Loading {
    /// The last entry that was not loaded into memory at startup.
    until: Index,
    /// When the pending read was requested, if there is one.
    asked: Option<Moment>,
    /// Entries that were read and are applied next.
    piece: VecDeque<Entry>,
}

/// Entries for the state machine.
pub(crate) struct Batch {
    pub(crate) entries: Vec<Entry>,
    pub(crate) last: Index,
    pub(crate) bytes: usize,
}

impl Loading {
    /// The first entries of the piece, as many as fit into `room` bytes, but at least one.
    fn take(&mut self, room: usize) -> Vec<Entry> {
        let mut bytes = 0;
        let fitting = self.piece.iter().take_while(|entry| {
            bytes += entry.weight();
            bytes <= room
        });
        let count = fitting.count().max(1).min(self.piece.len());
        let entries = self.piece.drain(..count).collect();
        if self.piece.is_empty() {
            self.piece.shrink_to_fit();
        }
        entries
    }
}

impl Applying {
    /// For a node that starts from the checkpoint of this index.
    pub(crate) fn new(checkpoint: Index, log: &Log) -> Self {
        Self {
            handed: checkpoint,
            applied: checkpoint,
            outstanding: VecDeque::new(),
            bytes: 0,
            loading: Loading { until: log.before_memory().index, ..Loading::default() },
            trust: Trust::Full,
            last_chunk_at: None,
            installing: None,
        }
    }

    /// The last entry that was handed to the state machine.
    pub(crate) fn handed(&self) -> Index {
        self.handed
    }

    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    /// The last entry of the oldest batch that is not applied yet.
    pub(crate) fn awaited(&self) -> Option<Index> {
        self.outstanding.front().map(|(last, _)| *last)
    }

    /// Hands out the entries that are committed and locally durable, up to `apply_bytes`.
    pub(crate) fn next_batch(
        &mut self,
        now: Moment,
        config: &Config,
        state: &mut RaftState,
        out: &mut Outbox,
    ) -> Option<Batch> {
        let to = state.applicable();
        let room = config.apply_bytes.saturating_sub(self.bytes);
        if self.handed >= to || room == 0 {
            return None;
        }
        let entries = if self.handed >= state.log().before_memory().index {
            state.log().slice(self.handed, to, usize::MAX, room)
        } else {
            self.load(now, config, state, out);
            self.loading.take(room)
        };
        let last = entries.last()?.index;
        let bytes = entries.iter().map(Entry::weight).sum();
        self.handed = last;
        self.bytes += bytes;
        self.outstanding.push_back((last, bytes));
        Some(Batch { entries, last, bytes })
    }

    /// Records the applied index, which makes room for more entries.
    pub(crate) fn set_applied(&mut self, index: Index) {
        assert!(index <= self.handed, "applied {index} was never handed out");
        self.applied = self.applied.max(index);
        while let Some(&(last, bytes)) = self.outstanding.front()
            && last <= index
        {
            self.outstanding.pop_front();
            self.bytes -= bytes;
        }
    }

    /// Keeps the entries that wait for the state machine from filling the memory. A follower must
    /// not refuse them instead, because the others may need it for a quorum.
    pub(crate) fn unload_backlog(&self, config: &Config, state: &mut RaftState) {
        let ready = state.applicable();
        let most = config.memory_bytes.saturating_add(config.unapplied_bytes);
        if self.handed < ready && state.log().bytes() > most {
            state.log_mut().unload(ready, most);
        }
    }

    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        (self.handed, self.applied, &self.outstanding).hash(into);
    }

    // ---- entries that are only on disk ----

    /// Asks for the next piece, unless one is at hand or being read.
    fn load(&mut self, now: Moment, config: &Config, state: &mut RaftState, out: &mut Outbox) {
        let on_disk = state.log().before_memory().index;
        let ready = state.applicable();
        // New entries arrive meanwhile, and must not pile up in memory either.
        state.log_mut().unload(ready, config.memory_bytes);
        if self.loading.piece.is_empty() && self.loading.asked.is_none() {
            self.loading.asked = Some(now);
            let (after, to) = (self.handed, ready.min(on_disk));
            // Read larger pieces when more entries wait in memory, to keep up with a heavy write
            // load.
            let waiting = state.log().bytes().min(config.memory_bytes / 4);
            let bytes = config.piece_bytes().max(waiting);
            out.fetch(Fetch { peer: state.id(), after, to, entries: usize::MAX, bytes });
        }
    }

    /// Stores a piece that was read from disk, unless a snapshot was installed meanwhile.
    pub(crate) fn loaded(&mut self, log: &Log, after: Index, found: Option<Fetched>) {
        self.loading.asked = None;
        if after != self.handed {
            return;
        }
        let found = found.expect("the disk holds every entry that is not applied yet");
        for (index, entry) in (after.next().0..).map(Index).zip(&found.entries) {
            let position = entry.position();
            assert!(entry.index == index, "{position} was read in place of {index}");
            assert!(log.term_at(index) == Some(entry.term), "{position} is not in the log");
        }
        self.loading.piece = found.entries.into();
    }

    /// When the pending read from disk was requested.
    pub(crate) fn fetching_since(&self) -> Option<Moment> {
        self.loading.asked
    }

    /// Whether committed entries from before the start are still to be read.
    pub(crate) fn is_loading(&self, commit: Index) -> bool {
        self.handed < self.loading.until.min(commit)
    }

    // ---- a state that is wrong, lost or being replaced ----

    pub(crate) fn trust(&self) -> Trust {
        self.trust
    }

    pub(crate) fn set_trust(&mut self, trust: Trust) {
        self.trust = trust;
    }

    pub(crate) fn has_wrong_state(&self) -> bool {
        self.trust != Trust::Full
    }

    /// Whether the state that the log builds on is lost or wrong. The node can still vote and
    /// acknowledge entries, but cannot apply them until it gets a snapshot.
    pub(crate) fn lacks_state(&self, log: &Log) -> bool {
        self.handed < log.base().index || self.has_wrong_state()
    }

    pub(crate) fn is_installing(&self) -> bool {
        self.installing.is_some()
    }

    /// Whether the state is missing or being replaced. No entries are applied meanwhile.
    pub(crate) fn awaits_state(&self, log: &Log) -> bool {
        self.is_installing() || self.lacks_state(log)
    }

    pub(crate) fn asks_for_snapshot(&self, log: &Log) -> bool {
        self.lacks_state(log) && !self.is_installing() && self.trust != Trust::Withdrawn
    }

    pub(crate) fn chunk_arrived(&mut self, now: Moment) {
        self.last_chunk_at = Some(now);
    }

    /// Whether applying pauses: the node [awaits its state](Self::awaits_state), or a snapshot is
    /// arriving that covers the pending entries. Applying resumes if the chunks stop or this node
    /// campaigns.
    pub(crate) fn waits_for_snapshot(
        &self,
        now: Moment,
        config: &Config,
        log: &Log,
        role: &Role,
    ) -> bool {
        let is_recent = |chunk: Moment| now.since(chunk) < config.election_timeout;
        self.awaits_state(log) || (role.is_follower() && self.last_chunk_at.is_some_and(is_recent))
    }

    /// The lowest last index of a snapshot that this node can use. An older snapshot would move the
    /// state backwards or leave a gap before the log.
    pub(crate) fn snapshot_floor(&self, state: &RaftState) -> Index {
        let reached = state.log().base().index.max(self.handed);
        if self.lacks_state(state.log()) { reached } else { state.commit().next() }
    }

    /// Decides whether to install a snapshot that has arrived completely.
    pub(crate) fn snapshot_received(
        &mut self,
        position: Position,
        membership: Membership,
        state: &RaftState,
        role: &Role,
        out: &mut Outbox,
    ) {
        if let Some(divergence) = state.divergence([position]) {
            // The caller halts the node.
            out.note(divergence);
            out.answer_snapshot(Install { position, accept: false });
            return;
        }
        let is_useful = position.index >= self.snapshot_floor(state);
        let has_lost_disk = state.is_blank() && membership.votes(state.id());
        // A candidate may win, and a leader's log must never be replaced.
        let accept = is_useful && role.is_follower() && !has_lost_disk && !self.is_installing();
        if accept {
            self.installing = Some((position, membership));
        }
        out.answer_snapshot(Install { position, accept });
    }

    /// Continues from the installed snapshot, and returns its members.
    pub(crate) fn installed(&mut self, position: Position) -> Membership {
        let Some((expected, membership)) = self.installing.take() else {
            panic!("a snapshot up to {position} was installed, and none was accepted");
        };
        assert!(expected == position, "installed {position} instead of {expected}");
        (self.handed, self.applied) = (position.index, position.index);
        self.outstanding.clear();
        self.bytes = 0;
        self.loading.piece.clear();
        self.last_chunk_at = None;
        membership
    }
}

#[cfg(test)]
impl Applying {
    /// Each change leaves one kind of work pending.
    pub(crate) const KINDS_OF_WORK: [fn(&mut Self); 3] = [
        |it| it.applied = Index(0),
        |it| it.loading.asked = Some(Moment(0)),
        |it| it.installing = Some((Position::default(), Membership::default())),
    ];
}
