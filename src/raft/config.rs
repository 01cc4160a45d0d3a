//! The settings and the recovered data that a [`Node`](super::Node) starts with.

use std::time::Duration;

use crate::types::{
    Entry, HardState, Index, Membership, NodeId, Payload, Position, Settled, Term, Unloaded,
};

/// A node's settings. The default limits suit both a laptop and a server.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// This node's priority. A leader hands over to a voter with a higher one.
    pub priority: u16,
    /// The leader's heartbeat interval.
    pub heartbeat: Duration,
    /// The shortest election timeout `T`; each election draws from `[T, 2T)`.
    pub election_timeout: Duration,
    /// The seed of this node's randomness.
    pub seed: u64,
    /// The most entries in one AppendEntries.
    pub batch_entries: usize,
    /// The most bytes in one AppendEntries. A larger entry is sent on its own.
    pub batch_bytes: usize,
    /// The most AppendEntries in flight to one follower.
    pub inflight_batches: usize,
    /// The most bytes in flight to one follower.
    pub inflight_bytes: usize,
    /// A follower with at least this many bytes in flight also gets fast heartbeats.
    pub backlog_bytes: usize,
    /// Proposals are refused while at least this many bytes of entries are uncommitted.
    pub uncommitted_bytes: usize,
    /// The most bytes of entries that may be queued at the state machine.
    pub apply_bytes: usize,
    /// The most bytes of committed entries that may wait for room in that queue. A leader then
    /// refuses proposals. What exceeds this and `memory_bytes` together is kept on disk only.
    pub unapplied_bytes: usize,
    /// The number of new entries that triggers a checkpoint.
    pub snapshot_entries: u64,
    /// The size of new entries that triggers a checkpoint, if it is reached first.
    pub snapshot_bytes: usize,
    /// How many of the newest entries the log keeps when it is trimmed, for followers that are
    /// slightly behind. Their size is limited to `snapshot_bytes`.
    pub trailing_entries: u64,
    /// The most bytes of entries that are kept in memory once they are applied and on disk.
    pub memory_bytes: usize,
    /// The most bytes of log that are kept on disk for members that lag or are receiving a
    /// snapshot, even if a checkpoint covers those entries.
    pub catch_up_bytes: u64,
    /// Whether a learner becomes a voter by itself once it has caught up.
    pub promote_learners: bool,
    /// How long a learner must stay caught up before it is promoted. It may lack up to
    /// [`Config::CAUGHT_UP`] entries, or the entries of the last two heartbeat intervals.
    pub promote_after: Duration,
    /// The pause between appends to a non-voting member, unless a full batch is ready. Fewer,
    /// larger appends put less load on the voters.
    pub learner_pause: Duration,
    /// The shortest pause between two messages that only announce a commit to a follower. With
    /// `None`, followers wait for the next append or heartbeat.
    pub announce_pause: Option<Duration>,
    /// Whether the leader may use a read lease (dissertation §6.4.1) for reads that allow it. Such
    /// reads skip the heartbeat round while a quorum has promised not to elect another leader. This
    /// setting and the election timeout must be the same on all nodes.
    pub lease_reads: bool,
    /// How much shorter the read lease is than the election timeout, in percent. The margin allows
    /// for clocks that run at different speeds.
    pub lease_margin_percent: u32,
}

