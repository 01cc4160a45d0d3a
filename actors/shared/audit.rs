//! A line in the log for each act of an operator: who, from where, what, and how it ended.

#![warn(clippy::wildcard_enum_match_arm)]

use std::net::IpAddr;

use quorate_core::types::Index;
use quorate_core::wire::client::rights::told;
use quorate_core::wire::client::{Failure, LeaseOp, Op};

use crate::shared::caller::Caller;

/// An act that is under way.
#[derive(Clone, Debug)]
pub(crate) struct Act(String);

impl Act {
    /// What is to be told of an operation; `None` of what programs do all day.
    pub(crate) fn of(op: &Op, by: &Caller, from: Option<IpAddr>) -> Option<Self> {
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

    /// An act by its name.
    pub(crate) fn named(what: &str, by: &Caller, from: Option<IpAddr>) -> Self {
        let from = from.map_or("?".to_owned(), |from| from.to_string());
        Self(format!("\"{}\" from {from}: {what}", by.name()))
    }

    /// It has ended, at that index of the log where it has one.
    pub(crate) fn ended(self, index: Index, result: Result<(), &Failure>) {
        match result {
            Ok(()) if index.0 != 0 => log::info!("audit: {}: done, at log index {index}", self.0),
            Ok(()) => log::info!("audit: {}: done", self.0),
            // It is asked for again elsewhere.
            Err(failure) if failure.code.is_refusal() => {}
            Err(failure) => log::info!("audit: {}: refused, {}", self.0, failure.code),
        }
    }
}
