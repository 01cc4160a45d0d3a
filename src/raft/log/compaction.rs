//! Keeping the log short: checkpoints, trimming, and snapshots for followers that are too far
//! behind (Raft §7, dissertation §5.1).
//!
//! ```text
//!   enough applied ─► capture ─► Captured (durable) ─► trim: the log keeps its newest entries
//!         └── after a rest, if the last one took long
//!
//!   a follower's next entry is compacted ─► snapshots: [it] ─► ... ─► SnapshotSent ─► probe on
//!
//!   SnapshotReceived ─► install ─► Installed: durable, and the state ─► reset of the log, if it
//!   does not hold the snapshot's last entry ─► acknowledged once that is durable
//! ```
//!
//! This order makes a crash safe at every step. A snapshot becomes the node's durable checkpoint
//! before the log changes. If the log lacks the checkpoint's last entry, the next start discards
//! the log ([`Boot::reconciled`](crate::Boot::reconciled)).
//!
//! A snapshot contains only committed entries, so its sender and the sender's term do not matter.

use std::time::Duration;

use crate::config::Config;
use crate::effects::Install;
use crate::events::Note;
use crate::leader::progress::ProgressState;
use crate::log::disk::Applying;
use crate::message::{AppendOutcome, Message};
use crate::node::{Node, Role};
use crate::random::Random;
use crate::types::{Index, Membership, Moment, NodeId, Position};

/// The progress of this node's checkpoints and of an incoming snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Compaction {
    /// The newest durable checkpoint holds everything up to here.
    pub(crate) checkpoint: Index,
    /// A checkpoint is being made.
    pub(super) capturing: bool,
    /// An operator asked for a checkpoint, so the thresholds do not apply.
    pub(crate) asked: bool,
    /// The checkpoint is damaged, so it is replaced even without new entries.
    is_damaged: bool,
    /// The end of the rest (a pause) between two checkpoints. Until then a checkpoint is due only
    /// at `rest_ends_at`.
    pub(crate) rests_until: Moment,
    /// The rest ends early at this percentage of the checkpoint thresholds.
    pub(super) rest_ends_at: u64,
    /// The state's size at the newest checkpoint that this process made.
    pub(crate) state_bytes: Option<u64>,
    /// Bytes of entries handed out since the last capture.
    pub(crate) bytes: usize,
    /// When the latest chunk of a snapshot arrived.
    pub(crate) last_chunk_at: Option<Moment>,
    /// The snapshot that is being installed.
    pub(crate) installing: Option<(Position, Membership)>,
    /// Entries after this index are kept for lagging members. Set by the leader's heartbeats.
    pub(crate) kept_after: Index,
    /// Whether the log may have extra entries, such as those that were kept for lagging members.
    pub(crate) keeps_more: bool,
    /// Whether the disk is short of space. If so, no entries are kept for lagging members.
    pub(crate) short_of_space: bool,
    /// The followers last reported as needing a snapshot. `None` forces a new report.
    pub(crate) reported_snapshots: Option<Vec<NodeId>>,
}

impl Compaction {
    /// For a node that starts from the checkpoint of this index.
    pub(crate) fn at(checkpoint: Index) -> Self {
        // Extra entries may have been kept for a lagging member before the restart.
        Self { checkpoint, reported_snapshots: Some(vec![]), keeps_more: true, ..Self::default() }
    }
}

/// The rest (a pause) after a checkpoint ends early when the new entries or bytes reach a
/// percentage of their threshold. The percentage is drawn from this range each time. All nodes
/// apply the same entries, so with a fixed value they would always make checkpoints together and
/// slow down a whole quorum.
const REST_ENDS_AT: std::ops::RangeInclusive<u64> = 300..=500;

impl Node {
    /// Whether the state that the log builds on is lost or wrong. The node can still vote and
    /// acknowledge entries, but cannot apply them until it gets a snapshot.
    pub(crate) fn lacks_state(&self) -> bool {
        self.applying.handed < self.log.base().index || self.has_wrong_state()
    }

    /// Whether the state is missing or being replaced. No entries are applied meanwhile.
    pub(crate) fn awaits_state(&self) -> bool {
        self.compaction.installing.is_some() || self.lacks_state()
    }

    /// Whether a snapshot is arriving. It covers the pending entries, so applying pauses. Applying
    /// resumes if the chunks stop or this node campaigns.
    pub(crate) fn expects_state(&self, now: Moment) -> bool {
        let comes = |last: Moment| now.since(last) < self.config.election_timeout;
        matches!(self.role, Role::Follower) && self.compaction.last_chunk_at.is_some_and(comes)
    }

    /// Whether a checkpoint is being made.
    #[must_use]
    pub fn is_capturing(&self) -> bool {
        self.compaction.capturing
    }

    /// The percentage of a threshold at which a checkpoint is due now; `None` while none may begin.
    #[must_use]
    pub fn checkpoint_due_at(&self, now: Moment) -> Option<u64> {
        let Compaction { capturing, rests_until, rest_ends_at, .. } = self.compaction;
        let percent = if now < rests_until { rest_ends_at } else { 100 };
        (!capturing && !self.is_loading()).then_some(percent)
    }

