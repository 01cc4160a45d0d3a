//! What the translation needs from a node.

use quorate_protocol::wire::client::{Limits, OpResult};
use quorate_state::kv::{ReadOp, StateMachine, WriteOp, is_reused_id};

use crate::errors::{Code, Error};
use crate::messages::KeyValue;

/// The store, as seen by one call of one client.
///
/// `read` and `write` check the client's rights. They return `Err` for a refusal by the gateway,
/// which reaches the client unchanged. A failure in the [`OpResult`] is translated by its code.
pub trait Store {
    /// The node's limits for requests.
    fn limits(&self) -> Limits;

    /// The node's applied revision, for responses whose result has none.
    fn revision(&self) -> u64;

    /// Random bits, for the id of a new lease.
    fn random(&self) -> u64;

    /// The most bytes that a write may replace if its old values must still be in the history just
    /// afterwards.
    fn history_room(&self) -> u64 {
        u64::MAX
    }

    /// Checks the client's rights for a write, in all its branches, without executing it.
    ///
    /// # Errors
    /// If a right is missing.
    fn permit(&self, op: &WriteOp) -> impl Future<Output = Result<(), Error>>;

    /// The most memory for the ranges that one transaction reads outside the log.
    fn most_read_bytes(&self) -> usize {
        256 << 20
    }

    /// Waits until the node has memory to go on with a response that holds this many bytes. By default it has.
    ///
    /// # Errors
    /// If too many other calls wait for that.
    fn admit_response(&self, _bytes: usize) -> impl Future<Output = Result<(), Error>> {
        std::future::ready(Ok(()))
    }

    /// Executes a read, with the consistency that it asks for.
    fn read(&self, op: ReadOp) -> impl Future<Output = Result<OpResult, Error>>;

    /// Like [`Self::read`], for entries that go into the response as they are, and in this order.
    /// The store may leave their values out, and add them while it sends the response.
    fn list(&self, op: ReadOp) -> impl Future<Output = Result<OpResult, Error>> {
        self.read(op)
    }

    /// The size of the values that [`Self::list`] has left out of these entries.
    fn left_out_bytes(&self, _entries: &[KeyValue]) -> usize {
        0
    }

    /// A linearizable point-in-time copy of the state. This checks no rights.
    fn state(&self) -> impl Future<Output = Result<StateMachine, Error>>;

    /// Executes a write. At most one write of a call succeeds.
    fn write(&self, op: WriteOp) -> impl Future<Output = Result<OpResult, Error>>;
}

/// Executes a write. The refusal of a reused id is returned as the outer error, so that no
/// translation mistakes it for the write's own failure.
pub(crate) async fn write(store: &impl Store, op: WriteOp) -> Result<OpResult, Error> {
    match store.write(op).await? {
        Err(failure) if is_reused_id(&failure) => Err(mismatch()),
        result => Ok(result),
    }
}

/// The error for an id that was used for another request. It is also used for a result that does
/// not fit its request: a session cannot detect a reused id if its stored reply has no request hash.
#[must_use]
pub fn mismatch() -> Error {
    let message = "this Idempotency-Key was used for another request, and nothing was done: use each \
                   Idempotency-Key for one request";
    Error::new(Code::FailedPrecondition, message)
}
