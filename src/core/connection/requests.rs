//! Starts each request of a connection, or lets it wait until there is room.

use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{ErrorCode, Failure, LeaseOp, Op, OpResult, Request, Success};
use quorate_state::kv::{Command, ReadOp, WriteOp};

use super::waiting::fits;
use super::{Action, Connection, Host, Phase};

impl<K> Connection<K> {
    pub(super) fn route(&mut self, host: &mut impl Host<Kept = K>, request: Request) {
        host.observe(&request, self.session());
        match (self.phase, &request.op) {
            (Phase::New, Op::Hello(hello)) => self.greet(host, hello),
            (Phase::Open(session), op) if !matches!(op, Op::Hello(_)) => {
                self.take(host, session, request);
            }
            _ => {
                let text =
                    "`hello` must be the first request on a connection, and may be sent only once";
                let failure = Failure::new(ErrorCode::BadRequest, text);
                self.answer(
                    host,
                    request.id,
                    Err(self.hello.failure().cloned().unwrap_or(failure)),
                );
            }
        }
    }

    /// Starts a request of an open connection, or lets it wait.
    fn take(
        &mut self,
        host: &mut impl Host<Kept = K>,
        session: Option<SessionId>,
        request: Request,
    ) {
        let Request { id, ref op, .. } = request;
        if let Some(result) = self.immediate_answer(host, id, op) {
            return self.answer(host, id, result);
        }
        // That check may have ended the connection, and dropped earlier writes that were waiting.
        if self.ending.is_closing() {
            return;
        }
        let write = WriteOp::from_op(op);
        let bytes = host.listed_bytes(&request, write.as_ref());
        if self.waiting.holds_up(id, op, write.is_some()) || !fits(host, bytes) {
            return self.waiting.add(host, request, write.is_some(), bytes);
        }
        host.reserve(id, bytes);
        self.start(host, session, request, write);
    }

    /// The answer to a request that cannot start: the node has no store, or the token is invalid
    /// by now.
    fn immediate_answer(
        &mut self,
        host: &mut impl Host<Kept = K>,
        id: u64,
        op: &Op,
    ) -> Option<OpResult> {
        if let Some(result) = host.without_store(op) {
            if matches!(op, Op::Bye) {
                self.ending.note_bye(id);
            }
            return Some(result);
        }
        // Tokens may have changed since the previous request.
        self.recheck_rights(host).err().map(Err)
    }

    /// Starts the waiting requests that fit now.
    pub(super) fn resume(&mut self, host: &mut impl Host<Kept = K>) {
        if self.waiting.is_empty() {
            return;
        }
        while !self.is_busy(host)
            && let Phase::Open(session) = self.phase
            && let Some(waiter) = self.waiting.pop(host)
        {
            let Request { id, ref op, .. } = waiter.request;
            if let Some(result) = self.immediate_answer(host, id, op) {
                self.answer(host, id, result);
                continue;
            }
            // The list may have grown during the wait.
            let write = WriteOp::from_op(op);
            let bytes = host.listed_bytes(&waiter.request, write.as_ref());
            if fits(host, bytes) {
                host.reserve(id, bytes);
                self.start(host, session, waiter.request, write);
            } else {
                self.waiting.put_back(waiter, bytes);
            }
        }
        if self.waiting.is_empty() {
            // An idle connection keeps no memory for the queues.
            self.waiting.clear();
        }
    }

