//! I33: a token limited to some keys cannot read or change others in any way. An expiring token
//! creates none that lasts longer.
//!
//! This file checks the answers that clients get. Refusals by the state machine, such as for
//! revoking a lease with another owner's keys, are also modelled by the oracle, so I11 finds those
//! errors first.

use std::collections::BTreeMap;

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{AccessOp, Grant, KeyValue, LeaseOp, Op, Success};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::oracle::rights::{allows, owns};
use crate::token_workload::{ENDS_AT, TOKEN_ADMIN, whose};

/// An open call of a client with a limited token.
#[derive(Debug)]
struct Call {
    client: u64,
    op: Op,
    /// For a renewal: other owners' entries that the lease had when the call began.
    foreign: Vec<KeyValue>,
    /// For a renewal: whether the lease has been another owner's empty one ever since.
    is_reserved: bool,
}

/// Limited tokens stay limited.
#[derive(Debug, Default)]
pub(super) struct TokenPrefixes {
    /// Each client's grant, which is the same for all of its tokens.
    grants: BTreeMap<u64, Grant>,
    calls: BTreeMap<u64, Call>,
}

fn renews_reserved(known: &GlobalState, grant: &Grant, op: &Op) -> bool {
    matches!(op, Op::Lease(LeaseOp::KeepAlive(it)) if known.oracle.is_reserved_against(grant, *it))
}

fn judge(
    known: &GlobalState,
    grant: &Grant,
    call: &Call,
    success: &Success,
) -> Result<(), &'static str> {
    if !allows(grant, &call.op) {
        return Err("may not ask for it");
    }
    if let Op::Access(AccessOp::Create { token, .. }) = &call.op
        && !(1..=ENDS_AT).contains(&token.ends_at)
    {
        return Err("creates a token that outlives its own");
    }
    let Success::Lease(lease) = success else { return Ok(()) };
    if lease.keys.iter().flatten().any(|key| !owns(grant, key)) {
        return Err("sees another owner's key");
    }
    let foreign = known.oracle.foreign_entries(grant, lease.lease);
    if call.foreign.iter().any(|entry| foreign.contains(entry)) {
        return Err("keeps another owner's key alive");
    }
    if call.is_reserved {
        return Err("keeps another owner's empty lease alive");
    }
    Ok(())
}

impl Invariant for TokenPrefixes {
    fn id(&self) -> &'static str {
        "I33"
    }

    fn claim(&self) -> &'static str {
        "a token limited to some keys cannot read or change others, even through leases or \
         transactions"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { client: TOKEN_ADMIN, op, .. } => {
                if let Op::Access(AccessOp::Create { token, .. }) = op
                    && !token.grant.prefixes.is_empty()
                    && let Some((client, _)) = whose(op)
                {
                    self.grants.insert(client, token.grant.clone());
                }
            }
            Fact::Invoked { client, call, op } => {
                let Some(grant) = self.grants.get(client) else { return Ok(()) };
                let foreign = match op {
                    Op::Lease(LeaseOp::KeepAlive(lease)) => {
                        known.oracle.foreign_entries(grant, *lease)
                    }
                    _ => Vec::new(),
                };
                let is_reserved = renews_reserved(known, grant, op);
                let open = Call { client: *client, op: (*op).clone(), foreign, is_reserved };
                self.calls.insert(*call, open);
            }
            Fact::Applied { .. } => {
                for call in self.calls.values_mut().filter(|call| call.is_reserved) {
                    let grant = self.grants.get(&call.client);
                    call.is_reserved = grant.is_some_and(|it| renews_reserved(known, it, &call.op));
                }
            }
            Fact::Completed { client, call, outcome } => {
                if let Some(call) = self.calls.remove(call)
                    && let Some(grant) = self.grants.get(client)
                    && let Outcome::Done(success) = outcome
                {
                    return judge(known, grant, &call, success).map_err(|what| {
                        format!("client {client} with {grant:?} {what}: {:?}", call.op)
                    });
                }
            }
            _ => {}
        }
        Ok(())
    }
}
