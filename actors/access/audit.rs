//! The audit log: one line for each operator action and large delete, with the token, address, action and result.

use std::net::IpAddr;

use quorate_core::kv::WriteOp;
use quorate_core::kv::copy::CopyOp;
use quorate_core::types::Index;
use quorate_core::wire::client::rights::{shown, told};
use quorate_core::wire::client::{Failure, KeyRange, OpResult, Success};

use crate::runtime::logging::or_unknown;

/// A write that removes at least this many keys is logged.
const LARGE_DELETE: u64 = 100;

/// Describes a write that may remove many keys, by the first range or lease that it names.
pub(crate) fn describe_removal(op: &WriteOp) -> Option<String> {
    match op {
        WriteOp::DeleteRange { keys: KeyRange::Prefix(prefix), .. } => {
            Some(format!("delete the prefix {}", shown(prefix)))
        }
        WriteOp::DeleteRange { keys: KeyRange::Between { start, end }, .. } => {
            Some(format!("delete from {} to {}", shown(start), shown(end)))
        }
        WriteOp::RevokeLease { lease } => Some(format!("revoke lease {lease}")),
        WriteOp::Transaction(transaction) => {
            let deletes = transaction.writes().filter(|op| matches!(op, WriteOp::Delete { .. }));
            let last_needed = deletes.zip(1..).find(|(_, count)| *count == LARGE_DELETE);
            let among = last_needed.and_then(|(op, _)| op.key());
            let single = among.map(|key| format!("delete {} and other keys", shown(key)));
            transaction.writes().find_map(describe_removal).or(single)
        }
        _ => None,
    }
}

fn deleted(success: &Success) -> u64 {
    match success {
        Success::Delete { deleted, .. } | Success::DeleteRange { deleted, .. } => *deleted,
        Success::Transaction { results, .. } => results.iter().map(deleted).sum(),
        _ => 0,
    }
}

/// Describes a write that is an operator's action. etcd's API describes its changes to users.
pub(crate) fn describe(op: &WriteOp) -> Option<String> {
    match op {
        WriteOp::Access(access) => Some(told(access)),
        WriteOp::Compact { revision } => Some(format!("compact {revision}")),
        WriteOp::SetQuota { prefix, bytes: 0 } => {
            Some(format!("quota remove {}", prefix.escape_ascii()))
        }
        WriteOp::SetQuota { prefix, bytes } => {
            Some(format!("quota set {} {bytes}", prefix.escape_ascii()))
        }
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
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::Users(_) => None,
    }
}

/// An operator action whose result is not logged yet.
#[derive(Debug)]
pub(crate) struct Act {
    text: String,
    /// Whether it is logged only if it removes many keys.
    is_removal: bool,
}

impl Act {
    pub(crate) fn new(what: &str, by: &str, from: Option<IpAddr>) -> Self {
        Self { text: format!("{by:?} from {}: {what}", or_unknown(from)), is_removal: false }
    }

    /// An action that a user of this machine asked for through the data directory.
    pub(crate) fn local(what: &str, user: u32) -> Self {
        Self { text: format!("auth recover by system user {user}: {what}"), is_removal: false }
    }

    /// The same action, logged only if it removes many keys.
    pub(crate) fn if_large(self) -> Self {
        Self { is_removal: true, ..self }
    }

    /// Logs the result of a request.
    pub(crate) fn answered(self, index: Index, result: &OpResult) {
        match result {
            _ if !self.is_removal => self.ended(index, result.as_ref().map(drop)),
            Ok(success) if deleted(success) >= LARGE_DELETE => {
                let revision = success.place().map_or(0, |(revision, _)| revision);
                let keys = deleted(success);
                log::info!("audit: {}: removed {keys} keys, at revision {revision}", self.text);
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Logs the action's result, with its log index if it has one.
    pub(crate) fn ended(self, index: Index, result: Result<(), &Failure>) {
        match result {
            Ok(()) if index.0 != 0 => {
                log::info!("audit: {}: done, at log index {index}", self.text);
            }
            Ok(()) => log::info!("audit: {}: done", self.text),
            // The client retries, and that attempt is logged.
            Err(failure) if failure.code.is_refusal() => {}
            Err(failure) => log::info!("audit: {}: refused, {}", self.text, failure.code),
        }
    }
}
