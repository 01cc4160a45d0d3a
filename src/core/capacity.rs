//! Decides the cluster's quota and the limits of its history.
//!
//! Every member holds the whole state, so the member with the least capacity sets the limits. Each
//! member reports its [`Capacity`] to the others, and the leader takes the lowest of each figure.
//! It records the result in the log, so that a new leader does not raise a limit before it has
//! heard from every member.
//!
//! The leader checks the quota just before it proposes a write, using the size of its applied
//! state. Writes that it has already accepted are still executed, so they can take the size beyond
//! the quota. [`full_store`](crate::full_store) says which writes a full store still accepts.

use std::collections::BTreeMap;

use quorate_protocol::types::{Membership, NodeId};
use quorate_state::kv::{Reach, Retention};

/// A store whose data and history together are smaller than this needs no retention, unless its
/// history is filling up. Without a retention, it has no files of values.
const SMALL_STORE_BYTES: u64 = 16 << 20;

/// A small node gives the history a tenth of its memory, up to this much.
const SMALL_HISTORY_BYTES: u64 = 64 << 20;

/// The least size limit for recent history, if the disks have room. It holds 13 minutes of writes at
/// 2 MB a second.
const RECENT_BYTES: u64 = 1_536 << 20;

/// The memory that the history borrows changes in this many steps, since each takes a log entry.
const BORROWING_STEPS: u64 = 16;

/// Half of the memory that a busy node needs even without any data.
const BASE_BYTES: u64 = 48 << 20;

/// The highest limit on the replies that all sessions keep.
const MOST_REPLY_BYTES: u64 = 256 << 20;

/// What one member can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The most data.
    pub quota_bytes: u64,
    /// The most memory for the history.
    pub history_memory_bytes: u64,
    /// The most disk space for the history.
    pub history_disk_bytes: u64,
    /// Whether its process has nearly used up its memory, whatever the data's size is.
    pub lacks_memory: bool,
}

impl Capacity {
    /// The length of the [encoded](Self::encode) form.
    pub const BYTES: usize = 32;

    /// No limits.
    pub const UNLIMITED: Self = Self {
        quota_bytes: u64::MAX,
        history_memory_bytes: u64::MAX,
        history_disk_bytes: u64::MAX,
        lacks_memory: false,
    };

    /// The default for a node with this much memory. The data gets half, because a node that receives
    /// a snapshot holds two states for a while. The rest is for the history, temporary data and the
    /// allocator's overhead.
    #[must_use]
    pub fn of_memory(bytes: u64) -> Self {
        Self {
            quota_bytes: (bytes / 2).saturating_sub(BASE_BYTES).max(bytes / 8),
            history_memory_bytes: (bytes / 16).max((bytes / 10).min(SMALL_HISTORY_BYTES)),
            ..Self::UNLIMITED
        }
    }

    /// The memory for the history on a node with this much `memory`: its own share, or a quarter of
    /// the unused quota if that is more. `used` bytes of `quota_bytes` are taken. So the history has
    /// given back what it borrowed long before the data needs it.
    #[must_use]
    pub fn history_memory(memory: u64, quota_bytes: u64, used: u64) -> u64 {
        let default = Self::of_memory(memory);
        let step = (quota_bytes.min(default.quota_bytes) / BORROWING_STEPS).max(1);
        let unused = (BORROWING_STEPS - 1).saturating_sub(used / step) * step;
        default.history_memory_bytes.max(unused / 4)
    }

    /// Returns this capacity with `lacks_memory` updated: the process uses `used` of `limit` bytes.
    /// A shortage begins at 90% of the limit and ends below 80%.
    #[must_use]
    pub fn measured(self, used: u64, limit: u64) -> Self {
        let tenths = if self.lacks_memory { 8 } else { 9 };
        Self { lacks_memory: used >= limit / 10 * tenths, ..self }
    }

