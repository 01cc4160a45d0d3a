//! Executes the command of a committed entry.
//!
//! A put takes this path:
//!
//! 1. [`Executor::execute`] asks the [`Authorizer`] whether the command's token may write.
//! 2. [`Executor::write`] asks the session whether it has executed this write already.
//! 3. [`WriteExecutor::execute`] checks the key's hash, its lease and its quota.
//! 4. [`Data::write`] stores the value, and records the change for watches and for the next
//!    checkpoint.
//!
//! [`dry_run`], [`forecast`] and [`cost_estimate`] predict what a command would do, and change
//! nothing.

use std::sync::Arc;

use quorate_protocol::types::{Index, LeaseId, SessionId, StoreId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult, Resolved, Success};

use super::access::Access;
use super::command::Command;
use super::command::write::WriteOp;
use super::data::Data;
use super::dirty_records::Changes;
use super::identity::Identity;
use super::sessions::request_hash::RequestHash;
use super::sessions::session::Request;
use super::sessions::{Sessions, session_expired};
use authorizer::{Authorizer, invalid_token};
use copier::Copier;
use write_executor::WriteExecutor;

mod append_log;
pub(super) mod authorizer;
mod condition_results;
mod copier;
pub(super) mod cost_estimate;
pub(super) mod dry_run;
mod forecast;
mod queue_run;
mod transaction_run;
mod write_executor;

/// Borrows the parts of the state that a command may change.
pub(super) struct Executor<'a> {
    identity: &'a mut Identity,
    data: &'a mut Data,
    sessions: &'a mut Sessions,
    access: &'a mut Arc<Access>,
    changes: &'a mut Changes,
    expired_keys: &'a mut u64,
}

impl<'a> Executor<'a> {
    pub(super) fn new(
        identity: &'a mut Identity,
        data: &'a mut Data,
        sessions: &'a mut Sessions,
        access: &'a mut Arc<Access>,
        changes: &'a mut Changes,
        expired_keys: &'a mut u64,
    ) -> Self {
        Self { identity, data, sessions, access, changes, expired_keys }
    }

    /// Checks that the command may run, and runs it.
    pub(super) fn execute(&mut self, index: Index, command: Command) -> OpResult {
        self.require_revision(&command)?;
        if let Command::By { token, command } = command {
            let token = TokenId::new(token).ok_or_else(|| invalid_token(&command))?;
            self.authorizer().authorize(token, &command)?;
            return self.run(index, Some(token), *command);
        }
        self.authorizer().authorize_anonymous(&command)?;
        self.run(index, None, command)
    }

