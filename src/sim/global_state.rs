//! The state of a run, reconstructed from its facts: each node's log in memory and on disk, and all
//! committed and executed entries. Invariants read this state but never change it.

use std::collections::{BTreeMap, VecDeque};

use quorate_protocol::types::{
    Entry, HardState, Index, Member, Membership, NodeId, Payload, Position, Term,
};
use quorate_raft::{Persist, RoleKind, Status};
use xxhash_rust::xxh3::xxh3_64;

use crate::facts::Fact;
use crate::oracle::Oracle;

/// A fingerprint of an entry. Entries with equal digests count as equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    /// The entry's term.
    pub term: Term,
    /// A hash of its payload.
    pub hash: u64,
}

impl Digest {
    /// The digest of an entry.
    #[must_use]
    pub fn of(entry: &Entry) -> Self {
        let hash = match &entry.payload {
            Payload::Noop => 1,
            Payload::Command(bytes) => xxh3_64(bytes),
            Payload::Membership(membership) => xxh3_64(format!("{membership:?}").as_bytes()),
        };
        Self { term: entry.term, hash }
    }
}

/// A log as digests, starting at index 1. Trimmed entries are committed, so they are filled in from
/// the committed log. Trimming therefore never shortens an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogImage {
    entries: Vec<Digest>,
    /// The log's membership entries, by index.
    memberships: BTreeMap<Index, Membership>,
}

impl LogImage {
    /// This log up to and including `base`. If the log is shorter or has a different entry there,
    /// the result ends with a placeholder of `base`'s term that equals no real entry.
    #[must_use]
    pub fn prefix(&self, base: Position) -> Self {
        let mut prefix = self.clone();
        let length = usize::try_from(base.index.0).unwrap_or(usize::MAX);
        prefix.truncate_from(base.index.next());
        if base.index.0 > 0 && prefix.last() != base {
            prefix.entries.resize(length, Digest { term: base.term, hash: 0 });
            if let Some(last) = prefix.entries.last_mut() {
                *last = Digest { term: base.term, hash: 0 };
            }
        }
        prefix
    }

    /// This log with `entries` appended.
    #[must_use]
    pub fn with(mut self, entries: &[Entry]) -> Self {
        for entry in entries {
            self.push(entry);
        }
        self
    }

    /// The log's membership entries, by index.
    #[must_use]
    pub fn memberships(&self) -> &BTreeMap<Index, Membership> {
        &self.memberships
    }

    /// The log's newest membership.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.memberships.last_key_value().map(|(_, membership)| membership)
    }

    /// The index of the newest membership.
    #[must_use]
    pub fn membership_index(&self) -> Index {
        self.memberships.last_key_value().map_or(Index(0), |(index, _)| *index)
    }

    /// The entry at an index.
    #[must_use]
    pub fn get(&self, index: Index) -> Option<Digest> {
        let place = usize::try_from(index.0.checked_sub(1)?).ok()?;
        self.entries.get(place).copied()
    }

    /// The index and term of the last entry; zero when there is none.
    #[must_use]
    pub fn last(&self) -> Position {
        let index = Index(self.entries.len() as u64);
        Position { term: self.get(index).map(|entry| entry.term).unwrap_or_default(), index }
    }

    /// Removes the entry at `from` and all later ones.
    pub fn truncate_from(&mut self, from: Index) {
        let keep = usize::try_from(from.0.saturating_sub(1)).unwrap_or(usize::MAX);
        self.entries.truncate(keep);
        self.memberships.split_off(&from);
    }

    /// Appends an entry. Returns whether it had the expected index.
    pub fn push(&mut self, entry: &Entry) -> bool {
        let fits = entry.index == self.last().index.next();
        self.entries.push(Digest::of(entry));
        if let Payload::Membership(membership) = &entry.payload {
            self.memberships.insert(entry.index, membership.clone());
        }
        fits
    }

    /// Applies the log changes of a `Persist`.
    pub fn take(&mut self, persist: &Persist, committed: &LogImage) {
        if let Some(base) = persist.reset {
            *self = committed.prefix(base);
        }
        if let Some(from) = persist.truncate_from {
            self.truncate_from(from);
        }
        for entry in &persist.entries {
            self.push(entry);
        }
    }
}