    /// Schedules a checkpoint for the next drain, or for when the current checkpoint is done.
    pub(crate) fn checkpoint_asked(&mut self) {
        self.compaction.asked = true;
    }

    pub(crate) fn checkpoint_damaged(&mut self) {
        self.compaction.is_damaged = true;
        self.checkpoint_asked();
    }

    /// Covers the damaged entries with a checkpoint, and then trims them. They are not kept for
    /// lagging members, which get a snapshot instead.
    pub(crate) fn log_damaged(&mut self, through: Index) {
        if self.awaits_state() || through > self.applying.applied.min(self.disk.handed_last) {
            return;
        }
        if through > self.compaction.checkpoint {
            self.compaction.asked |= !self.compaction.capturing;
            return;
        }
        if through >= self.log.first_index() {
            self.log.compact(through);
        }
        self.out.trim = self.out.trim.max(Some(through));
    }

    /// The log keeps its entries, and the next checkpoint begins as soon as the state may be used.
    pub(crate) fn capture_failed(&mut self) {
        self.compaction.capturing = false;
        self.checkpoint_asked();
    }

    /// Whether to make a checkpoint after the entries of this drain are applied.
    pub(crate) fn capture(&mut self, now: Moment) -> bool {
        let Compaction { capturing, asked, .. } = self.compaction;
        let due =
            self.checkpoint_due_at(now).is_some_and(|at| self.reached_checkpoint_threshold(at));
        if capturing || self.awaits_state() || !(due || asked) {
            return false;
        }
        let is_damaged = std::mem::take(&mut self.compaction.is_damaged);
        let is_new = self.applying.handed > self.compaction.checkpoint || is_damaged;
        self.compaction.asked = false;
        self.compaction.bytes = 0;
        // Without new entries, the previous checkpoint is still current.
        self.compaction.capturing = is_new;
        is_new
    }

