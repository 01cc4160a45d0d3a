//! What a connection asks of the node that runs it.

#![expect(clippy::missing_errors_doc, reason = "each error is the refusal that the client gets")]

use std::time::Duration;

use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::{
    Admin, Failure, Hello, Op, OpResult, Relay, Request, Success, WatchOp, Welcome,
};
use quorate_state::kv::{Command, Page, ReadOp, WriteOp};

use super::Standing;

/// The node as one connection sees it: its facts, its gateway and the socket. No method waits. The
/// result of whatever starts here goes to [`Connection::answered`](super::Connection::answered).
pub trait Host {
    /// Keeps the memory of a waiting request charged until it is dropped.
    type Kept;

    // ---- the node ----

    /// The time.
    fn now(&mut self) -> Moment;

    /// A random number for the request with this id; see [`drawn`](quorate_state::kv::drawn).
    fn draw(&mut self, id: u64) -> u64;

    /// The most requests that may be unanswered.
    fn window(&self) -> u64;

    /// How often reads and pings keep a session alive through the log.
    fn keep_alive_interval(&self) -> Duration;

    /// How much of a range is read at a time.
    fn range_page(&self) -> Page;

    /// Refuses a connection whose commands do not get to the leader.
    fn require_leader(&mut self) -> Result<(), Failure>;

    /// The answer of a node [without a store](crate::store_presence); `None` if it has one.
    fn without_store(&self, op: &Op) -> Option<OpResult>;

    // ---- the caller ----

    /// Checks the token against the applied state. Returns how often its rights have shrunk.
    fn check_token(&mut self) -> Result<u64, Failure>;

    /// Checks the right to a request that is neither a read nor a write.
    fn admit(&mut self, op: &Op) -> Result<(), Failure>;

    /// The part of a read's result that the caller may see.
    fn restrict(&self, success: Success) -> OpResult;

    /// The connection ends, because its rights have ended or shrunk.
    fn lose_rights(&mut self);

    // ---- room ----

    /// Whether the connection has room for another request.
    fn has_room(&self, has_unanswered: bool) -> bool;

    /// The memory of the entries that a request is expected to list; 0 if that is little.
    fn listed_bytes(&self, request: &Request, write: Option<&WriteOp>) -> usize;

    /// Whether a list of this size may be built now.
    fn has_room_for_list(&self, bytes: usize) -> bool;

    /// Charges a list in advance, until its request is answered.
    fn reserve(&mut self, id: u64, bytes: usize);

    /// Charges this memory of a request that waits, and the frames that it points into.
    fn keep(&mut self, bytes: usize) -> Self::Kept;

    /// The memory of all frames and waiting requests.
    fn request_bytes(&self) -> u64;

    /// How much work a write is charged; 0 if it is not a long one.
    fn work_of(&self, op: &WriteOp) -> usize;

    // ---- `hello` ----

    /// Takes the name and the token in a `hello`.
    fn present(&mut self, hello: &Hello) -> Standing;

    /// Takes a place in the token's share of the connections.
    fn take_slot(&mut self) -> Result<(), Failure>;

    /// Asks whether to relay the connection, for [`Connection::greeted`](super::Connection::greeted).
    /// Returns false instead if the node serves it itself in any case.
    fn bind(&mut self, wish: Relay, round_trip: Duration) -> bool;

    /// Sends all later commands through this tunnel, and shows the client that it is relayed.
    fn relay(&mut self, tunnel: u64);

    /// Leaves the tunnel, or withdraws the question of [`Self::bind`].
    fn unbind(&mut self);

    /// Whether the node ignores the token, and has not confirmed that the cluster does.
    fn must_settle_token(&self) -> bool;

    /// Records who the caller is, for the statistics.
    fn identify(&mut self);

    /// The command that opens a session, and the session's number.
    fn new_session(&mut self) -> Result<(Command, SessionId), Failure>;

    /// The answer to `hello`.
    fn welcome(&self, session: Option<SessionId>, next_id: u64) -> Welcome;

    // ---- requests and answers ----

    /// Shows a decoded request, for logs and metrics. `session` is
    /// [`Connection::session`](super::Connection::session).
    fn observe(&mut self, request: &Request, session: Option<Option<SessionId>>);

    /// Starts a write, and returns whether it was admitted. Writes take effect in the order of
    /// these calls.
    fn write(&mut self, request: &Request, op: WriteOp, session: Option<SessionId>) -> bool;

    /// Starts a read.
    fn read(&mut self, id: u64, op: ReadOp, has_session: bool);

    /// Starts any other request. Returns its result instead if that is known at once.
    fn start(&mut self, id: u64, action: Action) -> Option<OpResult>;

    /// Proposes a command about the session, which nobody waits for.
    fn keep_alive(&mut self, command: Command);

    /// Sends an answer to the client.
    fn answer(&mut self, id: u64, result: OpResult);

    /// Whether an answer has not reached the socket yet.
    fn has_unsent_answers(&self) -> bool;

    /// Closes the socket.
    fn close(&mut self, code: u16, reason: &str);
}

/// A request that is neither a read nor a write, or a step of `hello`.
#[derive(Debug)]
pub enum Action {
    /// Propose a command about a session.
    Propose(Command),
    /// Renew this lease.
    Renew(u64),
    /// Carry out an operator's command.
    Admin(Admin),
    /// Report the status.
    Status,
    /// List the members.
    Members,
    /// Begin or end a watch or a wait. A later answer goes to the client directly: see
    /// [`Connection::watch_answered`](super::Connection::watch_answered).
    Watch(WatchOp),
    /// Catch up, and check the token again.
    Authenticate,
    /// Catch up, to learn whether the token counts.
    SettleToken,
    /// Find a session's next unused request id, for
    /// [`Connection::greeted`](super::Connection::greeted).
    NextId(SessionId),
}