    /// Executes an authorized command on behalf of `token`.
    fn run(&mut self, index: Index, token: Option<TokenId>, command: Command) -> OpResult {
        let author = token.and_then(|token| self.access.name(token));
        self.changes.history.set_author(author.map_or("", String::as_str));
        self.data.leases_mut().caller = token;
        match command {
            Command::By { .. } => {
                Err(Failure::new(ErrorCode::BadRequest, "the command has two tokens"))
            }
            Command::OpenSession { ttl_ms, window, max_sessions, number } => {
                let id = SessionId::new(number).or(SessionId::new(index.0));
                let id = id.expect("the log begins at index 1");
                let opened = self.sessions.open(id, ttl_ms, window, max_sessions, self.changes);
                if opened.is_ok() {
                    self.sessions.set_owner(id, token);
                }
                opened
            }
            Command::KeepAlive { session } => {
                let session = SessionId::new(session).ok_or_else(|| session_expired(session))?;
                self.sessions.keep_alive(session, self.changes)
            }
            Command::CloseSession { session } => {
                if let Some(session) = SessionId::new(session) {
                    self.sessions.close(session, self.changes);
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
            Command::KeepHistory { bytes, stores_prefixes } => {
                self.changes.history.stores_prefixes = stores_prefixes;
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
            Command::Due { unix_ms } => {
                WriteExecutor::new(self.data, self.changes, index, u64::MAX).make_due(unix_ms)
            }
            Command::LimitReplies { bytes } => {
                self.sessions.set_reply_limit(bytes);
                self.sessions.keep_to_limit(self.changes);
                Ok(Success::Empty)
            }
            Command::Resolve { session, id } => {
                let resolved = match SessionId::new(session) {
                    Some(session) => self.sessions.resolve(session, id, self.changes),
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

    /// Executes a write at most once in its session. A retry gets the reply of the first attempt.
    fn write(
        &mut self,
        index: Index,
        token: Option<TokenId>,
        request: Option<(SessionId, Request)>,
        value_bytes: u64,
        op: WriteOp,
    ) -> OpResult {
        let grant = op.changes_access().then(|| self.authorizer().grant_of(token));
        self.confine(token, &op);
        let Self { data, sessions, access, changes, .. } = self;
        let execute = |changes: &mut Changes| match (op, &grant) {
            (WriteOp::Access(op), Some(grant)) => {
                access.check_lifetime(token, &op)?;
                Arc::make_mut(access).change(index.0, grant, *op)?;
                Ok(result_without_keys(data, index))
            }
            (WriteOp::Copy(op), _) => {
                changes.history.forget_earlier_times();
                let has_users = !access.users().is_unused();
                if let Some(users) = Copier::new(data, changes).execute(*op, has_users)? {
                    **access = Arc::new(access.with_users(users));
                }
                Ok(result_without_keys(data, index))
            }
            (WriteOp::Users(op), Some(grant)) => {
                data.require_open()?;
                Arc::make_mut(access).change_users(index.0, grant, *op)?;
                Ok(result_without_keys(data, index))
            }
            (op, _) => WriteExecutor::new(data, changes, index, value_bytes).execute(op),
        };
        // Without a session, retries cannot be detected.
        let Some((session, request)) = request else { return execute(changes) };
        sessions.once(session, request, changes, execute)
    }

    /// Sets the rules that 0.8.0 lacks for a write: a new lease is reserved for its token, and a
    /// transaction sees no nested queue, lock or election.
    ///
    /// They hold from the entry that sets `stores_prefixes`, so that the earlier entries of a
    /// stored log keep their results.
    fn confine(&mut self, token: Option<TokenId>, op: &WriteOp) {
        let token = token.filter(|_| self.changes.history.stores_prefixes);
        // A copy's leases belong to the clients of its source.
        self.data.leases_mut().reserves = token.is_some() && !matches!(op, WriteOp::Copy(_));
        let reader = token.filter(|_| matches!(op, WriteOp::Transaction(_)));
        self.data.confined_to = match reader.and_then(|token| self.access.rights(token)) {
            Some(Rights::Grant(grant)) if grant.resources().next().is_some() => Some(grant.clone()),
            Some(_) | None => None,
        };
    }

    /// Advances the cluster clock, and expires sessions and leases. The `renewed` leases count
    /// their time to live from the new time.
    fn advance(&mut self, advance_ms: u64, renewed: &[u64]) {
        let renewed = renewed.iter().copied().filter_map(LeaseId::new);
        self.data.leases_mut().renew(renewed, self.changes);
        self.sessions.advance(advance_ms, self.changes);
        let expired = self.data.leases_mut().advance(self.sessions.clock_ms(), self.changes);
        if self.data.copying().is_some() {
            // During a copy no lease expires here, because clients renew their leases at the source.
            self.data.leases_mut().restart(&expired, self.changes);
            return;
        }
        for lease in expired {
            *self.expired_keys += self.data.end_lease(lease, self.changes).unwrap_or(0);
        }
    }

    /// Refuses a command that would run at the backup's revision.
    fn require_revision(&self, command: &Command) -> Result<(), Failure> {
        if !self.identity.awaits_revision()
            || matches!(command, Command::NameStore { revision: 1.., .. })
        {
            return Ok(());
        }
        let text = "the restored store has no revision of its own yet: nothing was done, try again";
        Err(Failure::new(ErrorCode::Overloaded, text))
    }

    /// Executes [`Command::NameStore`]. Only the first one counts.
    fn name_store(&mut self, number: StoreId, revision: u64) {
        match self.identity {
            Identity::Named(_) => return,
            Identity::Unnamed => {}
            Identity::AwaitsRevision => {
                let revision = revision.max(self.data.revision());
                self.data.set_revision(revision);
                self.changes.history.begin_after(revision);
            }
        }
        *self.identity = Identity::of(number, false);
    }

    fn authorizer(&self) -> Authorizer<'_> {
        Authorizer::new(self.access, self.sessions, self.data.leases())
    }
}

/// The result of a change to tokens or users, or of a step of a copy.
fn result_without_keys(data: &Data, index: Index) -> Success {
    Success::Put { revision: data.revision(), index: index.0, previous: None }
}
