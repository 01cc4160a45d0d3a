//! Admits a client's requests, sorts them by route, and sends each actor one message.

use bytes::{Bytes, BytesMut};
use quorate_core::gateway::{ReadRoute, Submission, WriteRoute};
use quorate_core::replica::{Operation, Proposal};
use quorate_core::wire::forward::Request;
use quorate_core::write_order::WritePosition;
use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::{Admin, Failure, LeaseOp, Op};
use quorate_state::kv::copy::{Stage, takes_no_writes};
use quorate_state::kv::{Command, ReadOp, WriteOp};

use super::client::{Bound, Client, WriteId};
use crate::gateway::forward::Call;
use crate::messages::reply::Reply;
use crate::messages::{self, Dispatch, HelloReply, PassOn, Question, Submit};
use crate::monitoring::audit::{self, AuditedAction};
use crate::monitoring::client_stats::Activity;
use crate::runtime::{clock, supervisor};

/// The requests of one client that arrived together. Each is answered through its [`Reply`], also
/// if it is refused. Only an operator's command may start before [`Batch::send`].
pub(crate) struct Batch<'a> {
    client: &'a Client,
    /// When the first request was handled.
    at: Option<Moment>,
    /// The encoded commands, concatenated.
    encoded: BytesMut,
    /// For each command: its reply handle, its place in the order of writes, and its end offset.
    commands: Vec<(Reply, Option<WritePosition>, usize)>,
    renewals: Vec<(u64, Question)>,
    /// What goes through the tunnel after the commands.
    relayed: Vec<(Request, Reply)>,
    calls: Vec<(Call, Reply)>,
    questions: Vec<(ReadRoute, Question)>,
    /// Whether a request has been chosen to be timed.
    has_timed: bool,
    /// What the latest request does, if it is to be timed.
    pub(crate) timed: Option<Activity>,
}

impl<'a> Batch<'a> {
    pub(crate) fn of(client: &'a Client) -> Self {
        Self {
            client,
            at: None,
            encoded: BytesMut::new(),
            commands: Vec::new(),
            renewals: Vec::new(),
            relayed: Vec::new(),
            calls: Vec::new(),
            questions: Vec::new(),
            has_timed: false,
            timed: None,
        }
    }

    /// Counts a request, and decides whether to time it for the list of slow requests. Single-key
    /// requests that arrive together take equally long, so only the first of them is timed.
    fn count(&mut self, is_simple: bool, activity: impl Fn() -> Activity) {
        self.client.count(&activity);
        if !(is_simple && self.has_timed) && self.client.known_caller().is_authenticated() {
            self.has_timed |= is_simple;
            self.timed = Some(activity());
        }
    }

    /// The time, read once for the whole batch: reading the clock costs more than decoding a
    /// request.
    pub(crate) fn now(&mut self) -> Moment {
        *self.at.get_or_insert_with(|| self.client.gateway.node_status.clock.now())
    }

    /// Adds a write, and returns whether it was admitted. The writes of one websocket take effect
    /// in the order in which they are added.
    pub(crate) fn write(&mut self, mut op: WriteOp, id: WriteId, reply: Reply) -> bool {
        let client = self.client;
        let admitted = client.admit(|admission| admission.write(&op));
        let reply = reply.audited(audited_action(client, &op));
        self.count(op.key().is_some(), || Activity::of_write(&op).refused_if(admitted.is_err()));
        if let Err(failure) = admitted {
            reply.send(client.refused(op, id, failure));
            return false;
        }
        if let (WriteOp::GrantLease { lease, .. }, Some(meter)) = (&op, client.meter()) {
            meter.holds(*lease);
        }
        op.set_time(clock::unix_ms);
        let WriteId { session, id, acked } = id;
        if session.is_none() && client.way().write_route() == WriteRoute::Forwarder {
            self.calls.push((Call::Write { token: client.token(), op }, reply));
        } else {
            let place = reply.connection().map(|_| WritePosition {
                id,
                acked,
                in_session: session.is_some(),
            });
            let value_bytes = client.gateway.limits.value_bytes;
            let session = SessionId::or_zero(session);
            self.add(Command::Write { session, id, acked, value_bytes, op }, place, reply);
        }
        true
    }

    /// Adds a command about a session. The log checks that the session is the caller's.
    pub(crate) fn session(&mut self, command: Command, reply: Reply) {
        self.add(command, None, reply);
    }

