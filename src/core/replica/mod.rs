//! Every decision of a node between a request and its reply. The actors and the simulator run this
//! same code, and only carry out its effects.
//!
//! There is one type for each thread. [`Replica`] wraps Raft: it admits requests, proposes the node's
//! own entries, and pairs Raft's results with the requests that wait. [`Reads`] holds questions until
//! the state may answer them. [`Shared`] has what both publish for the other threads.
//!
//! | File | Job |
//! |---|---|
//! | `host.rs`, `effects.rs` | what goes in, and what comes out |
//! | `raft_with_requests.rs`, `pending_requests.rs` | Raft with the requests that wait in it, and their order |
//! | `effect_checks.rs` | the assertions on what Raft hands to the disk and the state |
//! | `admission.rs` | which commands a leader proposes, holds or refuses |
//! | `write_throttle.rs` | how a leader slows commands while memory is tight |
//! | `setup_entries.rs`, `clock_advances.rs`, `due_items.rs` | a leader's own entries: bootstrap, limits and time; the clock; due items |
//! | `conditions.rs`, `replay_limit.rs` | how a node reacts to its disk and its links; when a start would take too long |
//! | `reads.rs`, `shared.rs`, `refusals.rs` | the state's side; what is published; error messages |

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::types::{Entry, Index, Moment, Payload, Position};
use quorate_protocol::wire::client::{ErrorCode, Failure, Success};
use quorate_raft::{self as raft, Node};
use quorate_state::kv::Claim;

use crate::store_presence::StoreBegins;

mod admission;
mod clock_advances;
mod conditions;
mod due_items;
mod effect_checks;
mod effects;
mod host;
mod pending_requests;
mod raft_with_requests;
mod reads;
pub mod refusals;
mod replay_limit;
mod setup_entries;
mod shared;
#[cfg(test)]
mod tests;
mod write_throttle;

use admission::Admission;
use clock_advances::ClockAdvances;
use conditions::ReportedConditions;
pub use conditions::{Conditions, Yielding};
use due_items::DueItems;
pub use effects::{Applied, Apply, Effects, Input, Lookup, Operation, Outcome, Proposal};
pub use host::{Host, Observation};
use pending_requests::Waiting;
use raft_with_requests::RaftWithRequests;
pub use reads::{Asked, Reads, look_up, recall};
use replay_limit::ReplayLimit;
use setup_entries::SetupEntries;
pub use shared::{AppliedSummary, Shared};
use write_throttle::{Released, WriteThrottle};

/// The settings of a replica.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// The history size that this node proposes when it leads.
    pub history_bytes: u64,
    /// Whether a leader proposes a retention when one is due. Without one, the history is limited by
    /// its size alone.
    pub retains: bool,
    /// How often the cluster's clock advances.
    pub clock_interval: Duration,
    /// The most bytes of writes that are held until they are looked up.
    pub held_bytes: usize,
    /// Raft's limit on the entries between checkpoints. The limit on replay time is derived from it.
    pub snapshot_entries: u64,
    /// Tickets are numbered from the one after this.
    pub tickets_after: u64,
}

/// A node without its I/O. Call [`step`](Self::step) with any number of inputs, then
/// [`drain`](Self::drain), and carry out all effects.
pub struct Replica<H: Host> {
    raft: RaftWithRequests<H>,
    throttle: WriteThrottle<H::Reply>,
    admission: Admission<H>,
    advances: ClockAdvances<H>,
    due_items: DueItems,
    entries: SetupEntries,
    reported: ReportedConditions,
    replay: ReplayLimit,
    /// Whether new requests are refused.
    is_stopping: bool,
    /// Whether the store id is committed in this node's log.
    has_store_number: bool,
    /// Requests for a checkpoint, each with the last entry that it must cover.
    await_checkpoint: Vec<(Index, H::Reply)>,
    /// The answers that the inputs since the last drain have caused directly.
    out: Effects<H>,
}

