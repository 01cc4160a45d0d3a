//! The audit log: one line for each operator action, with the token, address, action and result.

use std::net::IpAddr;

use quorate_core::kv::WriteOp;
use quorate_core::kv::copy::CopyOp;
use quorate_core::types::Index;
use quorate_core::wire::client::Failure;
use quorate_core::wire::client::rights::told;

use crate::runtime::logging::or_unknown;

/// Describes a write that is an operator's action. etcd's API describes its changes to users.
pub(crate) fn describe(op: &WriteOp) -> Option<String> {
    match op {
        WriteOp::Access(access) => Some(told(access)),
        WriteOp::Compact { revision } => Some(format!("compact {revision}")),
        WriteOp::Copy(op) => match &**op {
            CopyOp::Begin(begin) => Some(format!("migrate from cluster {:x}", begin.source)),
            CopyOp::Step(..) => op.finishes().then(|| "migrate --finish".to_owned()),
            CopyOp::Raise(revision) => Some(format!("raise the revision above {revision}")),
        },
        WriteOp::Put { .. }
        | WriteOp::Append { .. }
        | WriteOp::Update { .. }
        | WriteOp::Delete { .. }
        | WriteOp::CompareAndSwap { .. }
        | WriteOp::Increment { .. }
        | WriteOp::DeleteRange { .. }
        | WriteOp::Transaction(_)
        | WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::Users(_) => None,
    }
}

/// An operator action whose result is not logged yet.
#[derive(Debug)]
pub(crate) struct Act(String);

impl Act {
    pub(crate) fn new(what: &str, by: &str, from: Option<IpAddr>) -> Self {
        Self(format!("{by:?} from {}: {what}", or_unknown(from)))
    }

    /// An action that a user of this machine asked for through the data directory.
    pub(crate) fn local(what: &str, user: u32) -> Self {
        Self(format!("auth recover by system user {user}: {what}"))
    }

    /// Logs the action's result, with its log index if it has one.
    pub(crate) fn ended(self, index: Index, result: Result<(), &Failure>) {
        match result {
            Ok(()) if index.0 != 0 => log::info!("audit: {}: done, at log index {index}", self.0),
            Ok(()) => log::info!("audit: {}: done", self.0),
            // The client retries, and that attempt is logged.
            Err(failure) if failure.code.is_refusal() => {}
            Err(failure) => log::info!("audit: {}: refused, {}", self.0, failure.code),
        }
    }
}
