//! The state machine: applies the log's entries, in order.
//!
//! [`StateMachine`] owns the state, and lends each of its parts only the fields that it needs. This
//! file has the path of an entry, up to the [`Executor`]. `batches.rs` has the loop that applies many, and
//! `queries.rs` and `storage.rs` have the other public methods.

use std::sync::Arc;

use quorate_protocol::types::{Entry, Index, Payload};
use quorate_protocol::wire::client::OpResult;

use super::access::Access;
use super::applied::Applied;
use super::command::{Command, CommandError};
use super::data::Data;
use super::data::reply_size::success_bytes;
use super::dirty_records::Changes;
use super::executor::Executor;
use super::executor::cost_estimate::CostEstimate;
use super::executor::dry_run::DryRun;
use super::history::History;
use super::identity::Identity;
use super::overwrite_budget::Overwrites;
use super::read::StateReader;
use super::read::inventory::Inventory;
use super::sessions::Sessions;
use super::snapshot::writer::SnapshotWriter;
use super::space_accounting::Account;
use super::totals::Totals;
use super::value::spill::Replaced;
use super::verifier::Verifier;
use crate::feature_levels::of_command;

pub(super) mod batches;
mod queries;
mod storage;

/// The state that results from applying the log. A clone is a point-in-time copy, and costs one
/// reference count per thousand keys. Only the original remembers what changed since the last
/// checkpoint.
#[derive(Debug)]
pub struct StateMachine {
    applied: Applied,
    identity: Identity,
    data: Data,
    sessions: Sessions,
    access: Arc<Access>,
    overwrites: Overwrites,
    /// What changed since the last checkpoint.
    changes: Changes,
    /// See [`StateMachine::used_level`].
    used_level: u64,
    /// See [`StateMachine::expired_keys`].
    expired_keys: u64,
}

impl Clone for StateMachine {
    fn clone(&self) -> Self {
        self.point_in_time()
    }
}

impl Default for StateMachine {
    fn default() -> Self {
        Self::new()
    }
}

impl StateMachine {
    /// The state before the log's first entry: no keys, no sessions, revision 1.
    #[must_use]
    pub fn new() -> Self {
        let data = Data::default();
        let changes = Changes::since(data.revision());
        Self::of_parts(
            Applied::default(),
            Identity::Unnamed,
            data,
            Sessions::default(),
            Arc::default(),
            Overwrites::default(),
            changes,
        )
    }

    /// Assembles a state that was loaded or restored.
    pub(super) fn of_parts(
        applied: Applied,
        identity: Identity,
        data: Data,
        sessions: Sessions,
        access: Arc<Access>,
        overwrites: Overwrites,
        changes: Changes,
    ) -> Self {
        Self {
            applied,
            identity,
            data,
            sessions,
            access,
            overwrites,
            changes,
            used_level: 0,
            expired_keys: 0,
        }
    }

    /// Makes a cheap copy of the current state. The copy does not inherit the changes tracked for
    /// the next checkpoint; it tracks only its own.
    #[must_use]
    pub fn point_in_time(&self) -> Self {
        Self {
            applied: self.applied.clone(),
            identity: self.identity,
            data: self.data.clone(),
            sessions: self.sessions.clone(),
            access: Arc::clone(&self.access),
            overwrites: self.overwrites.clone(),
            changes: self.changes.of_copy(self.data.revision()),
            used_level: self.used_level,
            expired_keys: self.expired_keys,
        }
    }

    /// Applies the next entry. Returns its command's result, or `None` if it has no command.
    ///
    /// # Panics
    /// When the entry does not follow the applied one, and when the command cannot be read: a
    /// replica that does not understand a committed entry must stop, or it would diverge.
    pub fn apply(&mut self, entry: &Entry) -> Option<OpResult> {
        self.apply_decoded(entry, decode(entry))
    }

    fn apply_decoded(
        &mut self,
        entry: &Entry,
        command: Option<Result<Command, CommandError>>,
    ) -> Option<OpResult> {
        self.applied.advance(entry);
        let index = entry.index;
        match command? {
            Ok(command) => Some(self.apply_command(index, command)),
            Err(error) => panic!(
                "committed entry {index} cannot be applied, so this node must stop: {error} \
                 (was the entry written by a newer version?)"
            ),
        }
    }

