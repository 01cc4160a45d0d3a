//! Checks a write that did not pass the decoder of the client protocol, before it enters the log.

use super::lines::require_leases;
use super::write::WriteOp;
use crate::wire::client::{ErrorCode, Failure};

/// The most transactions within each other. The log's decoder has a depth limit, and an entry
/// beyond it would stop every replica.
pub const MAX_NESTING: usize = 24;

/// Refuses a write that must not be proposed.
///
/// # Errors
/// `too_large` if it is nested too deeply; otherwise see [`require_leases`].
pub fn check_write(op: &WriteOp) -> Result<(), Failure> {
    if is_deeper_than(op, MAX_NESTING) {
        let message = format!("transactions are nested more than {MAX_NESTING} deep");
        return Err(Failure::new(ErrorCode::TooLarge, message));
    }
    require_leases(op)
}

fn is_deeper_than(op: &WriteOp, depth: usize) -> bool {
    let WriteOp::Transaction(transaction) = op else { return false };
    depth == 0 || transaction.writes().any(|op| is_deeper_than(op, depth - 1))
}
