//! Finds the sessions and leases whose time to live an entry restarts.

use quorate_protocol::types::{Entry, Payload};
use quorate_protocol::wire::client::ErrorCode;
use quorate_state::kv::Command;

use crate::oracle::Oracle;

/// Something that expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Expiring {
    Session(u64),
    Lease(u64),
}

impl Expiring {
    /// Its time to live on the cluster's clock, if it still exists.
    pub(super) fn ttl_ms(self, oracle: &Oracle) -> Option<u64> {
        match self {
            Self::Session(session) => oracle.session_ttl_ms(session),
            Self::Lease(lease) => oracle.lease_ttl_ms(lease),
        }
    }
}

/// An entry's command, without its token.
pub(super) fn command_of(entry: &Entry) -> Option<Command> {
    let Payload::Command(bytes) = &entry.payload else { return None };
    match Command::decode(bytes).ok()? {
        Command::By { command, .. } => Some(*command),
        command => Some(command),
    }
}

/// What an executed entry has created or renewed.
pub(super) fn renewed_by(entry: &Entry, oracle: &Oracle) -> Vec<Expiring> {
    let Some(execution) = oracle.at(entry.index.0) else { return vec![] };
    let code = execution.result.as_ref().and_then(|result| Some(result.as_ref().err()?.code));
    // A command that its token does not allow never reaches its session.
    if matches!(
        code,
        Some(ErrorCode::Unauthenticated | ErrorCode::PermissionDenied | ErrorCode::SessionExpired)
    ) && !execution.fresh
    {
        return vec![];
    }
    match command_of(entry) {
        Some(Command::OpenSession { number, .. }) if code.is_none() => {
            vec![Expiring::Session(if number == 0 { entry.index.0 } else { number })]
        }
        Some(
            Command::KeepAlive { session }
            | Command::Resolve { session, .. }
            | Command::Write { session, .. },
        ) => {
            let granted = oracle.granted_at(entry.index.0).map(Expiring::Lease);
            granted.chain([Expiring::Session(session)]).collect()
        }
        Some(Command::Clock { renewed, .. }) => renewed.into_iter().map(Expiring::Lease).collect(),
        _ => vec![],
    }
}