    /// Whether a checkpoint is due, or will be due when the pause after the last checkpoint ends.
    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.compaction.asked || self.reached_checkpoint_threshold(100)
    }

    /// Whether the new entries or bytes have reached `percent` of their checkpoint threshold.
    fn reached_checkpoint_threshold(&self, percent: u64) -> bool {
        let of = |limit: u64| limit.saturating_mul(percent) / 100;
        let Config { snapshot_entries, snapshot_bytes, .. } = self.config;
        let entries = self.applying.handed.0.saturating_sub(self.compaction.checkpoint.0);
        entries >= of(snapshot_entries) || self.compaction.bytes as u64 >= of(snapshot_bytes as u64)
    }

    /// Handles a durable checkpoint: the log may now drop the entries that it covers.
    pub(crate) fn captured(&mut self, now: Moment, position: Position, rest: Duration) {
        assert!(position.index <= self.applying.handed, "a checkpoint of what was not handed out");
        let compaction = &mut self.compaction;
        compaction.capturing = false;
        compaction.checkpoint = compaction.checkpoint.max(position.index);
        self.rest_from_checkpoints(now, position, rest);
        self.trim(now);
    }

    /// Starts the pause before the next checkpoint; see [`REST_ENDS_AT`].
    fn rest_from_checkpoints(&mut self, now: Moment, position: Position, rest: Duration) {
        let mut chance = Random::new(self.config.seed ^ position.index.0);
        let (least, most) = REST_ENDS_AT.into_inner();
        self.compaction.rests_until = now + rest;
        self.compaction.rest_ends_at = least + chance.below(most - least + 1);
    }

    /// Drops the entries that a durable checkpoint covers, except the newest ones and those that a
    /// member still needs.
    pub(crate) fn trim(&mut self, now: Moment) {
        if self.awaits_state() {
            return;
        }
        let applied = self.applying.applied;
        // A snapshot may cover entries that have not been handed to the disk yet.
        let limit = self.compaction.checkpoint.min(applied).min(self.disk.handed_last);
        let entries = self.config.trailing_entries;
        let bytes = self.config.snapshot_bytes as u64;
        let needless = self.log.before_the_tail(entries, bytes).min(limit);
        let kept = self.kept_after(now);
        self.compaction.keeps_more = kept < needless;
        let to = needless.min(kept);
        if to >= self.log.first_index() {
            self.log.compact(to);
            self.out.trim = Some(to);
        }
    }

    // ---- the leader's side ----

    /// Records that a snapshot is being sent. The entries after it are kept; otherwise the follower
    /// would need another snapshot right away.
    pub(crate) fn snapshot_started(&mut self, peer: NodeId, index: Index) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
            && progress.needs_snapshot()
        {
            progress.snapshot = Some(index);
        }
    }

    /// Resumes replication from the log once the follower has the snapshot.
    pub(crate) fn snapshot_sent(&mut self, peer: NodeId, index: Index) {
        let last = self.log.last().index;
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
            && progress.needs_snapshot()
            && index <= last
        {
            progress.snapshot_installed(index);
            // Report the list again: the follower may need another snapshot at once.
            self.compaction.reported_snapshots = None;
            self.note(Note::SnapshotSent { peer, index });
        }
    }

    /// Falls back to sending the log, if it has all the entries that the follower lacks. The
    /// follower may have no room for a snapshot.
    pub(crate) fn snapshot_failed(&mut self, peer: NodeId) {
        let begin = self.log.begin();
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
            && progress.state == ProgressState::Snapshot
            && !progress.wants_snapshot
            && progress.match_index >= begin
        {
            progress.snapshot_installed(progress.match_index);
        }
    }

    /// Handles a request for a snapshot from a follower that has lost its state.
    pub(crate) fn snapshot_wanted(&mut self, from: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&from)
            && !progress.wants_snapshot
        {
            progress.wants_snapshot = true;
            self.note(Note::NeedsSnapshot { peer: from });
        }
    }

    /// The followers that need a snapshot, if that list has changed.
    pub(crate) fn snapshots_due(&mut self) -> Option<Vec<NodeId>> {
        // A snapshot from before a member was added is of no use to it.
        let applied = self.applying.applied;
        let comes =
            |id: NodeId| self.membership.member(id).is_none_or(|member| applied >= member.added);
        let due: Vec<NodeId> = match &self.role {
            _ if self.has_wrong_state() => vec![],
            Role::Leader(leader) => {
                let needing = leader.progress.iter().filter(|(_, p)| p.needs_snapshot());
                needing.map(|(id, _)| *id).filter(|id| comes(*id)).collect()
            }
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => vec![],
        };
        let news = self.compaction.reported_snapshots.as_ref() != Some(&due);
        news.then(|| self.compaction.reported_snapshots.insert(due).clone())
    }

    // ---- the follower's side ----

    /// The lowest last index of a snapshot that this node can use. An older snapshot would move the
    /// state backwards or leave a gap before the log.
    pub(crate) fn snapshot_floor(&self) -> Index {
        let reached = self.log.base().index.max(self.applying.handed);
        if self.lacks_state() { reached } else { self.commit.next() }
    }

    /// Decides whether to install a snapshot that has arrived completely.
    pub(crate) fn snapshot_received(&mut self, position: Position, membership: Membership) {
        // A candidate may win, and a leader's log must never be replaced.
        let follows = matches!(self.role, Role::Follower);
        let useful = position.index >= self.snapshot_floor();
        // A blank node that the snapshot lists as a voter has lost its disk (see `is_blank`).
        let own = !self.is_blank() || !membership.votes(self.config.id);
        let agrees = !self.diverges_from([position]);
        let accept = agrees && useful && follows && own && self.compaction.installing.is_none();
        if accept {
            self.compaction.installing = Some((position, membership));
        }
        self.out.install = Some(Install { position, accept });
    }

    /// Handles an installed snapshot, which is now this node's checkpoint and state. The log is
    /// kept if it contains the snapshot's last entry, and discarded otherwise (Raft §7).
    pub(crate) fn installed(&mut self, now: Moment, position: Position, rest: Duration) {
        let Some((expected, membership)) = self.compaction.installing.take() else {
            panic!("a snapshot up to {position} was installed, and none was accepted");
        };
        assert!(expected == position, "installed {position} instead of {expected}");
        assert!(!matches!(self.role, Role::Leader(_)), "a leader installs a snapshot");
        // The snapshot may arrive before any message of its term, and the log must never be newer
        // than the node's term.
        if position.term > self.term() {
            self.follow(now, position.term, None);
        }
        // Later entries stay valid if the log contains the snapshot's last entry (Raft §7).
        let keeps = self.log.term_at(position.index) == Some(position.term);
        if !keeps {
            let commit = self.commit;
            assert!(position.index > commit, "{position} conflicts with the commit {commit}");
            self.log.reset(position);
            self.disk.reset(position.index);
            self.out.truncate_from = None;
            self.out.reset = Some(position);
        }
        self.log.set_base_membership(membership);
        self.commit = self.commit.max(position.index);
        self.applying = Applying::at(position.index);
        self.loading.piece.clear();
        self.compaction.checkpoint = self.compaction.checkpoint.max(position.index);
        self.compaction.bytes = 0;
        // A kept log is trimmed at a heartbeat, because the next checkpoint may be far off.
        self.compaction.keeps_more |= keeps;
        self.compaction.last_chunk_at = None;
        // The new state may differ in size from the old one.
        self.compaction.state_bytes = None;
        self.rest_from_checkpoints(now, position, rest);
        self.adopt_membership();
        self.note(Note::Installed { position, reset: !keeps });
        if let Some(leader) = self.leader {
            let outcome = AppendOutcome::Accepted(position.index);
            let prev = Index(0);
            let reply = Message::AppendEntriesReply { term: self.term(), prev, outcome };
            self.send_when_durable(leader, reply);
        }
    }
}