    fn add(&mut self, command: Command, place: Option<WritePosition>, reply: Reply) {
        let token = self.client.token();
        if self.client.way().write_route() == WriteRoute::Forwarder {
            return self.calls.push((Call::Command { token, command }, reply));
        }
        // The writes of a session must have no gap, so its connection is closed instead.
        let is_ordered = place.as_ref().is_some_and(|place| place.in_session);
        if !is_ordered && let Some(refusal) = supervisor::refusal() {
            return reply.fail(refusal);
        }
        command.encode_by(token, &mut self.encoded);
        self.commands.push((reply, place, self.encoded.len()));
    }

    /// Adds a read. Its result must pass [`Client::shown`].
    pub(crate) fn read(&mut self, mut op: ReadOp, has_session: bool, reply: Reply) {
        let route = self.admit_read(&op, has_session);
        if let Ok(rights) = self.client.known_caller().rights() {
            op.confine(rights);
        }
        match route {
            Ok(route) => self.route_read(op, route, reply),
            Err(failure) => reply.fail(failure),
        }
    }

    pub(super) fn admit_read(
        &mut self,
        op: &ReadOp,
        has_session: bool,
    ) -> Result<ReadRoute, Failure> {
        let admitted = self.client.admit(|admission| admission.read(op));
        self.count(matches!(op, ReadOp::Get(_)), || Activity::of_read(op));
        admitted?;
        let way = self.client.way();
        let node_status = &self.client.gateway.node_status;
        let is_bootstrapping = node_status.first_start.is_closed();
        node_status.shared.read_route(way, op, has_session, self.now(), is_bootstrapping)
    }

    /// Adds a read whose rights are checked, or that the node makes for itself.
    pub(super) fn route_read(&mut self, op: ReadOp, route: ReadRoute, reply: Reply) {
        if route == ReadRoute::Elsewhere {
            return reply.fail(self.client.gateway.node_status.not_leader());
        }
        self.questions.push((route, Question::Read { op, reply }));
    }

    /// Asks for an answer once this node has applied all that the cluster has committed.
    pub(super) fn catch_up(&mut self, reply: Reply) {
        let route = self.client.way().catch_up_route();
        self.questions.push((route, Question::Applied { asked: None, reply }));
    }

    /// Adds the renewal of a lease. The checks of [`Client::renewal_check`] must be complete.
    pub(crate) fn renew(&mut self, lease: u64, reply: Reply) {
        let op = Op::Lease(LeaseOp::KeepAlive(lease));
        let admitted = self.client.admit(|admission| admission.other(&op));
        self.count(true, || Activity::named(op.name()));
        if let Err(failure) = admitted {
            return reply.fail(failure);
        }
        if let Some(meter) = self.client.meter() {
            meter.holds(lease);
        }
        // While this cluster copies an etcd, only that etcd can extend a lease.
        let copy = self.client.gateway.node_status.shared.applied_summary().copy;
        if copy.is_some_and(|it| it.stage != Stage::Done) {
            return reply.fail(takes_no_writes());
        }
        match self.client.way().write_route() {
            WriteRoute::Direct => {
                let reply = reply.through(&self.client.gateway.own.thread);
                self.renewals.push(Question::renewal(lease, reply));
            }
            WriteRoute::Tunnel => self.relayed.push((Request::Renew(lease), reply)),
            WriteRoute::Forwarder => self.calls.push((Call::Renew { lease }, reply)),
        }
    }

    /// Adds an operator's command.
    pub(super) fn admin(&mut self, admin: Admin, reply: Reply) {
        let Some(reply) = self.admit_admin(&admin, "", reply) else { return };
        match self.client.way().admin_route(&admin) {
            WriteRoute::Direct => self.operate(admin.into(), reply),
            WriteRoute::Tunnel | WriteRoute::Forwarder => {
                self.calls.push((Call::Admin(admin), reply));
            }
        }
    }

    /// Starts a forced command at once, on this node: a forwarded one has no place for the flag.
    pub(super) fn force(&self, admin: Admin, reply: Reply) {
        let Some(reply) = self.admit_admin(&admin, " --force", reply) else { return };
        self.operate(Operation::from(admin).forced(), reply);
    }