/// One node, as it is known from outside.
#[derive(Clone, Debug, Default)]
pub struct NodeImage {
    /// Whether its process runs.
    pub up: bool,
    /// Whether its disk is permanently lost.
    pub lost: bool,
    /// How many times the node has started.
    pub incarnation: u64,
    /// The staged term and vote, which may not be durable yet.
    pub hard_state: HardState,
    /// The staged log, which may not be durable yet.
    pub log: LogImage,
    /// The term and vote on the node's disk.
    pub durable_hard_state: HardState,
    /// The log on the node's disk, which outlives the process.
    pub durable_log: LogImage,
    /// Staged changes that are not yet durable, in order. They are kept from a crash until the next
    /// start, because any prefix of their records may have reached the disk.
    pub waiting: VecDeque<Persist>,
    /// The role that the node last reported.
    pub role: Option<RoleKind>,
    /// The newest term in which the node was leader, including before restarts.
    pub led_in: Option<Term>,
    /// The term that the node last reported. A drain's output was decided in this term, even if the
    /// same drain moves on to a later one.
    pub term: Term,
    /// The commit index that the node last reported since it started.
    pub commit: Index,
    /// The last index its state machine applied, or its checkpoint held.
    pub applied: Index,
    /// The newest checkpoint on its disk holds everything up to here.
    pub checkpoint: Position,
    /// Everything up to here may be gone from its disk's log.
    pub let_go: Index,
    /// Counts the node's disks. With each new disk it counts as a different node.
    pub disk: u64,
    /// The logs on the node's earlier disks when they were lost or replaced. Leaders may still rely
    /// on the entries that those disks acknowledged.
    pub earlier_logs: Vec<LogImage>,
    /// A member with this id that was added at or before this index is not this node, but a
    /// predecessor with an earlier disk.
    pub not_before: Index,
    /// The memberships that the node used as leader of the term `led_in`.
    pub led_with: Vec<Membership>,
    /// The node's current membership and the one at its previous status report. Every decision
    /// within a drain uses one of the two.
    pub memberships: [Membership; 2],
}

impl NodeImage {
    /// Whether the nodes selected by `of` are a quorum of the current or the previous membership.
    #[must_use]
    pub fn is_quorum(&self, of: impl Fn(NodeId) -> bool) -> bool {
        self.memberships.iter().any(|membership| is_quorum(membership, &of))
    }
}

impl NodeImage {
    /// Whether the nodes selected by `of` are a quorum of any membership in `led_with`.
    #[must_use]
    pub fn was_quorum(&self, of: impl Fn(NodeId) -> bool) -> bool {
        self.led_with.iter().any(|membership| is_quorum(membership, &of))
    }

    /// Whether the node's current disk or an earlier one has this entry at `index`.
    #[must_use]
    pub fn has_promised(&self, index: Index, entry: Option<Digest>) -> bool {
        let holds = |log: &LogImage| log.get(index) == entry;
        holds(&self.durable_log) || self.earlier_logs.iter().any(holds)
    }

    /// Whether the member `id` is this node, and not a predecessor with the same id.
    #[must_use]
    pub fn is_member(&self, membership: &Membership, id: NodeId) -> bool {
        let added = |member: &Member| member.added > self.not_before || self.not_before.0 == 0;
        membership.member(id).is_some_and(added)
    }
}

