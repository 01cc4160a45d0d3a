//! The state machine: applies the log's entries, in order.

use std::sync::{Arc, OnceLock};

use quorate_protocol::types::{
    Entry, Index, LeaseId, Membership, Payload, Position, SessionId, StoreId, TokenId,
};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Resolved, Success};

use super::access::Access;
use super::command::write::WriteOp;
use super::command::{Command, CommandError};
use super::copy::CopyState;
use super::data::Data;
use super::digest::{self, Tally};
use super::dirty_records::Changes;
use super::key_map::PREFETCH_MIN_KEYS_FOR_WRITES;
use super::overwrite_budget::Overwrites;
use super::sessions::request_hash::RequestHash;
use super::sessions::session::Request;
use super::sessions::{Sessions, session_expired};
use super::space_accounting::{Account, REMOVAL_BYTES};
use super::value::spill::Replaced;
use crate::feature_levels::{V0_2, V0_3, V0_4, V0_5, V0_8, of_command};

pub(super) mod authorize;
mod dry_run;
mod token_usage;

/// How many entries are decoded and prefetched together. It is small enough that their keys stay in
/// the processor's first-level cache until they are applied.
pub(super) const AHEAD: usize = 64;

/// How many bytes of values one call may replace before they must be
/// [taken](StateMachine::take_replaced). A short append replaces a whole value, so small entries
/// can replace many bytes.
const REPLACED_BYTES: usize = 4 << 20;

/// The state that results from applying the log. A clone is a point-in-time copy, and costs one
/// reference count per thousand keys. Only the original remembers what changed since the last
/// checkpoint.
#[derive(Debug)]
pub struct StateMachine {
    pub(super) applied: Position,
    pub(super) store: StoreId,
    /// See [`StateMachine::awaits_revision`].
    pub(super) awaits_revision: bool,
    /// The newest membership applied.
    pub(super) membership: Option<Membership>,
    /// Its hash, once that was needed. Computing it encodes all members.
    pub(super) members_hash: OnceLock<u64>,
    pub(super) data: Data,
    pub(super) sessions: Sessions,
    pub(super) access: Arc<Access>,
    pub(super) overwrites: Overwrites,
    /// What changed since the last checkpoint.
    pub(super) changes: Changes,
    /// See [`StateMachine::used_level`].
    pub(super) used_level: u64,
    /// See [`StateMachine::expired_keys`].
    pub(super) expired_keys: u64,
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

/// Decodes the entry's command, if it has one.
fn read(entry: &Entry) -> Option<Result<Command, CommandError>> {
    match &entry.payload {
        Payload::Command(bytes) => Some(Command::decode(bytes)),
        Payload::Noop | Payload::Membership(_) => None,
    }
}

/// The result of a change to tokens or users, or of a step of a copy.
fn access_changed(data: &Data, index: Index) -> Success {
    Success::Put { revision: data.revision(), index: index.0, previous: None }
}

impl StateMachine {
    /// The state before the log's first entry: no keys, no sessions, revision 1.
    #[must_use]
    pub fn new() -> Self {
        Self {
            applied: Position::default(),
            store: StoreId::UNKNOWN,
            awaits_revision: false,
            membership: None,
            members_hash: OnceLock::new(),
            data: Data::default(),
            sessions: Sessions::default(),
            access: Arc::default(),
            overwrites: Overwrites::default(),
            changes: Changes::since(Data::default().revision()),
            used_level: 0,
            expired_keys: 0,
        }
    }

    /// Makes a cheap copy of the current state. The copy does not inherit the changes tracked for
    /// the next checkpoint; it tracks only its own.
    #[must_use]
    pub fn point_in_time(&self) -> Self {
        Self {
            applied: self.applied,
            store: self.store,
            awaits_revision: self.awaits_revision,
            membership: self.membership.clone(),
            members_hash: self.members_hash.clone(),
            data: self.data.clone(),
            sessions: self.sessions.clone(),
            access: Arc::clone(&self.access),
            overwrites: self.overwrites.clone(),
            changes: self.changes.of_copy(self.data.revision()),
            used_level: self.used_level,
            expired_keys: self.expired_keys,
        }
    }

    /// The highest level among the commands applied since the state was loaded. It is local to
    /// this node, and neither stored nor hashed.
    #[must_use]
    pub fn used_level(&self) -> u64 {
        self.used_level
    }