    /// Starts a request whose answer has room. `write` is its operation, if it is a write.
    fn start(
        &mut self,
        host: &mut impl Host<Kept = K>,
        session: Option<SessionId>,
        request: Request,
        write: Option<WriteOp>,
    ) {
        let id = request.id;
        let read = match request.op {
            Op::Get(get) => ReadOp::Get(get),
            Op::Range(range) => {
                self.unanswered.note_range(id);
                ReadOp::Range(Box::new(range), host.range_page(), None)
            }
            Op::Ttl { key } => ReadOp::Ttl(key),
            Op::Queues(asked) => {
                self.unanswered.note_range(id);
                ReadOp::Queues(asked)
            }
            Op::QueueItems(asked) => {
                self.unanswered.note_range(id);
                ReadOp::QueueItems(Box::new(asked), host.range_page())
            }
            Op::Tokens => ReadOp::Tokens,
            Op::Lease(LeaseOp::Info(lease)) => ReadOp::Lease(lease, true),
            Op::Lease(LeaseOp::List(after)) => ReadOp::Leases(after),
            Op::Lease(LeaseOp::KeepAlive(lease)) => {
                return self.start_action(host, id, Action::Renew(lease));
            }
            Op::Admin(admin) => return self.start_action(host, id, Action::Admin(admin)),
            Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
            | Op::Compact { .. }
            | Op::Access(_)
            | Op::Put(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::CompareAndSwap(_)
            | Op::Increment(_)
            | Op::DeleteRange(_)
            | Op::Expiring { .. }
            | Op::Touch { .. }
            | Op::Queue(_)
            | Op::Transaction(_) => {
                let Some(mut op) = write else { return };
                // A new lease gets its number before the grant enters the log.
                if let WriteOp::GrantLease { lease: lease @ 0, .. } = &mut op {
                    *lease = host.draw(id);
                }
                self.unanswered.note_write(id, host.work_of(&op));
                self.unanswered.add();
                if host.write(&request, op, session) {
                    self.kept_alive = host.now();
                }
                return;
            }
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Status
            | Op::Members
            | Op::Watch(_)
            | Op::Resolve { .. } => return self.take_other(host, session, id, request.op),
        };
        if let Some(command) = self.keep_alive(host, session) {
            host.keep_alive(command);
        }
        self.unanswered.add();
        host.read(id, read, session.is_some());
    }

    /// Takes a request that is about the session, the node or the connection's watches.
    #[expect(clippy::wildcard_enum_match_arm, reason = "`start` names all operations")]
    fn take_other(
        &mut self,
        host: &mut impl Host<Kept = K>,
        session: Option<SessionId>,
        id: u64,
        op: Op,
    ) {
        if let Err(failure) = host.admit(&op) {
            return self.answer(host, id, Err(failure));
        }
        let command = match op {
            Op::Status => return self.start_action(host, id, Action::Status),
            Op::Members => return self.start_action(host, id, Action::Members),
            Op::Watch(op) => return self.start_action(host, id, Action::Watch(op)),
            Op::Resolve { session, id } => Some(Command::Resolve { session, id }),
            Op::Bye => {
                self.ending.note_bye(id);
                session.map(|session| Command::CloseSession { session: session.get() })
            }
            _ => self.keep_alive(host, session),
        };
        if let Some(command) = command {
            return self.start_action(host, id, Action::Propose(command));
        }
        // A session cannot be kept alive at a node that is cut off from the log.
        let checked = if session.is_some() { host.require_leader() } else { Ok(()) };
        self.answer(host, id, checked.map(|()| Success::Empty));
    }

    pub(super) fn start_action(&mut self, host: &mut impl Host<Kept = K>, id: u64, action: Action) {
        let is_watch = matches!(action, Action::Watch(_));
        self.unanswered.add();
        match host.start(id, action) {
            Some(result) => self.answered(host, [(id, result)]),
            None => self.has_watches |= is_watch,
        }
    }

    /// Returns a keep-alive command if one is due. Reads and pings keep a session alive, but only
    /// occasionally write to the log.
    fn keep_alive(
        &mut self,
        host: &mut impl Host<Kept = K>,
        session: Option<SessionId>,
    ) -> Option<Command> {
        let session = session?.get();
        let now = host.now();
        if now.since(self.kept_alive) < host.keep_alive_interval() {
            return None;
        }
        self.kept_alive = now;
        Some(Command::KeepAlive { session })
    }
}
