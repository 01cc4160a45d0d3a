//! The requests of a sessionless connection at a node [without a store](quorate_core::store_presence).

use quorate_protocol::wire::client::{Admin, ErrorCode, Failure, Op, OpResult, Success};

use super::ClientSessionActor;

impl ClientSessionActor {
    /// The answer of a node without a store; `None` if the store has just arrived.
    pub(super) fn without_store(&mut self, id: u64, op: &Op) -> Option<OpResult> {
        let node_status = &self.gateway.node_status;
        Some(match op {
            Op::Status => Ok(Success::Status(Box::new(self.gateway.status_without_store()?))),
            // The status has this list too, and the Rust client asks for it when it connects.
            Op::Members => Ok(Success::Members(node_status.members())),
            Op::Ping => Ok(Success::Empty),
            Op::Bye => {
                self.bye = Some(id);
                Ok(Success::Empty)
            }
            // The client must not retry, since no other node can do this.
            Op::Admin(Admin::Snapshot) => Err(Failure {
                code: ErrorCode::Unsupported,
                ..node_status.shared.require_store().err()?
            }),
            _ => Err(node_status.shared.require_store().err()?),
        })
    }
}
