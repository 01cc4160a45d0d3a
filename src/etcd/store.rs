//! What the translation needs from a node.

use quorate_core::kv::{ReadOp, StateMachine, WriteOp};
use quorate_core::wire::client::{Limits, OpResult};

use crate::errors::{Code, Error};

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

    /// Checks the client's rights for a write, in all its branches, without executing it.
    ///
    /// # Errors
    /// If a right is missing.
    fn permit(&self, op: &WriteOp) -> impl Future<Output = Result<(), Error>>;

    /// Checks that the node has memory for a response of this size. By default it has.
    ///
    /// # Errors
    /// If too many other responses wait for their clients.
    fn admit_response(&self, _bytes: usize) -> Result<(), Error> {
        Ok(())
    }

    /// Executes a read, with the consistency that it asks for.
    fn read(&self, op: ReadOp) -> impl Future<Output = Result<OpResult, Error>>;

    /// A linearizable point-in-time copy of the state. This checks no rights.
    fn state(&self) -> impl Future<Output = Result<StateMachine, Error>>;

    /// Executes a write. At most one write of a call succeeds.
    fn write(&self, op: WriteOp) -> impl Future<Output = Result<OpResult, Error>>;
}

/// The error for a result that does not fit its request. A session returns the first result for an
/// id, whatever is sent with that id later.
pub(crate) fn mismatch() -> Error {
    let message = "the result is that of another request: use each Idempotency-Key for one request";
    Error::new(Code::FailedPrecondition, message)
}