    /// How many keys have expired since the state was loaded. It is neither stored nor hashed.
    #[must_use]
    pub fn expired_keys(&self) -> u64 {
        self.expired_keys
    }

    /// The level that a version needs to read a checkpoint of this state. The entries that raised
    /// this level may be gone, for example after a snapshot.
    #[must_use]
    pub fn stored_level(&self) -> u64 {
        let history = self.history();
        let has_limits = self.sessions.reply_limit() != 0 || !self.data.quotas().is_empty();
        let needs = [
            (self.access.has_resources(), V0_8),
            (has_limits || history.stores_lost_value(), V0_5),
            (history.retention().is_some() || history.time_ms().is_some(), V0_4),
            (self.copy().is_some() || self.access.users().has_bcrypt(), V0_4),
            (!self.access.users().is_unused(), V0_3),
        ];
        needs.into_iter().find(|(is_used, _)| *is_used).map_or(V0_2, |(_, level)| level)
    }

    /// Applies the next entry. Returns its command's result, or `None` if it has no command.
    ///
    /// # Panics
    /// When the entry does not follow the applied one, and when the command cannot be read: a
    /// replica that does not understand a committed entry must stop, or it would diverge.
    pub fn apply(&mut self, entry: &Entry) -> Option<OpResult> {
        self.apply_read(entry, read(entry))
    }

    /// Applies a batch of entries. This is faster than applying them one by one, because their keys
    /// are prefetched together. Calls `done` with each result before applying the next entry.
    ///
    /// # Panics
    /// See [`apply`](Self::apply).
    pub fn apply_all(&mut self, entries: &[Entry], done: impl FnMut(&Entry, Option<OpResult>)) {
        self.apply_until(entries, |_, _| false, done);
    }

    /// Like [`apply_all`](Self::apply_all), but stops once many values wait to be
    /// [taken](Self::take_replaced). Returns how many entries it has applied.
    pub fn apply_some(
        &mut self,
        entries: &[Entry],
        done: impl FnMut(&Entry, Option<OpResult>),
    ) -> usize {
        self.apply_until(entries, |state, _| state.has_replaced_much(), done)
    }

    /// The large values that were replaced since the last call, for a [`Spill`](super::Spill).
    pub fn take_replaced(&mut self) -> Replaced {
        std::mem::take(&mut self.changes.history.replaced)
    }

    /// Counts the changes of keys since the last call.
    pub fn take_change_counts(&mut self) -> super::ChangeCounts {
        std::mem::take(&mut self.changes.history.counts)
    }

    fn has_replaced_much(&self) -> bool {
        self.changes.history.replaced.bytes() > REPLACED_BYTES
    }

    /// Like [`apply_some`](Self::apply_some), but also stops before an entry that may take long, or
    /// when `has_time` returns false. An entry that writes a single key skips both checks.
    pub fn apply_brief(
        &mut self,
        entries: &[Entry],
        has_time: impl Fn() -> bool,
        done: impl FnMut(&Entry, Option<OpResult>),
    ) -> usize {
        let stops = |state: &Self, command: &Command| {
            let is_long =
                || !has_time() || state.data.takes_long(command, state.sessions.clock_ms());
            state.has_replaced_much() || (command.key().is_none() && is_long())
        };
        self.apply_until(entries, stops, done)
    }

    fn apply_until(
        &mut self,
        entries: &[Entry],
        stops: impl Fn(&Self, &Command) -> bool,
        mut done: impl FnMut(&Entry, Option<OpResult>),
    ) -> usize {
        let mut applied = 0;
        let mut commands = Vec::with_capacity(AHEAD.min(entries.len()));
        for entries in entries.chunks(AHEAD) {
            commands.extend(entries.iter().map(read));
            if self.data.map().len() >= PREFETCH_MIN_KEYS_FOR_WRITES {
                let read = commands.iter().filter_map(|read| read.as_ref()?.as_ref().ok());
                self.data.fetch(read.filter_map(Command::key));
            }
            for (entry, command) in entries.iter().zip(commands.drain(..)) {
                if matches!(&command, Some(Ok(command)) if stops(self, command)) {
                    return applied;
                }
                done(entry, self.apply_read(entry, command));
                applied += 1;
            }
        }
        applied
    }

