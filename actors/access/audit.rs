//! The audit log: one line for each operator action, with the token, address, action and result.

#![warn(clippy::wildcard_enum_match_arm)]

use std::net::IpAddr;

use quorate_core::types::Index;
use quorate_core::wire::client::rights::told;
use quorate_core::wire::client::{Failure, LeaseOp, Op};

use super::caller::Caller;

/// An operator action whose result is not logged yet.
#[derive(Clone, Debug)]
pub struct Act(String);

impl Act {
    /// Describes an operation for the audit log. Returns `None` for ordinary client operations.
    pub fn of(op: &Op, by: &Caller, from: Option<IpAddr>) -> Option<Self> {
        let what = match op {
            Op::Admin(admin) => format!("{} {admin:?}", op.name()),
            Op::Access(access) => told(access),
            Op::Compact { revision } => format!("{} {revision}", op.name()),
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Put(_)
            | Op::Append(_)
            | Op::Get(_)
            | Op::Delete(_)
            | Op::CompareAndSwap(_)
            | Op::Increment(_)
            | Op::Range(_)
            | Op::DeleteRange(_)
            | Op::Transaction(_)
            | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::KeepAlive(_) | LeaseOp::Revoke(_))
            | Op::Lease(LeaseOp::Info(_) | LeaseOp::List(_))
            | Op::Resolve { .. }
            | Op::Watch(_)
            | Op::Status
            | Op::Members
            | Op::Tokens => return None,
        };
        Some(Self::named(&what, by, from))
    }

    /// Describes an action by its name.
    pub fn named(what: &str, by: &Caller, from: Option<IpAddr>) -> Self {
        let from = from.map_or("?".to_owned(), |from| from.to_string());
        Self(format!("\"{}\" from {from}: {what}", by.name()))
    }

    /// Logs the action's result, with its log index if it has one.
    pub fn ended(self, index: Index, result: Result<(), &Failure>) {
        match result {
            Ok(()) if index.0 != 0 => log::info!("audit: {}: done, at log index {index}", self.0),
            Ok(()) => log::info!("audit: {}: done", self.0),
            // The client retries, and that attempt is logged.
            Err(failure) if failure.code.is_refusal() => {}
            Err(failure) => log::info!("audit: {}: refused, {}", self.0, failure.code),
        }
    }
}