impl<H: Host> Replica<H> {
    /// Wraps a recovered node.
    pub fn new(node: Node, config: Config, shared: Arc<Shared>, host: H) -> Self {
        Self {
            entries: SetupEntries::new(config),
            raft: RaftWithRequests::new(node, shared, host, config.tickets_after),
            throttle: WriteThrottle::new(config.held_bytes),
            admission: Admission::new(config.held_bytes),
            advances: ClockAdvances::new(config.clock_interval),
            due_items: DueItems::default(),
            reported: ReportedConditions::default(),
            replay: ReplayLimit::new(config.snapshot_entries),
            is_stopping: false,
            has_store_number: false,
            await_checkpoint: Vec::new(),
            out: Effects::default(),
        }
    }

    /// The Raft node, for questions about it.
    pub fn node(&self) -> &Node {
        &self.raft.node
    }

    /// The host.
    pub fn host(&mut self) -> &mut H {
        &mut self.raft.host
    }

    /// How many requests wait for Raft or for a look-up.
    pub fn waiting(&self) -> usize {
        self.raft.tickets.len() + self.admission.duplicate_checks.len() + self.throttle.len()
    }

    /// Until when the node needs no tick, unless an input comes first.
    pub fn rests_until(&self, now: Moment) -> Option<Moment> {
        let until = self.raft.node.rests_until(now).filter(|_| self.holds_nothing())?;
        self.replay.shorten_rest(now, until)
    }

    /// See [`Node::waits_until`].
    pub fn waits_until(&self, now: Moment) -> Option<Moment> {
        let until = self.raft.node.waits_until(now).filter(|_| self.holds_nothing())?;
        self.replay.shorten_rest(now, until)
    }

    fn holds_nothing(&self) -> bool {
        !self.advances.has_renewals()
            && self.admission.duplicate_checks.is_empty()
            && self.throttle.is_empty()
            && !self.due_items.needs_ticks(&self.raft)
    }

    /// Takes one input.
    ///
    /// # Panics
    /// In the same cases as [`Node::step`].
    pub fn step(&mut self, now: Moment, input: Input<H>) {
        self.raft.begin(now);
        match input {
            Input::Tick => self.tick(),
            Input::Propose(proposals) if self.throttle.is_on() => {
                self.throttle.hold(now, proposals);
                self.release_throttled();
            }
            Input::Propose(proposals) => self.propose(proposals, &[]),
            Input::ProposeAgain(repeats) => {
                // A repeat sets its session's deadline by the cluster's clock, so advance that
                // first. The repeat may have waited a long time for the original write.
                self.advance_before_commands();
                self.raft.propose_again(repeats);
            }
            Input::LookedUp(outcomes) => {
                let (proposals, looked_up) =
                    self.admission.release(outcomes, &mut self.raft, &mut self.out);
                self.propose(proposals, &looked_up);
            }
            Input::Read { questions, .. } if self.is_stopping => {
                self.out.refuse(questions, &refusals::leaving());
            }
            Input::Read { questions, may_use_lease } => self.raft.read(questions, may_use_lease),
            Input::Renew(renewals) => self.renew(renewals),
            Input::Operate(operation, reply) => self.operate(operation, reply),
            Input::HandOver => {
                self.reported.announce_stop(&mut self.raft);
                let ticket = self.raft.tickets.add(Waiting::Nobody);
                self.raft.step(raft::Input::TransferLeadership { ticket, to: None });
            }
            Input::Stop { steps_down } => {
                self.is_stopping = true;
                self.reported.announce_stop(&mut self.raft);
                if steps_down {
                    self.raft.step(raft::Input::StepDown);
                }
            }
            Input::Applied(applied) => {
                self.advances.applied(now, applied);
                self.due_items.applied(applied);
                self.replay.applied(now, applied);
                self.raft.step(raft::Input::Applied { index: applied.position.index });
            }
            Input::Installed { position, timed, rest } => {
                // The snapshot's clock already includes time that this node has not counted.
                let took = Duration::ZERO;
                let applied = Applied { position, timed, moved_clock: true, took };
                self.advances.applied(now, applied);
                self.due_items.applied(applied);
                self.replay.restart();
                self.report(raft::Input::Installed { position, rest });
                self.raft.follow_trust();
            }
            Input::CheckpointPostponed(position) => self.checkpoint_postponed(position),
            Input::Raft(input) => self.report(input),
        }
    }