    fn apply_read(
        &mut self,
        entry: &Entry,
        command: Option<Result<Command, CommandError>>,
    ) -> Option<OpResult> {
        let index = entry.index;
        let applied = self.applied.index;
        assert!(index == applied.next(), "entry {index} is applied after entry {applied}");
        assert!(entry.term >= self.applied.term, "the terms of applied entries fall");
        self.applied = entry.position();
        if let Payload::Membership(membership) = &entry.payload {
            self.membership = Some(membership.clone());
            self.members_hash.take();
        }
        match command? {
            Ok(command) => {
                self.used_level = self.used_level.max(of_command(&command));
                let (token, appends, before) = (command.token(), command.appends(), self.extent());
                let result = self.execute(index, command);
                self.overwrites.note(token, appends, before, self.extent());
                self.settle_history();
                if let Some(cause) = self.history().damage() {
                    _ = self.data.damage.set(cause);
                }
                Some(self.data.require_intact().and(result))
            }
            Err(error) => panic!(
                "committed entry {index} cannot be applied, so this node must stop: {error} \
                 (was the entry written by a newer version?)"
            ),
        }
    }

    pub(super) fn settle_history(&mut self) {
        // Version 0.4.0 does not count the tokens and users, and must keep the same history.
        let size = Account { access: 0, ..self.account() }.total();
        self.changes.history.settle(self.sessions.clock_ms(), size);
    }

    pub(super) fn account(&self) -> Account {
        Account {
            keys: self.data.tally().bytes + self.data.map().len() as u64 * REMOVAL_BYTES,
            leases: self.data.leases.tally().bytes,
            sessions: self.sessions.own_bytes(),
            replies: self.sessions.reply_bytes(),
            access: self.access.bytes(),
        }
    }

    fn execute(&mut self, index: Index, command: Command) -> OpResult {
        self.require_revision(&command)?;
        if let Command::By { token, command } = command {
            return self.execute_by(index, token, *command);
        }
        self.authorize_anonymous(&command)?;
        self.run(index, None, command)
    }

    /// Executes an authorized command on behalf of `token`.
    pub(super) fn run(
        &mut self,
        index: Index,
        token: Option<TokenId>,
        command: Command,
    ) -> OpResult {
        let author = token.and_then(|token| self.access.name(token));
        self.changes.history.set_author(author.map_or("", String::as_str));
        self.data.leases.caller = token;
        match command {
            Command::By { .. } => {
                Err(Failure::new(ErrorCode::BadRequest, "the command has two tokens"))
            }
            Command::OpenSession { ttl_ms, window, max_sessions, number } => {
                let id = SessionId::new(number).or(SessionId::new(index.0));
                let id = id.expect("the log begins at index 1");
                let opened =
                    self.sessions.open(id, ttl_ms, window, max_sessions, &mut self.changes);
                if opened.is_ok() {
                    self.sessions.set_owner(id, token);
                }
                opened
            }
            Command::KeepAlive { session } => {
                let session = SessionId::new(session).ok_or_else(|| session_expired(session))?;
                self.sessions.keep_alive(session, &mut self.changes)
            }
            Command::CloseSession { session } => {
                if let Some(session) = SessionId::new(session) {
                    self.sessions.close(session, &mut self.changes);
                }
                Ok(Success::Empty)
            }
            Command::NameStore { number, revision } => {
                self.name_store(number, revision);
                Ok(Success::Empty)
            }
            Command::Clock { advance_ms, renewed } => {
                self.advance(advance_ms, &renewed);
                Ok(Success::Empty)
            }
            Command::KeepHistory { bytes } => {
                self.changes.history.share(bytes, self.data.revision());
                Ok(Success::Empty)
            }
            Command::Retain(retention) => {
                self.changes.history.retain(retention);
                Ok(Success::Empty)
            }
            Command::Time { unix_ms } => {
                self.changes.history.set_time(unix_ms, self.data.revision());
                Ok(Success::Empty)
            }
            Command::LimitReplies { bytes } => {
                self.sessions.set_reply_limit(bytes);
                self.sessions.keep_to_limit(&mut self.changes);
                Ok(Success::Empty)
            }
            Command::Resolve { session, id } => {
                let resolved = match SessionId::new(session) {
                    Some(session) => self.sessions.resolve(session, id, &mut self.changes),
                    None => Resolved::Forgotten,
                };
                Ok(Success::Resolved(Box::new(resolved)))
            }
            Command::Write { session, id, acked, value_bytes, op } => {
                let request = SessionId::new(session)
                    .map(|session| (session, Request { id, acked, hash: RequestHash::of(&op) }));
                self.write(index, token, request, value_bytes, op)
            }
        }
    }

