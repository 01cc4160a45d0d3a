//! The events of a simulated cluster that the invariants check.
//!
//! The world reports each [`Fact`] to [`crate::invariants::Invariants`], in order of true time.
//! That updates [`crate::global_state::GlobalState`] and then runs every invariant. Facts describe what
//! left a process or reached a disk, never what a process intends.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::capacity::{Capacity, Policy};
use quorate_core::corruption_check::Stage;
use quorate_protocol::client::Outcome;
use quorate_protocol::types::{
    Change, Entry, HardState, Index, Membership, Moment, NodeId, Position, Term, Ticket,
};
use quorate_protocol::wire::client::{Events, Failure, Op, OpResult, Watch};
use quorate_raft::{Message, Persist, Refusal, Status};
use quorate_state::kv::{Account, Claim};
use quorate_state::watch::Notice;

/// The timing of a read that may use the read lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// When the read came, by the node's own clock.
    pub now: Moment,
    /// How long the read lease lasts after a heartbeat round was sent.
    pub length: Duration,
}

/// One thing that happened.
#[derive(Clone, Copy, Debug)]
pub enum Fact<'a> {
    /// A node's process starts and recovers from its disk. All nodes start once at the beginning of
    /// a run, with identical first entries.
    Started {
        /// The node.
        node: NodeId,
        /// The term and vote it recovered.
        hard_state: HardState,
        /// The entry before the first one of its log; zero when nothing was removed.
        base: Position,
        /// The recovered entries after `base`.
        log: &'a [Entry],
        /// The last entry covered by the recovered checkpoint; zero if there is none.
        state: Position,
        /// The durable term and vote after recovery, which raises the term if the log or the
        /// checkpoint has a later one.
        raised: HardState,
        /// The position that the log was durably reset to, if the checkpoint made the log obsolete.
        reset: Option<Position>,
    },
    /// A node's process stopped. Its pending requests will never be answered.
    Stopped {
        /// The node.
        node: NodeId,
        /// The disk was wiped or damaged beyond recovery, so the node will not come back.
        for_good: bool,
    },
    /// A node's machine loses power, so its disk may lose what was not synced.
    PowerFailed {
        /// The node.
        node: NodeId,
    },
    /// A node answers stale reads, and starts watches, from its state.
    Served {
        /// The node.
        node: NodeId,
        /// The state's applied index.
        index: Index,
    },
    /// A leader has done its periodic work. Reported only once it has applied the entries of all
    /// earlier terms.
    Ticked {
        /// The node.
        node: NodeId,
        /// The term in which it leads.
        term: Term,
        /// How often it advances the cluster's clock.
        interval_ms: u64,
    },
    /// A stopped node gets a new, empty disk. From now on it is a different node with the same id.
    Replaced {
        /// The node.
        node: NodeId,
    },
    /// A leader has accepted, without force, a peer address that the member does not advertise.
    MovedBlindly {
        /// The member.
        node: NodeId,
        /// The leader's status just before.
        leader: &'a Status,
    },
    /// A node received a client's request.
    Asked {
        /// The node.
        node: NodeId,
        /// The node's id for the request.
        ticket: Ticket,
        /// The command to append; `None` for a linearizable read.
        command: Option<&'a Bytes>,
        /// Set for a read that may use the read lease.
        lease: Option<Lease>,
    },
    /// A client resolves a call whose outcome was unknown. The call is pending again and may take
    /// effect after later calls.
    AskedAgain {
        /// The client.
        client: u64,
        /// The call's number.
        call: u64,
    },
    /// A node received an operator's request.
    Ordered {
        /// The node.
        node: NodeId,
        /// The node's id for the request.
        ticket: Ticket,
        /// Whether it is a membership change, which completes with its log entry.
        changes: bool,
    },
    /// A node tells an operator that a membership change is done.
    MembersChanged {
        /// The node.
        node: NodeId,
        /// What the operator wants.
        asked: &'a [Change],
        /// The entry that has completed the change.
        index: Index,
    },
    /// A repeated write was answered without an entry of its own.
    Recalled {
        /// The node.
        node: NodeId,
        /// The request.
        ticket: Ticket,
    },
    /// All nodes are going to be slow for a while.
    AllSlow(crate::plan::Slowness),
    /// A node executes an entry wrongly, as the plan says.
    WentWrong {
        /// The node.
        node: NodeId,
    },
    /// A node's state is wrong, or it has an alarm about states.
    Compared {
        /// The node.
        node: NodeId,
        /// What it has found.
        stage: Stage,
        /// Whether its state is wrong.
        is_wrong: bool,
        /// Whether it would answer from that state.
        serves: bool,
    },
    /// State machines stop, as the plan says.
    Frozen {
        /// Their nodes.
        nodes: &'a [NodeId],
        /// The plan, with the nodes' limits.
        plan: &'a crate::plan::Plan,
    },
    /// Links are narrow, but nothing else is wrong.
    OnlyNarrow {
        /// The true time of the first fault.
        until: u64,
    },
    /// An operator's request completed without a log entry.
    Done {
        /// The node.
        node: NodeId,
        /// The request.
        ticket: Ticket,
    },
    /// The core handed out changes to be made durable. They already apply to the node's log, term
    /// and vote in memory.
    Staged {
        /// The node.
        node: NodeId,
        /// The changes to the log, term and vote.
        persist: &'a Persist,
    },
    /// The core's output has been drained, and the node reports its status.
    Drained {
        /// The node.
        node: NodeId,
        /// The time on the node's own clock.
        now: Moment,
        /// The status that the node reports.
        status: &'a Status,
    },
    /// A staged `Persist` is durable. Reported in order of `seq`, before its `then` messages are
    /// sent.
    Durable {
        /// The node.
        node: NodeId,
        /// The changes to the log, term and vote.
        persist: &'a Persist,
    },
    /// A new membership takes effect on a node. Reported before the other facts of the same drain.
    Members {
        /// The node.
        node: NodeId,
        /// The new membership.
        membership: &'a Membership,
    },
    /// A checkpoint is durable.
    Captured {
        /// The node.
        node: NodeId,
        /// The last entry that the checkpoint covers.
        position: Position,
    },
    /// A node trims the beginning of its log.
    Trimmed {
        /// The node.
        node: NodeId,
        /// The last entry that is removed.
        to: Index,
    },
    /// A node installed a snapshot as its state and as its durable checkpoint.
    Installed {
        /// The node.
        node: NodeId,
        /// The snapshot's last entry.
        position: Position,
        /// The hash of the state.
        hash: u64,
    },
    /// A message leaves a node. It may never arrive.
    Sent {
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// The message.
        message: &'a Message,
    },
    /// A node's state machine applied an entry.
    Applied {
        /// The node.
        node: NodeId,
        /// The entry.
        entry: &'a Entry,
        /// The request that was waiting for the entry on this node.
        waiter: Option<Ticket>,
        /// The command's result; `None` for an entry without a command.
        result: Option<&'a OpResult>,
        /// The hash of the node's state afterwards.
        hash: u64,
    },
    /// A node allows a read, as soon as it has applied `index`.
    Released {
        /// The node.
        node: NodeId,
        /// The read.
        ticket: Ticket,
        /// The read index.
        index: Index,
    },
    /// A node refuses a request.
    Refused {
        /// The node.
        node: NodeId,
        /// The request.
        ticket: Ticket,
        /// The reason.
        why: Refusal,
    },
    /// The state of a node's clock. Reported at the beginning and whenever the clock jumps.
    Clock {
        /// The node.
        node: NodeId,
        /// The clock's rate, in parts per million of true time.
        rate: u64,
        /// How far the clock has just jumped ahead, in microseconds.
        jumped_us: u64,
    },
    /// A node runs this version from now on. By default, nodes run the current version.
    Version {
        /// The node.
        node: NodeId,
        /// The version's level.
        level: u64,
    },
    /// A process gets its own quota, and forgets those of the other nodes.
    QuotaSet {
        /// The node.
        node: NodeId,
        /// What it can hold.
        capacity: Capacity,
        /// Its settings.
        policy: Policy,
    },
    /// A node receives another node's report of its capacity.
    QuotaHeard {
        /// The receiver.
        node: NodeId,
        /// The sender.
        from: NodeId,
        /// What the sender can hold.
        capacity: Capacity,
    },
    /// A leader is about to decide on commands. I52 checks the figures.
    Admits {
        /// The leader's status.
        status: &'a Status,
        /// The size of the state that it has applied.
        account: Account,
        /// Whether its disk is low on space.
        is_disk_full: bool,
        /// Whether it has had a tick in another role since it last decided.
        has_followed: bool,
        /// Whether it has applied all earlier terms.
        is_current: bool,
        /// The commands that it has just looked up and that are not retries, in order.
        looked_up: &'a [(Bytes, Claim)],
    },
    /// A leader has had the chance to propose new limits, and all members could read them.
    LimitsTended {
        /// The leader's status.
        status: &'a Status,
        /// The memory that its sessions' replies take beyond their counted size.
        uncounted_bytes: u64,
    },
    /// A leader has decided on a command, or proposes a limit.
    Weighed {
        /// The leader's status.
        status: &'a Status,
        /// The command.
        command: &'a Bytes,
        /// Whether the command is refused for lack of space.
        is_refused: bool,
        /// For a refused command: the highest index that was in this leader's log, or applied on
        /// any node, when the command arrived.
        reached: Index,
        /// The memory that its sessions' replies take beyond their counted size.
        uncounted_bytes: u64,
    },
    /// The shared history after an entry was applied for the first time. Only runs with small
    /// limits report it.
    Kept {
        /// The oldest revision whose changes are all retained.
        oldest: u64,
        /// The size of the state without its tokens and users, which the history does not count.
        size: u64,
    },
    /// All nodes restart with empty disks at the same addresses. Clients keep running.
    StoreRecreated,
    /// The store that was just recreated begins with a backup.
    StoreRestored {
        /// The last entry that the backup covers.
        index: Index,
    },
    /// A client starts a call.
    Invoked {
        /// The client.
        client: u64,
        /// The call: unique in the run.
        call: u64,
        /// The requested operation.
        op: &'a Op,
    },
    /// A client sends a call's request, for the first time or again.
    Posted {
        /// The client.
        client: u64,
        /// The call.
        call: u64,
        /// The request's session; 0 if it has none.
        session: u64,
        /// The request's id within the session.
        id: u64,
        /// The id up to which the client acknowledges answers.
        acked: u64,
        /// The number of the message that carries the request. A message can carry several.
        message: u64,
    },
    /// A node refuses a request that an old member could not read. The session does not record
    /// this.
    TooNew {
        /// The session.
        session: u64,
        /// The request's id within the session.
        id: u64,
    },
    /// A client's call ends.
    Completed {
        /// The client.
        client: u64,
        /// The call.
        call: u64,
        /// The call's outcome.
        outcome: &'a Outcome,
    },
    /// A node's watches send something to a connection.
    Noticed {
        /// The node.
        node: NodeId,
        /// The connection.
        connection: u64,
        /// The id of the request or watch.
        id: u64,
        /// What is sent.
        notice: &'a Notice,
    },
    /// A client requests a watch.
    Watched {
        /// The client.
        client: u64,
        /// The client's id for the watch.
        token: u64,
        /// The watch request.
        watch: &'a Watch,
    },
    /// A client hears that a watch has begun.
    WatchBegan {
        /// The client.
        client: u64,
        /// The watch.
        token: u64,
        /// The node's revision then.
        revision: u64,
    },
    /// A client receives events, or a progress report without events.
    WatchDelivered {
        /// The client.
        client: u64,
        /// The watch.
        token: u64,
        /// The events and their revision.
        events: &'a Events,
    },
    /// A client hears that a watch has ended.
    WatchEnded {
        /// The client.
        client: u64,
        /// The watch.
        token: u64,
        /// The reason.
        failure: &'a Failure,
    },
}
