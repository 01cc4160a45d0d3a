//! Nodes compare their states. One that differs from an agreeing majority puts itself in
//! *quarantine*: it still votes and stores the log, but applies, serves and leads no more.
//!
//! ```text
//!   Trusted ─ outvoted ─► Found ─ set aside ─► Healing ─ snapshot ─► Healed ─ outvoted ─► Repeated
//! ```
//!
//! Each node judges only itself, by the reports that its peers send every two seconds. No node can
//! stop another, and reports from quarantine do not count, so the majority stays in service. With
//! mixed versions, during a change of members, or without a majority, a difference is only a warning.
//!
//! Only some indexes are compared, so a wrong value that is overwritten at once can go unseen. So
//! does a bug that acts alike on all nodes.
//!
//! A node whose memory does not match its own hashes needs no majority. It goes into quarantine at
//! once, and [rebuilds](crate::state_rebuild) its state from its checkpoint and its log. If they
//! are damaged too, it asks for a snapshot. A restart would also rebuild the state, so this finding
//! is not stored.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_protocol::types::{Index, Moment, NodeId};
use quorate_raft::{Status, Trust};
use quorate_sync::Published;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

mod hashes;
mod peers;
#[cfg(test)]
mod tests;

use hashes::{Hashes, Report};
pub use hashes::{WIDEST_STRIDE, stride};
use peers::Peers;

/// The file in the data directory that keeps a node's [`QuarantineState`].
pub const FILE: &str = "quarantine.toml";

/// What has been found about a node's state, and what was done about it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Nothing is known against it.
    #[default]
    Trusted,
    /// It is wrong, and has to be set aside.
    Found,
    /// It is set aside, and the node waits for a snapshot.
    Healing,
    /// A snapshot has replaced it.
    Healed,
    /// It is wrong again, and the node waits for an operator.
    Repeated,
    /// All voters were in quarantine at once, so none could heal. The node serves, and only warns.
    Contested,
}

impl Stage {
    const ALL: [Self; 6] =
        [Self::Trusted, Self::Found, Self::Healing, Self::Healed, Self::Repeated, Self::Contested];

    /// What Raft may do with the state.
    #[must_use]
    pub fn trust(self) -> Trust {
        match self {
            Self::Trusted | Self::Healed | Self::Contested => Trust::Full,
            Self::Found | Self::Repeated => Trust::Withdrawn,
            Self::Healing => Trust::AfterSnapshot,
        }
    }

    /// Whether the node must not use its state.
    #[must_use]
    pub fn is_quarantine(self) -> bool {
        self.trust() != Trust::Full
    }
}

/// What a node keeps across a restart. An overwrite can erase a difference, so it may not be found
/// again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantineState {
    /// The stage.
    pub stage: Stage,
    /// What showed that the state was wrong.
    pub cause: String,
}

/// Which states are copies of a leader's, by the indexes of their snapshots. A node keeps this across
/// a restart, or a wrong leader and its copy could outvote the only node that is right.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copies {
    own: u64,
    /// The peers that have agreed with this node after such a snapshot.
    confirmed: BTreeMap<u64, u64>,
}

/// Whether a node's memory is damaged, and where its next state comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Memory {
    Intact,
    Rebuilding,
    NeedsLeader,
}

/// A node's side of the comparison. Any thread may use it, and none waits.
#[derive(Debug)]
pub struct CorruptionCheck {
    version: u32,
    own: Hashes,
    copied_at: AtomicU64,
    peers: Published<Peers>,
    /// A place in [`Stage::ALL`]. Every read asks for it.
    stage: AtomicUsize,
    cause: Published<String>,
    /// A [`Memory`], and what showed the damage.
    memory: AtomicUsize,
    damage: Published<String>,
}

impl Default for CorruptionCheck {
    fn default() -> Self {
        Self {
            version: hashes::low(xxh3_64(env!("CARGO_PKG_VERSION").as_bytes())),
            own: Hashes::default(),
            copied_at: AtomicU64::new(0),
            peers: Published::default(),
            stage: AtomicUsize::new(Stage::Trusted as usize),
            cause: Published::default(),
            memory: AtomicUsize::new(Memory::Intact as usize),
            damage: Published::default(),
        }
    }
}

impl CorruptionCheck {
    /// Records the state's hash. Call it at each multiple of a batch's [`stride`].
    pub fn record(&self, applied: Index, hash: u64) {
        self.own.record(applied, hash);
    }

    /// The report for a peer. `sent` is where the previous report to it ended, and is advanced.
    pub fn report(&self, sent: &mut Index) -> Vec<u8> {
        // Read before the hashes, so that those of a wrong state never appear as healed.
        let is_quarantined = self.trust() != Trust::Full;
        let copied_at = Index(self.copied_at.load(Ordering::Acquire));
        let mut report = Report::of(&self.own, *sent);
        report.version = self.version;
        report.is_quarantined = is_quarantined;
        report.copied_at = copied_at;
        *sent = report.latest;
        report.encode()
    }

    /// Takes a peer's report, and judges this node. Returns whether the stage has changed.
    pub fn hear(&self, now: Moment, raft: &Status, peer: NodeId, bytes: &[u8]) -> bool {
        let Some(report) = Report::decode(bytes) else { return false };
        let stage = self.stage();
        self.peers.update(|peers| {
            peers.hear(now, peer, &report);
            peers.compare(&self.own, &raft.membership);
        });
        let next = match stage {
            Stage::Trusted => Stage::Found,
            Stage::Healed => Stage::Repeated,
            Stage::Found | Stage::Healing | Stage::Repeated => {
                return self.has_no_voter_left(now, raft) && self.advance(stage, Stage::Contested);
            }
            Stage::Contested => return false,
        };
        let Some(cause) = self.proof(now, raft) else { return false };
        self.cause.set(cause);
        self.advance(stage, next)
    }