    /// The fields as four numbers, big-endian.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let Self { quota_bytes, history_memory_bytes, history_disk_bytes, lacks_memory } = *self;
        let numbers = [quota_bytes, history_memory_bytes, history_disk_bytes, lacks_memory.into()];
        numbers.map(u64::to_be_bytes).concat()
    }

    /// Decodes the output of [`encode`](Self::encode). Other bytes may follow it.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let mut numbers = bytes.as_chunks::<8>().0.iter().map(|number| u64::from_be_bytes(*number));
        Some(Self {
            quota_bytes: numbers.next()?,
            history_memory_bytes: numbers.next()?,
            history_disk_bytes: numbers.next()?,
            lacks_memory: numbers.next()? != 0,
        })
    }

    fn min(self, other: Self) -> Self {
        Self {
            quota_bytes: self.quota_bytes.min(other.quota_bytes),
            history_memory_bytes: self.history_memory_bytes.min(other.history_memory_bytes),
            history_disk_bytes: self.history_disk_bytes.min(other.history_disk_bytes),
            lacks_memory: self.lacks_memory || other.lacks_memory,
        }
    }
}

/// A node's settings for the quota and the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    /// Whether an operator has chosen the quota. Such a quota can rise even if a member is silent.
    pub has_own_quota: bool,
    /// Whether an operator has chosen the history's size, which then is its only limit.
    pub has_own_history: bool,
    /// See [`Retention::recent_ms`].
    pub recent_ms: u64,
    /// The lowest limit on the replies that all sessions keep, however small the quota is.
    pub least_reply_bytes: u64,
}

impl Policy {
    /// A node's default for [`Self::least_reply_bytes`]: five full windows of small replies.
    pub const LEAST_REPLY_BYTES: u64 = 1 << 20;

    /// For a node whose capacity is [unlimited](Capacity::UNLIMITED).
    pub const UNLIMITED: Self = Self {
        has_own_quota: true,
        has_own_history: true,
        recent_ms: 0,
        least_reply_bytes: Self::LEAST_REPLY_BYTES,
    };
}

/// What one node knows of the members' capacities.
#[derive(Clone, Debug)]
pub struct Capacities {
    policy: Policy,
    node: NodeId,
    own: Capacity,
    reported: BTreeMap<NodeId, Capacity>,
}

impl Capacities {
    /// For a node that has heard no other yet.
    #[must_use]
    pub fn new(node: NodeId, own: Capacity, policy: Policy) -> Self {
        Self { policy, node, own, reported: BTreeMap::new() }
    }

    /// This node's settings.
    #[must_use]
    pub fn policy(&self) -> Policy {
        self.policy
    }

    /// What this node reports.
    #[must_use]
    pub fn own(&self) -> Capacity {
        self.own
    }

    /// Records a node's report. It may be this node's own.
    pub fn learn(&mut self, node: NodeId, capacity: Capacity) {
        if node == self.node {
            self.own = capacity;
        } else {
            self.reported.insert(node, capacity);
        }
    }

    /// Records that a node is silent, so that an operator can raise the quota while it is down.
    pub fn forget(&mut self, node: NodeId) {
        self.reported.remove(&node);
    }

    /// A member that has nearly used up its memory. A silent one does not count.
    #[must_use]
    pub fn lacking_memory(&self, members: &Membership) -> Option<NodeId> {
        let all = self.reported.iter().chain([(&self.node, &self.own)]);
        all.filter(|(id, it)| it.lacks_memory && members.member(**id).is_some())
            .map(|(id, _)| *id)
            .next()
    }

    /// The limit on the replies that all sessions keep, in a store with this quota.
    #[must_use]
    pub fn reply_bytes(&self, quota_bytes: u64) -> u64 {
        (quota_bytes / 8).min(MOST_REPLY_BYTES).max(self.policy.least_reply_bytes)
    }

