//! Keeping the log short: checkpoints, trimming, and snapshots for followers that are too far
//! behind (Raft §7, dissertation §5.1).
//!
//! ```text
//!   enough applied ─► capture ─► Captured (durable) ─► trim: the log keeps a tail behind it
//!         └── after a rest, if the last one took long
//!
//!   a follower's next entry is compacted ─► snapshots: [it] ─► ... ─► SnapshotSent ─► probe on
//!
//!   SnapshotReceived ─► install ─► Installed: durable, and the state ─► reset of the log, if it
//!   does not hold the snapshot's last entry ─► acknowledged once that is durable
//! ```
//!
//! The order is what makes each step safe to crash in: the snapshot is this node's durable
//! checkpoint before its log changes, and a checkpoint that the log does not hold makes the
//! log obsolete at the next start ([`Boot::reconciled`](super::Boot::reconciled)).
//!
//! A snapshot is of committed entries, so it does not matter who sent it, or in which term.

use std::time::Duration;

use super::config::Config;
use super::effects::Install;
use super::message::{AppendOutcome, Message};
use super::node::{Node, Role};
use super::notes::Note;
use super::progress::ProgressState;
use super::random::Random;
use crate::types::{Index, Membership, Moment, NodeId, Position};

/// Where this node is with its checkpoints, and with a snapshot that it gets.
#[derive(Debug, Default)]
#[cfg_attr(feature = "search", derive(Clone))]
pub(super) struct Compaction {
    /// The newest durable checkpoint holds everything up to here.
    pub(super) checkpoint: Index,
    /// A checkpoint is being made.
    pub(super) capturing: bool,
    /// An operator wants one, however little there is for it.
    pub(super) asked: bool,
    /// Before that a checkpoint is due only where there is much for it.
    pub(super) rests_until: Moment,
    /// The rest ends early once so many percent of what asks for a checkpoint are there.
    pub(super) rest_ends_at: u64,
    /// The bytes of the state at the newest checkpoint since the start.
    pub(super) state_bytes: Option<u64>,
    /// Bytes of entries handed out since the last capture.
    pub(super) bytes: usize,
    /// When a part of a snapshot came in last.
    pub(super) comes: Option<Moment>,
    /// The snapshot that is being installed.
    pub(super) installing: Option<(Position, Membership)>,
    /// The log behind this entry is kept for who lags, as the leader said last.
    pub(super) kept_behind: Index,
    /// More of the log is kept for them than would be otherwise.
    pub(super) keeps_more: bool,
    /// The disk is: then nothing is kept for who lags.
    pub(super) short_of_space: bool,
    /// Who was last said to need a snapshot; nothing once that must be said again.
    pub(super) told: Option<Vec<NodeId>>,
}

/// The rest after a checkpoint ends early once so many percent of the entries or bytes are there
/// that ask for one; how many is drawn after each. All nodes apply the same entries, so otherwise
/// they would make their checkpoints at the same moment, for ever, and each of these would slow
/// down a whole quorum.
const REST_ENDS_AT: std::ops::RangeInclusive<u64> = 300..=500;

impl Node {
    /// Whether there is a log and no state under it: the checkpoint was lost. Nothing can be
    /// applied before a snapshot comes; votes and acknowledgements are as good as ever.
    pub(super) fn lacks_state(&self) -> bool {
        self.applying.handed < self.log.base().index
    }

    /// Nothing is applied meanwhile: the state below is about to be replaced, or missing.
    pub(super) fn awaits_state(&self) -> bool {
        self.compaction.installing.is_some() || self.lacks_state()
    }

    /// Nothing is applied either while parts of a snapshot come in: it holds all of that. Where no
    /// more come, or this node is to lead, it is applied after all.
    pub(super) fn expects_state(&self, now: Moment) -> bool {
        let comes = |last: Moment| now.since(last) < self.config.election_timeout;
        matches!(self.role, Role::Follower) && self.compaction.comes.is_some_and(comes)
    }

    /// It is made with the next drain, or behind the one that is being made.
    pub(super) fn checkpoint_asked(&mut self) {
        self.compaction.asked = true;
    }

    /// Whether to make a checkpoint behind what is handed out with this drain.
    pub(super) fn capture(&mut self, now: Moment) -> bool {
        let Compaction { capturing, asked, rests_until, rest_ends_at, .. } = self.compaction;
        let due = self.has_for_checkpoint(if now < rests_until { rest_ends_at } else { 100 });
        let due = due && !self.is_loading();
        if capturing || self.awaits_state() || !(due || asked) {
            return false;
        }
        let is_new = self.applying.handed > self.compaction.checkpoint;
        self.compaction.asked = false;
        self.compaction.bytes = 0;
        // Where nothing came since the last one, that one is as good.
        self.compaction.capturing = is_new;
        is_new
    }

    /// Whether a checkpoint is due, or will be once the rest from the last one is over.
    pub(super) fn wants_checkpoint(&self) -> bool {
        self.compaction.asked || self.has_for_checkpoint(100)
    }

    /// Whether so many percent of what asks for a checkpoint are there.
    fn has_for_checkpoint(&self, percent: u64) -> bool {
        let of = |limit: u64| limit.saturating_mul(percent) / 100;
        let Config { snapshot_entries, snapshot_bytes, .. } = self.config;
        let entries = self.applying.handed.0.saturating_sub(self.compaction.checkpoint.0);
        entries >= of(snapshot_entries) || self.compaction.bytes as u64 >= of(snapshot_bytes as u64)
    }