    fn operate(&self, what: Operation, reply: Reply) {
        self.client.gateway.local.raft.do_send(messages::Command { what, reply });
    }

    /// Counts and audits an operator's command. Returns its reply, unless the command is refused.
    fn admit_admin(&self, admin: &Admin, flags: &str, reply: Reply) -> Option<Reply> {
        let op = Op::Admin(admin.clone());
        let admitted = self.client.admit(|admission| admission.other(&op));
        self.client.count(|| Activity::named(op.name()));
        let reply = reply.audited(Some(self.client.act(&format!("{}{admin}{flags}", op.name()))));
        if let Err(failure) = admitted {
            reply.fail(failure);
            return None;
        }
        Some(reply)
    }

    /// Asks for this node's status. A relayed websocket gets the leader's, as if it had gone there.
    pub(crate) fn status(&mut self, reply: Reply) {
        self.client.count(|| Activity::named("status"));
        match self.client.tunnel() {
            Some(_) => self.relayed.push((Request::Status, reply)),
            None => self.questions.push((ReadRoute::Here, Question::Status { reply })),
        }
    }

    /// Asks for a request id above all that a session has executed.
    pub(crate) fn next_id(&mut self, session: SessionId, reply: HelloReply) {
        self.questions.push((ReadRoute::Here, Question::NextId { session, reply }));
    }

    /// Whether the batch goes through the forwarder, which has its own deadline for each call.
    pub(super) fn is_forwarded(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Sends the requests to the actors.
    pub(crate) fn send(self) {
        let Self { client, encoded, commands, renewals, relayed, calls, questions, .. } = self;
        let gateway = &client.gateway;
        let commands = proposals(&encoded, commands);
        let mut proposals = Vec::new();
        if let Some(Bound { connection, tunnel }) = client.tunnel() {
            let ordered = commands.map(|Proposal { command, reply, place }| {
                (Request::Ordered { connection, place, command }, reply)
            });
            let counted = ordered.chain(relayed).map(|(request, reply)| {
                let share = gateway.tunnel_load.add(request.command_bytes());
                (request, reply, share)
            });
            let requests: Vec<_> = counted.collect();
            if !requests.is_empty() {
                gateway.tunnel.do_send(PassOn { tunnel, requests });
            }
        } else {
            let thread = &gateway.own.thread;
            proposals =
                commands.map(|it| Proposal { reply: it.reply.through(thread), ..it }).collect();
        }
        if !calls.is_empty() {
            gateway.own.forward.do_send(Submit(calls));
        }
        if !proposals.is_empty() || !renewals.is_empty() || !questions.is_empty() {
            gateway.own.dispatch.do_send(Dispatch(Submission { proposals, renewals, questions }));
        }
    }
}

/// What the audit log may record of a write: an operator's action, the revocation of another
/// connection's lease, or a removal that turns out to be large.
fn audited_action(client: &Client, op: &WriteOp) -> Option<AuditedAction> {
    if let Some(what) = audit::describe(op) {
        return Some(client.act(&what));
    }
    let act = client.act(&audit::describe_removal(op)?);
    Some(match *op {
        WriteOp::RevokeLease { lease } if !client.meter().is_some_and(|it| it.has_held(lease)) => {
            act.breaking(client.gateway.state.read().first_key_of(lease))
        }
        _ => act.if_large(),
    })
}

/// Copies the commands into one allocation of the exact size. The log keeps and frees them together,
/// and a small command must not pin a larger buffer.
fn proposals(
    encoded: &[u8],
    commands: Vec<(Reply, Option<WritePosition>, usize)>,
) -> impl Iterator<Item = Proposal<Reply>> {
    let all = Bytes::copy_from_slice(encoded);
    let mut start = 0;
    commands.into_iter().map(move |(reply, place, end)| {
        let command = all.slice(std::mem::replace(&mut start, end)..end);
        Proposal { command, reply, place }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_a_batch_share_one_allocation_and_are_themselves() {
        let ends = [2, 3, 6].map(|end| (Reply::nobody(), None, end));
        let commands = proposals(b"aabccc", ends.into()).map(|it| it.command);
        let commands: Vec<Bytes> = commands.collect();
        assert_eq!(commands, ["aa", "b", "ccc"]);
        assert!(commands.is_sorted_by(|a, b| a.as_ptr_range().end == b.as_ptr()));
    }
}
