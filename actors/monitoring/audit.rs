//! The audit log: one line for each operator action, large delete and broken lock, with the token,
//! address, action and result.

use std::net::IpAddr;

use bytes::Bytes;
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::rights::{audit_summary, shown};
use quorate_protocol::wire::client::{
    ErrorCode, Failure, KeyRange, OpResult, QueueAction, Success,
};
use quorate_state::kv::WriteOp;
use quorate_state::kv::copy::CopyOp;

use crate::events::event_log::{self, Incident, LARGE_DELETE};
use crate::node_status::NodeStatus;
use crate::node_status::event_store_handle::EventStore;
use crate::runtime::logging::or_unknown;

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

/// Describes the deletion of the keys under these prefixes, if there are any.
pub(crate) fn describe_folder(prefixes: &[Bytes]) -> Option<String> {
    let (first, others) = prefixes.split_first()?;
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    Some(format!("delete the prefix {}{more}", shown(first)))
}

fn deleted(success: &Success) -> u64 {
    match success {
        Success::Delete { deleted, .. } | Success::DeleteRange { deleted, .. } => *deleted,
        Success::Transaction { results, .. } => results.iter().map(deleted).sum(),
        _ => 0,
    }
}

/// Describes a write that is an operator's action. Changes to etcd's users are described elsewhere.
pub(crate) fn describe(op: &WriteOp) -> Option<String> {
    match op {
        WriteOp::Access(access) => Some(audit_summary(access)),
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
        // Programs retry and cancel items too, so only taking one from its worker is recorded.
        WriteOp::Queue { op, .. } => match op.action {
            QueueAction::Remove { number, force: true } => {
                Some(format!("queue remove {} {number} --force", shown(op.queue.as_bytes())))
            }
            _ => None,
        },
        WriteOp::Put { .. }
        | WriteOp::Append { .. }
        | WriteOp::Update { .. }
        | WriteOp::Expiring { .. }
        | WriteOp::Touch { .. }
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

/// Chooses an action's kind in the event log, by the first word of its description.
fn kind_of(what: &str) -> &'static str {
    match what.split([' ', '_']).next().unwrap_or_default() {
        "token" | "access" | "user" | "role" | "auth" => event_log::ACCESS,
        "delete" => event_log::DELETE,
        "revoke" => event_log::LEASE,
        "rollback" => event_log::ROLLBACK,
        "compact" => event_log::COMPACTION,
        _ => event_log::ACTION,
    }
}

/// An operator action whose result is not logged yet. If it succeeds, it is in the event log too.
#[derive(Debug)]
pub(crate) struct AuditedAction {
    who: String,
    text: String,
    kind: &'static str,
    event_store: EventStore,
    /// If this is not 0, the action is logged only if it removes at least that many keys.
    least_removed: u64,
}

impl AuditedAction {
    pub(crate) fn new(
        node_status: &NodeStatus,
        what: &str,
        by: &str,
        from: Option<IpAddr>,
    ) -> Self {
        Self::by(node_status, what, format!("{by:?} from {}", or_unknown(from)))
    }

    /// An action that a user of this machine asked for through the data directory.
    pub(crate) fn local(node_status: &NodeStatus, what: &str, user: u32) -> Self {
        Self::by(node_status, what, format!("auth recover by system user {user}"))
    }

    fn by(node_status: &NodeStatus, what: &str, who: String) -> Self {
        let event_store = node_status.event_store.clone();
        let text = format!("{who}: {what}");
        Self { who, text, kind: kind_of(what), event_store, least_removed: 0 }
    }

    /// The same action, logged only if it removes many keys.
    pub(crate) fn if_large(self) -> Self {
        Self { least_removed: LARGE_DELETE, ..self }
    }

    /// The same action, logged if it removes any key, or may have.
    pub(crate) fn if_any(self) -> Self {
        Self { least_removed: 1, ..self }
    }

    /// Marks the action as the revocation of another client's lease, which is logged if it removes
    /// any key. The log names `key` as an example.
    pub(crate) fn breaking(self, key: Option<&[u8]>) -> Self {
        let key = key.map(|key| format!(" with the key {}", shown(key))).unwrap_or_default();
        Self { text: self.text + &key, ..self }.if_any()
    }

    /// Logs the result of a request.
    pub(crate) fn answered(self, index: Index, result: &OpResult) {
        match result {
            _ if self.least_removed == 0 => self.ended(index, result.as_ref().map(drop)),
            Ok(success) if deleted(success) >= self.least_removed => {
                let revision = success.place().map_or(0, |(revision, _)| revision);
                let keys = deleted(success);
                let plural = if keys == 1 { "" } else { "s" };
                let text =
                    format!("{}: removed {keys} key{plural}, at revision {revision}", self.text);
                log::info!("audit: {text}");
                self.event_store.report(match self.kind {
                    event_log::DELETE => Incident::Delete { who: self.who, text, keys, revision },
                    kind => Incident::Plain { kind, text },
                });
            }
            Err(Failure { code: ErrorCode::UnknownOutcome | ErrorCode::Timeout, .. })
                if self.least_removed == 1 =>
            {
                let text = format!("{}: the outcome is unknown", self.text);
                log::info!("audit: {text}");
                self.event_store.record(self.kind, text);
            }
            Ok(_) | Err(_) => {}
        }
    }

    /// Logs the action's result, with its log index if it has one.
    pub(crate) fn ended(self, index: Index, result: Result<(), &Failure>) {
        if result.is_ok() {
            self.event_store.record(self.kind, self.text.clone());
        }
        match result {
            Ok(()) if index.0 != 0 => {
                log::info!("audit: {}: done, at log index {index}", self.text);
            }
            Ok(()) => log::info!("audit: {}: done", self.text),
            // The client retries after these errors, and the retry is logged instead.
            Err(failure) if failure.code.is_refusal() => {}
            Err(failure) => log::info!("audit: {}: refused, {}", self.text, failure.code),
        }
    }
}