    /// The limits that the cluster should have, given the history as applied here.
    #[must_use]
    pub fn wanted(&self, members: &Membership, history: &Reach) -> Retention {
        let others = || members.ids().filter(|id| *id != self.node);
        let heard = others().filter_map(|id| self.reported.get(&id).copied());
        let wanted = self.retention(heard.fold(self.own, Capacity::min), history.compacted > 0);
        let has_silent = others().any(|id| !self.reported.contains_key(&id));
        let Some(recorded) = history.retention.filter(|_| has_silent) else { return wanted };
        let most_quota = if self.policy.has_own_quota { u64::MAX } else { recorded.quota_bytes };
        Retention {
            recent_ms: wanted.recent_ms,
            recent_bytes: wanted.recent_bytes.min(recorded.recent_bytes),
            removal_bytes: wanted.removal_bytes.min(recorded.removal_bytes),
            memory_bytes: wanted.memory_bytes.min(recorded.memory_bytes),
            quota_bytes: wanted.quota_bytes.min(most_quota),
        }
    }

    /// The limits for the given capacity.
    fn retention(&self, least: Capacity, is_compacted: bool) -> Retention {
        let Capacity { quota_bytes, history_memory_bytes, history_disk_bytes, .. } = least;
        let Policy { has_own_quota, has_own_history, recent_ms, .. } = self.policy;
        let (recent_bytes, memory_bytes) = if has_own_history {
            (0, u64::MAX)
        } else {
            (size_limit(history_memory_bytes, quota_bytes, is_compacted), history_memory_bytes)
        };
        // A default quota reflects only the memory, so it does not limit the history on disk.
        let most =
            if has_own_quota { quota_bytes.min(history_disk_bytes) } else { history_disk_bytes };
        let recent_bytes = recent_bytes.min(most);
        let removal_bytes = quota_bytes.min(history_disk_bytes);
        Retention { recent_ms, recent_bytes, removal_bytes, memory_bytes, quota_bytes }
    }
}

/// The default limit on the size of recent history, if the disks have room. It is larger if a client
/// compacts, because that client expects all revisions after its compaction to stay.
pub(crate) fn size_limit(memory_bytes: u64, quota_bytes: u64, is_compacted: bool) -> u64 {
    RECENT_BYTES.max(if is_compacted { quota_bytes.max(memory_bytes) } else { memory_bytes })
}

/// Whether a leader should propose `wanted`, provided that all members can read such an entry. The
/// store has `size` bytes.
#[must_use]
pub fn is_due(wanted: &Retention, size: u64, history: &Reach) -> bool {
    let Some(bound) = history.bound else { return false };
    let Some(recorded) = history.retention else {
        let is_filling = history.is_cut || history.bytes > bound.min(wanted.memory_bytes) / 4;
        return (bound > 0 && is_filling) || size + history.bytes > SMALL_STORE_BYTES;
    };
    // Free disk space changes all the time, so ignore small differences.
    let differs = |one: u64, other: u64| one.abs_diff(other) > one.max(other) / 8;
    let Retention { recent_bytes, removal_bytes, .. } = recorded;
    Retention { recent_bytes, removal_bytes, ..*wanted } != recorded
        || differs(recent_bytes, wanted.recent_bytes)
        || differs(removal_bytes, wanted.removal_bytes)
}

