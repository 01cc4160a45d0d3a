//! What a connection's token is worth: looked at with each request, and again before an answer goes out.

#![warn(clippy::wildcard_enum_match_arm)]

use actix::prelude::*;
use quorate_core::kv::ReadOp;
use quorate_core::wire::client::{ErrorCode, Failure, OpResult, Success};

use super::{ClientSessionActor, Standing};
use crate::messages::reply::Outcome;
use crate::messages::{Question, Renew};

impl ClientSessionActor {
    /// Why nothing more is done for the client: its token is worth nothing any more.
    pub(crate) fn turned_out(&mut self) -> Option<Failure> {
        let is_open = matches!(self.standing, Standing::Open(_));
        is_open.then(|| self.caller.look(&self.shared.view).err()).flatten()
    }

    /// What the client is told of an outcome; `None` where something else comes first.
    pub(super) fn told(
        &mut self,
        id: u64,
        outcome: Outcome,
        turned_out: Option<&Failure>,
        ctx: &mut Context<Self>,
    ) -> Option<OpResult> {
        let Outcome { index, mut result } = outcome;
        if let Some(act) = self.acts.remove(&id) {
            act.ended(index, result.as_ref().map(|_| ()));
        }
        if let (Some(failure), Ok(success)) = (turned_out, &result)
            && is_read(success)
        {
            return Some(Err(failure.clone()));
        }
        if let Ok(Success::Lease(lease)) = &mut result
            && lease.keys.is_some()
        {
            let is_theirs = self.caller.restrict(lease);
            if let Some(lease) = self.renewing.remove(&id) {
                return self.renew(id, lease, is_theirs, ctx);
            }
        }
        Some(result)
    }

    /// Renews a lease if no others' keys hang on it.
    fn renew(
        &mut self,
        id: u64,
        lease: u64,
        is_theirs: bool,
        ctx: &mut Context<Self>,
    ) -> Option<OpResult> {
        if !is_theirs {
            let text = format!("keys hang on lease {lease} that are not your token's");
            return Some(Err(Failure::new(ErrorCode::PermissionDenied, text)));
        }
        let op = ReadOp::Lease(lease, false);
        let reply = self.reply(id, ctx);
        let question = Question::Read { op, asked: None, reply };
        self.shared.raft.do_send(Renew(vec![(lease, question)]));
        None
    }
}

/// Whether it was read for whoever asks. What a write gave it gave when it was executed.
fn is_read(success: &Success) -> bool {
    match success {
        Success::Get { .. }
        | Success::Range { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Tokens(_)
        | Success::Resolved(_)
        | Success::Status(_) => true,
        Success::Put { .. }
        | Success::Append { .. }
        | Success::Delete { .. }
        | Success::CompareAndSwap { .. }
        | Success::Increment { .. }
        | Success::DeleteRange { .. }
        | Success::Transaction { .. }
        | Success::Compact { .. }
        | Success::Hello(_)
        | Success::Empty
        | Success::Members(_)
        | Success::Watch { .. } => false,
    }
}