impl Config {
    /// The defaults for a node.
    #[must_use]
    pub fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            priority: 0,
            heartbeat: Duration::from_millis(100),
            election_timeout: Duration::from_millis(500),
            seed,
            batch_entries: 1_024,
            batch_bytes: 1 << 20,
            inflight_batches: 64,
            inflight_bytes: 8 << 20,
            backlog_bytes: 16 << 10,
            uncommitted_bytes: 16 << 20,
            apply_bytes: 256 << 10,
            unapplied_bytes: 16 << 20,
            snapshot_entries: 100_000,
            snapshot_bytes: 64 << 20,
            trailing_entries: 10_000,
            memory_bytes: 16 << 20,
            catch_up_bytes: 4 << 30,
            promote_learners: true,
            promote_after: Duration::from_secs(5),
            learner_pause: Duration::from_millis(10),
            announce_pause: None,
            lease_reads: false,
            lease_margin_percent: 20,
        }
    }

    /// A server's [`Config::announce_pause`]. It keeps announcements rare under load.
    pub const ANNOUNCE_PAUSE: Duration = Duration::from_millis(10);

    /// The most entries that a learner may lack and still count as caught up.
    pub const CAUGHT_UP: u64 = 1_000;

    /// How many bytes of its log a starting node keeps in memory. It is also the size of each read
    /// from disk while the node is idle.
    #[must_use]
    pub fn piece_bytes(&self) -> usize {
        (self.memory_bytes / 4).min(1 << 20)
    }

    /// How long a read lease lasts, counted from when its heartbeat round was sent.
    #[must_use]
    pub fn lease(&self) -> Duration {
        let margin = self.lease_margin_percent;
        let percent = 100u32.saturating_sub(margin);
        self.election_timeout * percent / 100
    }
}

/// The data that a node recovers from its disk at startup.
#[derive(Clone, Debug, Default)]
pub struct Boot {
    /// The node's term and vote.
    pub hard_state: HardState,
    /// The last entry of the compacted prefix; zero when nothing is compacted.
    pub base: Position,
    /// The entries after `base` that were left on disk.
    pub unloaded: Unloaded,
    /// The entries after those.
    pub entries: Vec<Entry>,
    /// The number and size of the entries on disk up to `base`.
    pub settled: Settled,
    /// The last entry that the newest durable checkpoint covers.
    pub state: Position,
    /// The membership in effect at `state`; `None` when there is no checkpoint.
    pub state_membership: Option<Membership>,
}

impl Boot {
    /// The contents of a new disk: one entry that lists the members, identical on every node. From
    /// then on the membership comes from the log, not from the configuration.
    #[must_use]
    pub fn first(membership: Membership) -> Self {
        let entry =
            Entry { term: Term(1), index: Index(1), payload: Payload::Membership(membership) };
        Self {
            hard_state: HardState { term: Term(1), vote: None },
            entries: vec![entry],
            ..Self::default()
        }
    }

    /// The last entry of the log, or its base.
    #[must_use]
    pub fn last(&self) -> Position {
        self.entries.last().map(Entry::position).or(self.unloaded.last()).unwrap_or(self.base)
    }

    /// Makes the log consistent with the checkpoint.
    ///
    /// A checkpoint covers only committed entries. If the log lacks the last of them, the log
    /// predates an installed snapshot, so it is discarded and restarts after the checkpoint. The
    /// caller must then call [`LogStore::reset`](crate::LogStore::reset) with the returned
    /// position. It must also save the hard state, whose term is raised to the log's if needed.
    #[must_use]
    pub fn reconciled(mut self) -> (Self, Option<Position>) {
        let Position { term, index } = self.state;
        let held = if index == self.base.index {
            Some(self.base.term)
        } else {
            let loaded = || self.entries.iter().find(|entry| entry.index == index);
            self.unloaded.term_at(index).or_else(|| loaded().map(|entry| entry.term))
        };
        // A checkpoint that ends before the log begins cannot conflict with it.
        let reset = index >= self.base.index && held != Some(term);
        if reset {
            self.base = self.state;
            self.unloaded = Unloaded::default();
            self.entries.clear();
            self.settled = Settled::default();
        }
        // Installing a snapshot resets the log before the new term is durable. This node cannot
        // have voted in that term, because the vote and the term are saved together.
        let term = self.last().term;
        if term > self.hard_state.term {
            self.hard_state = HardState { term, vote: None };
        }
        let base = self.base;
        (self, reset.then_some(base))
    }
}