/// Whether a leader should empty the history of a store at `revision`. A compaction keeps the changes
/// of its own revision, with all values that they deleted. If that is the newest revision and the disk
/// has no room for them, no further compaction could free it, since a full disk takes no new revision.
#[must_use]
pub fn must_empty_history(wanted: &Retention, revision: u64, history: &Reach) -> bool {
    /// Less would not help a full disk.
    const LEAST_BYTES: u64 = 1 << 20;
    let is_limited_by_disk = wanted.removal_bytes < wanted.quota_bytes;
    is_limited_by_disk
        && history.compacted == revision
        && history.bytes > wanted.removal_bytes.max(LEAST_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::types::Member;

    const GIB: u64 = 1 << 30;
    const DEFAULTS: Policy = Policy {
        has_own_quota: false,
        has_own_history: false,
        recent_ms: 900_000,
        ..Policy::UNLIMITED
    };

    fn of(quota_bytes: u64) -> Capacity {
        Capacity {
            quota_bytes,
            history_memory_bytes: quota_bytes / 8,
            history_disk_bytes: 99 * GIB,
            lacks_memory: false,
        }
    }

    fn three() -> Membership {
        Membership::of((1..=3).map(|id| Member::voter(NodeId(id), "", "")).collect())
    }

    #[test]
    fn the_history_is_emptied_only_if_a_compaction_of_all_leaves_more_than_the_disk_has_room_for() {
        let empties = |history_disk_bytes, compacted, bytes| {
            let known =
                Capacities::new(NodeId(1), Capacity { history_disk_bytes, ..of(GIB) }, DEFAULTS);
            let history = Reach { compacted, bytes, ..Reach::default() };
            must_empty_history(&known.wanted(&three(), &history), 7, &history)
        };
        assert!(empties(0, 7, GIB / 20));
        assert!(!empties(0, 6, GIB / 20), "the newest revision is not compacted");
        assert!(!empties(GIB / 10, 7, GIB / 20) && !empties(99 * GIB, 7, 2 * GIB));
        assert!(!empties(0, 7, 1_000));
    }

    #[test]
    fn the_smallest_member_sets_the_quota_and_a_former_one_does_not() {
        let mut known = Capacities::new(NodeId(1), of(4 * GIB), DEFAULTS);
        known.learn(NodeId(2), Capacity::decode(&of(GIB).encode()).unwrap());
        known.learn(NodeId(9), of(1));
        assert_eq!(known.wanted(&three(), &Reach::default()).quota_bytes, GIB);
    }

    #[test]
    fn a_member_lacks_memory_from_nine_tenths_down_to_eight_and_only_while_it_is_heard() {
        let mut capacity = of(GIB);
        let mut known = Capacities::new(NodeId(1), capacity, DEFAULTS);
        let lacking = [89, 90, 80, 79, 95].map(|used| {
            capacity = capacity.measured(used, 100);
            known.learn(NodeId(2), Capacity::decode(&capacity.encode()).unwrap());
            known.lacking_memory(&three()) == Some(NodeId(2))
        });
        assert_eq!(lacking, [false, true, true, false, true]);
        known.forget(NodeId(2));
        known.learn(NodeId(9), capacity);
        assert_eq!(known.lacking_memory(&three()), None);
        assert_eq!(Capacity::decode(&capacity.encode()[..24]), None);
    }

    #[test]
    fn a_default_quota_does_not_rise_while_a_member_is_silent() {
        let retention = Some(Retention { quota_bytes: GIB, ..Retention::default() });
        let history = Reach { retention, ..Reach::default() };
        for (has_own_quota, while_silent) in [(false, GIB), (true, 4 * GIB)] {
            let mut known =
                Capacities::new(NodeId(1), of(4 * GIB), Policy { has_own_quota, ..DEFAULTS });
            known.learn(NodeId(2), of(4 * GIB));
            assert_eq!(known.wanted(&three(), &history).quota_bytes, while_silent);
            known.learn(NodeId(3), of(2 * GIB));
            assert_eq!(known.wanted(&three(), &history).quota_bytes, 2 * GIB);
            known.forget(NodeId(3));
            assert_eq!(known.wanted(&three(), &history).quota_bytes, while_silent);
        }
    }

    #[test]
    fn a_client_that_compacts_gets_a_longer_history_as_far_as_the_disks_allow() {
        let mut known = Capacities::new(NodeId(1), of(8 * GIB), DEFAULTS);
        let limits = |known: &Capacities, compacted| {
            let wanted = known.wanted(&three(), &Reach { compacted, ..Reach::default() });
            (wanted.recent_bytes, wanted.memory_bytes)
        };
        assert_eq!(limits(&known, 0), (RECENT_BYTES, GIB));
        assert_eq!(limits(&known, 7), (8 * GIB, GIB));
        known.learn(NodeId(3), Capacity { history_disk_bytes: GIB, ..of(8 * GIB) });
        assert_eq!(limits(&known, 7), (GIB, GIB));
    }

    #[test]
    fn a_small_store_needs_no_retention_and_a_little_less_disk_no_new_one() {
        let wanted =
            Capacities::new(NodeId(1), of(GIB), DEFAULTS).wanted(&three(), &Reach::default());
        let history = Reach { bound: Some(64 << 20), bytes: 1 << 20, ..Reach::default() };
        assert!(!is_due(&wanted, 1 << 20, &history));
        assert!(is_due(&wanted, SMALL_STORE_BYTES, &history));
        assert!(is_due(&wanted, 0, &Reach { is_cut: true, ..history }));
        let history = Reach { retention: Some(wanted), ..history };
        let with = |recent_bytes| is_due(&Retention { recent_bytes, ..wanted }, 0, &history);
        assert_eq!((with(wanted.recent_bytes - 1_000), with(GIB / 2)), (false, true));
    }

    #[test]
    fn the_defaults_follow_from_the_memory() {
        for (memory, quota, history) in [(80, 10, 8), (800, 352, 64), (4_096, 2_000, 256)] {
            let it = Capacity::of_memory(memory << 20);
            assert_eq!((it.quota_bytes, it.history_memory_bytes), (quota << 20, history << 20));
        }
        let known = Capacities::new(NodeId(1), of(GIB), DEFAULTS);
        assert_eq!([0, GIB, 9 * GIB].map(|quota| known.reply_bytes(quota) >> 20), [1, 128, 256]);
        assert_eq!(known.wanted(&three(), &Reach::default()).recent_bytes, GIB * 3 / 2);
    }

    #[test]
    fn the_history_borrows_unused_quota_and_gives_it_back_as_the_data_grows() {
        let empty = |memory: u64| Capacity::history_memory(memory << 20, u64::MAX, 0) >> 20;
        assert_eq!([256, 1_024, 16_384].map(empty), [25, 108, 1_908]);
        for memory in [GIB / 4, GIB, 23 * GIB] {
            let Capacity { quota_bytes, history_memory_bytes: own, .. } =
                Capacity::of_memory(memory);
            let at = |used| Capacity::history_memory(memory, quota_bytes, used);
            for used in (0..=100).map(|percent| quota_bytes / 100 * percent) {
                assert!(
                    at(used) == own || used + at(used) < quota_bytes * 2 / 3,
                    "{memory}, {used}"
                );
            }
            assert_eq!([at(quota_bytes / 2), at(u64::MAX)], [own; 2]);
            assert_eq!(Capacity::history_memory(memory, 0, 0), own);
        }
    }

    #[test]
    fn a_retention_is_due_beyond_a_quarter_of_the_history_or_a_change_of_an_eighth() {
        let old = Retention {
            recent_bytes: 800,
            removal_bytes: 800,
            memory_bytes: 400,
            ..Retention::default()
        };
        let first = |(bound, bytes, size)| {
            is_due(&old, size, &Reach { bound: Some(bound), bytes, ..Reach::default() })
        };
        assert_eq!([(800, 100, 0), (0, 1, (16 << 20) - 1)].map(first), [false; 2]);
        assert_eq!([(800, 101, 0), (0, 1, 16 << 20)].map(first), [true; 2]);
        let history = Reach { bound: Some(1), retention: Some(old), ..Reach::default() };
        for (bytes, expected) in [(700, false), (699, true)] {
            assert_eq!(is_due(&Retention { recent_bytes: bytes, ..old }, 0, &history), expected);
            assert_eq!(is_due(&Retention { removal_bytes: bytes, ..old }, 0, &history), expected);
        }
        assert!(is_due(&Retention { quota_bytes: 1, ..old }, 0, &history));
    }
}