    fn write(
        &mut self,
        index: Index,
        token: Option<TokenId>,
        request: Option<(SessionId, Request)>,
        value_bytes: u64,
        op: WriteOp,
    ) -> OpResult {
        let by = op.changes_access().then(|| self.grant_of(token));
        let Self { data, sessions, access, changes, .. } = self;
        let execute = |changes: &mut Changes| match (op, &by) {
            (WriteOp::Access(op), Some(by)) => {
                Arc::make_mut(access).change(index.0, by, *op)?;
                Ok(access_changed(data, index))
            }
            (WriteOp::Copy(op), _) => {
                changes.history.forget_earlier_times();
                let has_users = !access.users().is_unused();
                if let Some(users) = data.execute_copy(*op, has_users, changes)? {
                    *access = Arc::new(access.with_users(users));
                }
                Ok(access_changed(data, index))
            }
            (WriteOp::Users(op), Some(by)) => {
                data.require_open()?;
                Arc::make_mut(access).change_users(index.0, by, *op)?;
                Ok(access_changed(data, index))
            }
            (op, _) => data.execute(op, value_bytes, index, changes),
        };
        // Without a session, retries cannot be detected.
        let Some((session, request)) = request else { return execute(changes) };
        sessions.once(session, request, changes, execute)
    }

    /// Advances the cluster clock, and expires sessions and leases. The `renewed` leases count
    /// their time to live from the new time.
    fn advance(&mut self, advance_ms: u64, renewed: &[u64]) {
        self.data.leases.renew(renewed.iter().copied().filter_map(LeaseId::new), &mut self.changes);
        self.sessions.advance(advance_ms, &mut self.changes);
        let expired = self.data.leases.advance(self.sessions.clock_ms(), &mut self.changes);
        if self.data.copying().is_some() {
            // During a copy no lease expires here, because clients renew their leases at the source.
            return self.data.leases.restart(&expired, &mut self.changes);
        }
        for lease in expired {
            self.expired_keys += self.data.end_lease(lease, &mut self.changes).unwrap_or(0);
        }
    }

    /// The store's unique number, once it has one. A store that is recreated or restored at
    /// the same addresses gets a different number.
    #[must_use]
    pub fn store(&self) -> StoreId {
        self.store
    }

    /// The latest copy of another store, which may be done.
    #[must_use]
    pub fn copy(&self) -> Option<CopyState> {
        self.data.copy
    }

    /// The access mode and all tokens.
    #[must_use]
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Returns a request id above all ids executed in a session. A client that takes over the
    /// session from another program continues with this id.
    ///
    /// # Errors
    /// When there is no such session: it may have expired right after it was kept alive.
    pub fn next_id(&self, session: SessionId) -> Result<u64, Failure> {
        self.sessions.next_id(session)
    }

    /// The hash of the state: equal on replicas at equal applied index.
    #[must_use]
    pub fn hash(&self) -> u64 {
        let members = self.members_hash.get_or_init(|| digest::membership(self.membership()));
        self.mixed(self.tally(), *members)
    }

    /// Recomputes the state hash from scratch, in linear time. The result equals
    /// [`hash`](Self::hash) unless memory is corrupt or this code has a bug.
    #[must_use]
    pub fn recompute_hash(&self) -> u64 {
        self.mixed(self.recount(), digest::membership(self.membership()))
    }

    pub(super) fn mixed(&self, tally: Tally, members: u64) -> u64 {
        let revision = self.data.revision();
        let clock_ms = self.sessions.clock_ms();
        let Position { term, index } = self.applied;
        let items = tally.hash.wrapping_add(digest::store(self.store, self.awaits_revision));
        let items = items.wrapping_add(self.access.digest());
        let items = items.wrapping_add(digest::copy(self.data.copy));
        let limits = digest::limits(self.sessions.reply_limit(), self.data.quotas().digest());
        let items = items.wrapping_add(limits);
        digest::state([items, index.0, term.0, members, revision, clock_ms])
    }

    /// The incrementally maintained hash and size of all items.
    pub(super) fn tally(&self) -> Tally {
        let mut tally = self.data.tally();
        tally.add(self.data.leases.tally());
        tally.add(self.sessions.tally());
        tally
    }

    /// Recomputes the hash and size of all items.
    pub(super) fn recount(&self) -> Tally {
        let mut tally = self.data.recount();
        tally.add(self.data.leases.recount());
        tally.add(self.sessions.recount());
        tally
    }
}