/// Whether the nodes selected by `of` are a majority of the voters and, during a change, also of
/// the old voters.
#[must_use]
pub fn is_quorum(membership: &Membership, of: impl Fn(NodeId) -> bool) -> bool {
    let majority = |voters: Vec<NodeId>| {
        let all = voters.len();
        2 * voters.into_iter().filter(|voter| of(*voter)).count() > all
    };
    let outgoing = membership.outgoing.clone();
    majority(membership.voters().collect()) && (outgoing.is_empty() || majority(outgoing))
}

/// Everything known of a run.
#[derive(Clone, Debug, Default)]
pub struct GlobalState {
    /// The true time, in microseconds.
    pub now: u64,
    /// The nodes.
    pub nodes: BTreeMap<NodeId, NodeImage>,
    /// All entries that any node has committed, from index 1.
    pub committed: LogImage,
    /// The term in which each entry was first committed, from index 1.
    pub committed_in: Vec<Term>,
    /// The indexes `(from, to]` that the newest fact committed. May be empty.
    pub newly_committed: (Index, Index),
    /// The reference state machine, which executes each committed entry once.
    pub oracle: Oracle,
    /// The entry that the oracle executed with the newest fact.
    pub newly_executed: Option<u64>,
    /// The image of the most recently started node, from before that start.
    pub previous: NodeImage,
    /// The log recovered at the most recent start, even if a checkpoint made it obsolete.
    pub found: LogImage,
}

impl GlobalState {
    /// A node's image. It is empty if no fact has mentioned the node yet.
    pub fn node_mut(&mut self, id: NodeId) -> &mut NodeImage {
        self.nodes.entry(id).or_default()
    }

    /// Updates the state with a fact.
    pub fn absorb(&mut self, fact: &Fact<'_>) {
        let committed = self.committed.last().index;
        self.newly_committed = (committed, committed);
        self.newly_executed = None;
        match fact {
            Fact::Started { .. } => self.started(fact),
            Fact::Stopped { node, for_good } => {
                let node = self.node_mut(*node);
                node.up = false;
                node.lost |= *for_good;
                node.role = None;
            }
            Fact::Staged { node, persist } => {
                let node = self.nodes.entry(*node).or_default();
                node.log.take(persist, &self.committed);
                node.hard_state = persist.hard_state.unwrap_or(node.hard_state);
                let then = vec![];
                node.waiting.push_back(Persist { then, ..(*persist).clone() });
            }
            Fact::Durable { node, persist } => {
                let node = self.nodes.entry(*node).or_default();
                node.waiting.pop_front();
                node.durable_log.take(persist, &self.committed);
                node.let_go = node.let_go.max(persist.reset.map_or(Index(0), |base| base.index));
                node.durable_hard_state = persist.hard_state.unwrap_or(node.durable_hard_state);
            }
            Fact::Drained { node, status, .. } => self.drained(*node, status),
            Fact::Applied { node, entry, .. } => {
                self.node_mut(*node).applied = entry.index;
                if entry.index.0 == self.oracle.executions().len() as u64 + 1 {
                    self.oracle.execute(entry.index.0, entry.term.0, &entry.payload);
                    self.newly_executed = Some(entry.index.0);
                }
            }
            Fact::Members { node, membership } => {
                let image = self.node_mut(*node);
                if image.role == Some(RoleKind::Leader) {
                    image.led_with.push((*membership).clone());
                }
                let [current, before] = &mut image.memberships;
                *before = std::mem::replace(current, (*membership).clone());
            }
            Fact::Replaced { node } => self.replaced(*node),
            Fact::Captured { node, position } => self.node_mut(*node).checkpoint = *position,
            Fact::Trimmed { node, to } => {
                let node = self.node_mut(*node);
                node.let_go = node.let_go.max(*to);
            }
            Fact::Installed { node, position, .. } => {
                self.node_mut(*node).applied = position.index;
            }
            Fact::Kept { oldest, .. } => self.oracle.note_oldest(*oldest),
            Fact::StoreRecreated
            | Fact::QuotaSet { .. }
            | Fact::QuotaHeard { .. }
            | Fact::Weighed { .. }
            | Fact::Admits { .. }
            | Fact::LimitsTended { .. }
            | Fact::StoreRestored { .. }
            | Fact::Version { .. }
            | Fact::MovedBlindly { .. }
            | Fact::TooNew { .. }
            | Fact::Clock { .. }
            | Fact::Asked { .. }
            | Fact::Ordered { .. }
            | Fact::Done { .. }
            | Fact::MembersChanged { .. }
            | Fact::Recalled { .. }
            | Fact::AllSlow(_)
            | Fact::Frozen { .. }
            | Fact::WentWrong { .. }
            | Fact::Compared { .. }
            | Fact::OnlyNarrow { .. }
            | Fact::PowerFailed { .. }
            | Fact::Served { .. }
            | Fact::Ticked { .. }
            | Fact::Sent { .. }
            | Fact::Released { .. }
            | Fact::Refused { .. }
            | Fact::Invoked { .. }
            | Fact::Posted { .. }
            | Fact::AskedAgain { .. }
            | Fact::Completed { .. }
            | Fact::Noticed { .. }
            | Fact::Watched { .. }
            | Fact::WatchBegan { .. }
            | Fact::WatchDelivered { .. }
            | Fact::WatchEnded { .. } => {}
        }
    }