    /// What shows that the state is wrong, if a majority can go on without it.
    fn proof(&self, now: Moment, raft: &Status) -> Option<String> {
        let peers = self.peers.get();
        let members = &raft.membership;
        let is_settled = raft.membership_committed && !members.is_joint();
        let others_serve = members.reached(|id| peers.is_quarantined(now, id) == Some(false));
        if !is_settled || !others_serve || !peers.all_run(now, self.version) {
            return None;
        }
        peers.outvote(now, &self.own, members).filter(|_| self.is_memory(Memory::Intact))
    }

    fn has_no_voter_left(&self, now: Moment, raft: &Status) -> bool {
        let is_out = |id| id == raft.id || self.is_quarantined(now, id);
        let members = &raft.membership;
        members.votes(raft.id) && members.voters().count() > 1 && members.voters().all(is_out)
    }

    /// What Raft may do with the state. Unless it is `Full`, the node is in quarantine.
    pub fn trust(&self) -> Trust {
        match self.stage().trust() {
            Trust::Full if self.is_memory(Memory::Intact) => Trust::Full,
            Trust::Full if self.is_memory(Memory::Rebuilding) => Trust::Withdrawn,
            Trust::Full => Trust::AfterSnapshot,
            other @ (Trust::Withdrawn | Trust::AfterSnapshot) => other,
        }
    }

    /// Notes that the state's bytes in memory no longer match its hash. No peer could see that.
    pub fn note_damage(&self, cause: &str) {
        self.damage.set(cause.to_owned());
        self.move_memory(Memory::Intact, Memory::Rebuilding);
    }

    /// The damage in memory, until the state is replaced.
    pub fn damage(&self) -> Option<String> {
        (!self.is_memory(Memory::Intact)).then(|| self.damage.copy())
    }

    /// Whether the node should rebuild its state from its own files. It should not if it was outvoted
    /// too, since those files may hold the wrong state.
    pub fn wants_rebuild(&self) -> bool {
        !self.is_memory(Memory::Intact) && !self.stage().is_quarantine()
    }

    /// Notes that the node's own files give no state, so that it asks for a snapshot.
    pub fn note_failed_rebuild(&self) {
        self.move_memory(Memory::Rebuilding, Memory::NeedsLeader);
    }

    /// Call it once readers see a state that has replaced the damaged one.
    pub fn note_replaced(&self, applied: Index, hash: u64) {
        self.own.clear();
        self.own.record(applied, hash);
        self.peers.update(Peers::forget_differences);
        if let Some(cause) = self.damage() {
            self.cause.set(cause);
            self.advance(Stage::Trusted, Stage::Healed);
            self.memory.store(Memory::Intact as usize, Ordering::Release);
        }
    }

    fn is_memory(&self, memory: Memory) -> bool {
        self.memory.load(Ordering::Acquire) == memory as usize
    }

    fn move_memory(&self, from: Memory, to: Memory) {
        let order = Ordering::SeqCst;
        _ = self.memory.compare_exchange(from as usize, to as usize, order, order);
    }

    /// Notes that the wrong state is set aside, so that a snapshot may replace it.
    pub fn note_set_aside(&self) {
        self.advance(Stage::Found, Stage::Healing);
    }

    /// Call it once readers see the state of a snapshot, and before the replica hears of that.
    pub fn note_snapshot(&self, applied: Index, hash: u64) {
        self.copied_at.store(applied.0, Ordering::Release);
        self.note_replaced(applied, hash);
        self.advance(Stage::Healing, Stage::Healed);
    }

    /// Notes that an operator has removed the [`FILE`], which had this stage.
    pub fn acknowledge(&self, stage: Stage) {
        match stage {
            Stage::Repeated => _ = self.advance(stage, Stage::Found),
            Stage::Healed | Stage::Contested => _ = self.advance(stage, Stage::Trusted),
            Stage::Trusted | Stage::Found | Stage::Healing => {}
        }
    }

    /// The peers whose states have differed from this node's for that long, each with the first
    /// index that showed it.
    pub fn differences(&self, lasting: Duration) -> Vec<(NodeId, Index)> {
        self.peers.get().differences(lasting).collect()
    }

    /// Whether a peer has lately reported that it is in quarantine.
    pub fn is_quarantined(&self, now: Moment, peer: NodeId) -> bool {
        self.peers.get().is_quarantined(now, peer) == Some(true)
    }

    /// What to store, whenever it has changed.
    pub fn copies(&self) -> Copies {
        let confirmed = self.peers.get().confirmed.clone();
        Copies { own: self.copied_at.load(Ordering::Acquire), confirmed }
    }

    /// Goes on from what was stored. Call it before the first report.
    pub fn resume_copies(&self, stored: &Copies) {
        self.copied_at.store(stored.own, Ordering::Release);
        self.peers.update(|peers| peers.confirmed.clone_from(&stored.confirmed));
    }

    /// The present stage.
    pub fn stage(&self) -> Stage {
        Stage::ALL.get(self.stage.load(Ordering::Acquire)).copied().unwrap_or_default()
    }

    /// What to store, whenever it has changed.
    pub fn quarantine_state(&self) -> QuarantineState {
        QuarantineState { stage: self.stage(), cause: self.cause.copy() }
    }

    /// Goes on from what was stored. Call it before the node serves.
    pub fn resume(&self, stored: QuarantineState) {
        self.cause.set(stored.cause);
        self.advance(Stage::Trusted, stored.stage);
    }

    fn advance(&self, from: Stage, to: Stage) -> bool {
        let order = Ordering::SeqCst;
        self.stage.compare_exchange(from as usize, to as usize, order, order).is_ok()
    }
}