    /// A checkpoint is durable, so the log may let go of what it holds.
    pub(super) fn captured(&mut self, now: Moment, position: Position, rest: Duration) {
        assert!(position.index <= self.applying.handed, "a checkpoint of what was not handed out");
        let compaction = &mut self.compaction;
        compaction.capturing = false;
        compaction.checkpoint = compaction.checkpoint.max(position.index);
        self.rest_from_checkpoints(now, position, rest);
        self.trim(now);
    }

    /// The next one waits, and ends its rest early where much has come; see [`REST_ENDS_AT`].
    fn rest_from_checkpoints(&mut self, now: Moment, position: Position, rest: Duration) {
        let mut chance = Random::new(self.config.seed ^ position.index.0);
        let (least, most) = REST_ENDS_AT.into_inner();
        self.compaction.rests_until = now + rest;
        self.compaction.rest_ends_at = least + chance.below(most - least + 1);
    }

    /// Lets go of what a durable checkpoint holds, but for a tail and for what a member lacks.
    pub(super) fn trim(&mut self, now: Moment) {
        if self.awaits_state() {
            return;
        }
        let applied = self.applying.applied;
        // A snapshot may hold what the log has in memory and the disk has not got yet.
        let limit = self.compaction.checkpoint.min(applied).min(self.disk.handed_last);
        let entries = self.config.trailing_entries;
        let bytes = self.config.snapshot_bytes as u64;
        let needless = self.log.before_the_tail(entries, bytes).min(limit);
        let kept = self.kept_behind(now);
        self.compaction.keeps_more = kept < needless;
        let to = needless.min(kept);
        if to >= self.log.first_index() {
            self.log.compact(to);
            self.out.trim = Some(to);
        }
    }

    // ---- the leader's side ----

    /// A snapshot is on its way. The log behind its last entry is kept until the follower has it, or it would
    /// need the next one.
    pub(super) fn snapshot_started(&mut self, peer: NodeId, index: Index) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
            && progress.needs_snapshot()
        {
            progress.snapshot = Some(index);
        }
    }

    /// The follower has it, and gets what follows from the log.
    pub(super) fn snapshot_sent(&mut self, peer: NodeId, index: Index) {
        let last = self.log.last().index;
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
            && progress.needs_snapshot()
            && index <= last
        {
            progress.snapshot_installed(index);
            // Whether it needs another one at once or none any more is said again.
            self.compaction.told = None;
            self.note(Note::SnapshotSent { peer, index });
        }
    }

    /// Where the log holds what it lacks, it gets that after all: it may have no room for the state.
    pub(super) fn snapshot_failed(&mut self, peer: NodeId) {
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

    /// A follower has a log, and no state under it: it cannot apply what it gets.
    pub(super) fn snapshot_wanted(&mut self, from: NodeId) {
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&from)
            && !progress.wants_snapshot
        {
            progress.wants_snapshot = true;
            self.note(Note::NeedsSnapshot { peer: from });
        }
    }

    /// Who is to be sent a snapshot, if that has changed.
    pub(super) fn snapshots_due(&mut self) -> Option<Vec<NodeId>> {
        // A snapshot from before a member was added is of no use to it.
        let applied = self.applying.applied;
        let comes =
            |id: NodeId| self.membership.member(id).is_none_or(|member| applied >= member.added);
        let due: Vec<NodeId> = match &self.role {
            Role::Leader(leader) => {
                let needing = leader.progress.iter().filter(|(_, p)| p.needs_snapshot());
                needing.map(|(id, _)| *id).filter(|id| comes(*id)).collect()
            }
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => vec![],
        };
        let news = self.compaction.told.as_ref() != Some(&due);
        news.then(|| self.compaction.told.insert(due).clone())
    }

    // ---- the follower's side ----

    /// The first index that a snapshot must hold to be of any use here. An older one would
    /// move the state back, or leave a gap below the log.
    pub(super) fn snapshot_floor(&self) -> Index {
        if self.lacks_state() { self.log.base().index } else { self.commit.next() }
    }

    /// A snapshot has come in whole. Says whether it is to become the checkpoint and the state.
    pub(super) fn snapshot_received(&mut self, position: Position, membership: Membership) {
        // Who campaigns may win: a leader's log is never replaced.
        let follows = matches!(self.role, Role::Follower);
        let useful = position.index >= self.snapshot_floor();
        // Whom a snapshot names as a voter had a log when it was made (see `is_blank`).
        let own = !self.is_blank() || !membership.votes(self.config.id);
        let accept = useful && follows && own && self.compaction.installing.is_none();
        if accept {
            self.compaction.installing = Some((position, membership));
        }
        self.out.install = Some(Install { position, accept });
    }

    /// The snapshot is this node's checkpoint and state. The log goes on where it holds the
    /// snapshot's last entry, and is replaced where it does not (Raft §7).
    pub(super) fn installed(&mut self, now: Moment, position: Position, rest: Duration) {
        let Some((expected, membership)) = self.compaction.installing.take() else {
            panic!("a snapshot up to {position} was installed, and none was accepted");
        };
        assert!(expected == position, "installed {position} instead of {expected}");
        assert!(!matches!(self.role, Role::Leader(_)), "a leader installs a snapshot");
        // It may come before any message of its term: a log is never newer than the term.
        if position.term > self.term() {
            self.follow(now, position.term, None);
        }
        // Entries behind it are good where the log has its last one (Raft §7).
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
        self.applying.jump(position.index);
        self.loading.piece.clear();
        self.compaction.checkpoint = self.compaction.checkpoint.max(position.index);
        self.compaction.bytes = 0;
        self.compaction.comes = None;
        // It may be of another size than what this node had.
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