    fn apply_command(&mut self, index: Index, command: Command) -> OpResult {
        self.used_level = self.used_level.max(of_command(&command));
        let token = command.token();
        let appends = command.appends();
        let before = self.totals().extent();

        let result = self.executor().execute(index, command);

        let returned = result.as_ref().map_or(0, success_bytes);
        if returned > 0 {
            self.data.work().touch(usize::try_from(returned).unwrap_or(usize::MAX));
        }
        let after = self.totals().extent();
        self.overwrites.note(token, appends, before, after);
        self.settle_history();
        if let Some(cause) = self.history().damage() {
            self.data.note_damage(cause);
        }
        // Damaged memory may have given this node another result than its replicas.
        self.data.require_intact()?;
        result
    }

    /// The large values that were replaced since the last call, for a [`Spill`](super::Spill).
    pub fn take_replaced(&mut self) -> Replaced {
        std::mem::take(&mut self.changes.history.replaced)
    }

    /// Counts the changes of keys since the last call.
    pub fn take_change_counts(&mut self) -> super::ChangeCounts {
        std::mem::take(&mut self.changes.history.counts)
    }

    /// Gives the history the clock and the store's size, which decide what it keeps.
    fn settle_history(&mut self) {
        // Replay needs the tokens and users left out: with another size, a replica would evict other
        // changes than the stored histories and the other replicas.
        let size = Account { access: 0, ..self.totals().account() }.total();
        self.changes.history.settle(self.sessions.clock_ms(), size);
    }

    /// Starts a new, empty local history of about `bytes` bytes; 0 keeps none. Does nothing if the
    /// history is shared by all nodes.
    pub fn keep_history(&mut self, bytes: usize) {
        if self.history().shared_bound().is_none() {
            self.changes.history = History::starting_after(self.data.revision(), bytes);
            self.settle_history();
        }
    }

    /// Makes the events from `from_revision` on readable, including future ones. Writes cost a
    /// little more until [`close_history`](Self::close_history) is called.
    pub fn open_history(&mut self, from_revision: u64) {
        self.changes.history.open(from_revision, self.data.map());
    }

    /// Stops preparing events for watches, which makes writes cheaper.
    pub fn close_history(&mut self) {
        self.changes.history.close();
    }

    /// Drops the events that exceed the history's size limit. Call this after all applied changes
    /// were published to the watches.
    pub fn trim_history(&mut self) {
        self.changes.history.trim();
    }
}

/// The parts.
impl StateMachine {
    fn executor(&mut self) -> Executor<'_> {
        let Self { identity, data, sessions, access, changes, expired_keys, .. } = self;
        Executor::new(identity, data, sessions, access, changes, expired_keys)
    }

    fn dry_run(&self) -> DryRun<'_> {
        DryRun::new(&self.data, &self.sessions, &self.access)
    }

    fn cost_estimate(&self) -> CostEstimate<'_> {
        CostEstimate::new(self.data.map(), self.data.leases(), self.data.queues())
    }

    fn reader(&self) -> StateReader<'_> {
        StateReader::new(&self.data, self.history(), &self.access, self.applied(), self.clock_ms())
    }

    fn inventory(&self) -> Inventory<'_> {
        Inventory::new(&self.data, self.history(), &self.sessions, &self.access)
    }

    pub(super) fn totals(&self) -> Totals<'_> {
        Totals::new(&self.applied, self.identity, &self.data, &self.sessions, &self.access)
    }

    fn verifier(&self) -> Verifier<'_> {
        Verifier::new(self.totals(), &self.data, self.history(), &self.sessions, &self.access)
    }

    pub(super) fn writer(&self) -> SnapshotWriter<'_> {
        let Self { applied, identity, data, sessions, access, overwrites, .. } = self;
        SnapshotWriter::new(applied, *identity, data, sessions, access, self.history(), overwrites)
    }

    pub(super) fn data(&self) -> &Data {
        &self.data
    }

    pub(super) fn sessions(&self) -> &Sessions {
        &self.sessions
    }
}

/// Decodes the entry's command, if it has one.
fn decode(entry: &Entry) -> Option<Result<Command, CommandError>> {
    match &entry.payload {
        Payload::Command(bytes) => Some(Command::decode(bytes)),
        Payload::Noop | Payload::Membership(_) => None,
    }
}