    /// Returns the effects of all inputs since the last drain.
    ///
    /// # Panics
    /// In the same cases as [`Node::drain`].
    pub fn drain(&mut self, now: Moment) -> Effects<H> {
        self.raft.begin(now);
        if !self.has_store_number && !self.raft.shared.has_store() {
            // The number is then committed with the first leader's empty entry, so a request that
            // has waited for that leader finds a store.
            self.entries.bootstrap_store(&mut self.raft, &mut self.advances.proposer);
        }
        self.release_throttled();
        if self.advances.has_renewals() || self.admission.duplicate_checks.needs_round() {
            self.advance_clock();
        }
        let mut out = std::mem::take(&mut self.out);
        self.raft.drain(&mut out, |ticket, is_committed| {
            self.advances.settled();
            self.admission.advance_settled(ticket, is_committed)
        });
        if !self.has_store_number {
            self.has_store_number = self.raft.shared.keep_to_store(&mut out);
        }
        if let Some(Apply { entries, .. }) = &out.apply
            && let Some(last) = entries.last()
        {
            self.replay.handed = last.index;
            if !self.precede_store_number(entries) {
                self.learn_where_store_begins(last.position());
            }
        }
        if out.capture {
            self.replay.restart();
        }
        out
    }

    /// Whether these committed entries come before the store id, which is the first command
    /// of a new store. They may be those of another store than the node's.
    fn precede_store_number(&self, entries: &[Entry]) -> bool {
        !self.has_store_number
            && !entries.iter().any(|entry| matches!(entry.payload, Payload::Command(_)))
    }

    /// Call it before the state advances to a committed entry.
    fn learn_where_store_begins(&self, entry: Position) {
        let RaftWithRequests { shared, node, .. } = &self.raft;
        if !shared.has_store() && shared.store_begins() == StoreBegins::Unknown {
            shared.set_store_begins(StoreBegins::implied_by(entry, &node.status()));
        }
    }

    fn tick(&mut self) {
        self.raft.follow_trust();
        self.raft.publish_status();
        self.raft.follow_directory(&mut self.out);
        self.entries.bootstrap_store(&mut self.raft, &mut self.advances.proposer);
        self.advance_clock();
        self.due_items.propose_if_due(&mut self.raft, &mut self.entries);
        let conditions = self.raft.host.conditions();
        self.throttle.set(conditions.is_memory_tight.then(|| self.raft.shared.quota_bytes()));
        self.reported.follow_conditions(conditions, &mut self.raft);
        self.entries.propose_retention(&mut self.raft);
        self.entries.propose_reply_limit(&mut self.raft);
        self.admission.follow_role(&self.raft);
        if let Some(percent) = self.raft.node.checkpoint_due_at(self.raft.now)
            && self.replay.take_due(self.raft.now, percent)
        {
            self.raft.step(raft::Input::Checkpoint);
        }
        self.raft.step(raft::Input::Tick);
        // The waiting commands of a connection that has ended must still keep their order.
        if self.throttle.is_empty() {
            self.raft.tickets.forget_connections();
        }
        self.raft.shared.follow_members();
    }

    /// Passes on what a peer or a disk reports. An installed snapshot counts as a checkpoint.
    fn report(&mut self, input: raft::Input) {
        if let raft::Input::Captured { position, .. } | raft::Input::Installed { position, .. } =
            input
        {
            // This checkpoint may have begun before a request arrived.
            let done = self.await_checkpoint.extract_if(.., |(index, _)| *index <= position.index);
            self.out.answers.extend(done.map(|(_, reply)| (reply, Outcome::done())));
        }
        if let raft::Input::SnapshotReceived { position, .. } = input {
            self.learn_where_store_begins(position);
        }
        if matches!(input, raft::Input::CaptureFailed | raft::Input::SnapshotFailed { .. }) {
            // Damaged memory must not be captured or sent again.
            self.raft.follow_trust();
        }
        self.raft.step(input);
    }

    fn release_throttled(&mut self) {
        if self.is_stopping || !self.raft.node.leads() {
            self.throttle.set(None);
        }
        while let Some(released) = self.throttle.release(self.raft.now) {
            match released {
                Released::Due(proposal) => self.propose(vec![proposal], &[]),
                Released::Surplus(proposal) => admission::refuse_surplus(proposal, &mut self.raft),
            }
        }
    }