    fn drained(&mut self, node: NodeId, status: &Status) {
        let image = self.nodes.entry(node).or_default();
        image.role = Some(status.role);
        if status.role == RoleKind::Leader {
            if image.led_in != Some(status.term) {
                image.led_with = image.memberships[..1].to_vec();
            }
            image.led_in = Some(status.term);
        }
        image.term = status.term;
        image.commit = status.commit;
        while self.committed.last().index < image.commit
            && let Some(entry) = image.log.get(self.committed.last().index.next())
        {
            let index = self.committed.last().index.next();
            self.committed.entries.push(entry);
            if let Some(membership) = image.log.memberships.get(&index) {
                self.committed.memberships.insert(index, membership.clone());
            }
            self.committed_in.push(status.term);
        }
        self.newly_committed.1 = self.committed.last().index;
    }

    /// Records that the node now has a new, empty disk.
    fn replaced(&mut self, node: NodeId) {
        let not_before = self.committed.last().index;
        let image = self.node_mut(node);
        let mut earlier_logs = std::mem::take(&mut image.earlier_logs);
        earlier_logs.push(std::mem::take(&mut image.durable_log));
        let led_in = image.led_in;
        let led_with = std::mem::take(&mut image.led_with);
        let disk = image.disk + 1;
        *image =
            NodeImage { disk, earlier_logs, not_before, led_in, led_with, ..NodeImage::default() };
    }

    fn started(&mut self, fact: &Fact<'_>) {
        let Fact::Started { node, raised, base, log, state, reset, .. } = fact else { return };
        self.found = self.committed.prefix(*base).with(log);
        let hard_state = *raised;
        let kept = match reset {
            Some(base) => self.committed.prefix(*base),
            None => self.found.clone(),
        };
        let node = self.nodes.entry(*node).or_default();
        let membership = kept.membership().cloned().unwrap_or_default();
        let started = NodeImage {
            up: true,
            lost: false,
            incarnation: node.incarnation + 1,
            hard_state,
            durable_hard_state: hard_state,
            log: kept.clone(),
            durable_log: kept,
            applied: state.index,
            led_in: node.led_in,
            led_with: std::mem::take(&mut node.led_with),
            disk: node.disk,
            earlier_logs: std::mem::take(&mut node.earlier_logs),
            not_before: node.not_before,
            checkpoint: *state,
            let_go: node.let_go.max(base.index).max(reset.map_or(Index(0), |base| base.index)),
            memberships: [membership.clone(), membership],
            ..NodeImage::default()
        };
        self.previous = std::mem::replace(node, started);
    }
}