    /// Admits and proposes commands. `looked_up` has the claims of the first ones, which are known
    /// not to be retries.
    fn propose(&mut self, proposals: Vec<Proposal<H::Reply>>, looked_up: &[Claim]) {
        if self.is_stopping {
            for proposal in proposals {
                self.raft.refuse(proposal, refusals::leaving());
            }
            return;
        }
        self.entries.bootstrap_store(&mut self.raft, &mut self.advances.proposer);
        self.entries.propose_time(&mut self.raft);
        self.advance_before_commands();
        let admitted = self.admission.admit(proposals, looked_up, &mut self.raft);
        self.raft.propose(admitted);
    }

    fn renew(&mut self, renewals: Vec<(u64, H::Question)>) {
        let refusal = match (self.is_stopping, self.raft.shared.leads()) {
            (true, _) => Some(refusals::leaving()),
            (false, false) => Some(self.raft.not_leader()),
            (false, true) => None,
        };
        match refusal {
            Some(failure) => self.out.refuse(renewals.into_iter().map(|(_, it)| it), &failure),
            // The next drain proposes these renewals, together with any that arrive before it.
            None => self.advances.gather(renewals),
        }
    }

    fn operate(&mut self, operation: Operation, reply: H::Reply) {
        let mut ticket = |reply| self.raft.tickets.add(Waiting::Write(reply, None));
        let input = match operation {
            _ if self.is_stopping => {
                return self.out.answers.push((reply, Outcome::failed(refusals::leaving())));
            }
            Operation::ChangeMembers { mut changes, force } => {
                self.raft.shared.names.add_to(&mut changes);
                raft::Input::ChangeMembers { ticket: ticket(reply), changes, force }
            }
            Operation::TransferLeadership { to: Some(to) }
                if self.raft.shared.comparison.is_quarantined(self.raft.now, to) =>
            {
                return self
                    .out
                    .answers
                    .push((reply, Outcome::failed(refusals::wrong_successor(to))));
            }
            Operation::TransferLeadership { to } => {
                raft::Input::TransferLeadership { ticket: ticket(reply), to }
            }
            Operation::Checkpoint => return self.checkpoint(reply),
        };
        self.raft.step(input);
    }

    /// Refuses the requests for this checkpoint, since they might wait for ever.
    fn checkpoint_postponed(&mut self, position: Position) {
        let failure = refusals::no_room_for_checkpoint(self.raft.node.status().id);
        let outcome = || Outcome::at(Index(0), Err(failure.clone()));
        let refused = self.await_checkpoint.extract_if(.., |(index, _)| *index <= position.index);
        self.out.answers.extend(refused.map(|(_, reply)| (reply, outcome())));
        self.report(raft::Input::CaptureFailed);
    }

    /// Answers once a durable checkpoint covers all applied entries.
    fn checkpoint(&mut self, reply: H::Reply) {
        let status = self.raft.node.status();
        let result = if let Err(failure) = self.raft.shared.require_state() {
            // The client must not retry, since no other node can do this.
            Err(Failure { code: ErrorCode::Unsupported, ..failure })
        } else if status.applied == status.checkpoint_index {
            Ok(Success::Empty)
        } else {
            self.await_checkpoint.push((status.applied, reply));
            return self.raft.step(raft::Input::Checkpoint);
        };
        self.out.answers.push((reply, Outcome::at(Index(0), result)));
    }

    /// On the leader, advances the cluster's clock while something depends on it. A node that does
    /// not lead refuses the requests that were waiting for an advance.
    fn advance_clock(&mut self) {
        let Self { raft, admission, advances, entries, out, .. } = self;
        advances.propose_if_due(raft, entries, &mut admission.duplicate_checks);
        if advances.has_renewals() && !raft.shared.leads() {
            out.refuse(advances.take_renewals(), &raft.not_leader());
        }
        if admission.duplicate_checks.needs_round() && !raft.node.leads() {
            let held = admission.duplicate_checks.release();
            self.propose(held, &[]);
        }
    }

    fn advance_before_commands(&mut self) {
        let Self { raft, admission, advances, entries, .. } = self;
        advances.propose_before_commands(raft, entries, &mut admission.duplicate_checks);
    }
}
