//! What a client's connection needs to know about its node. Code that describes the whole node, such
//! as the probes and the metrics, is given the `NodeStatus` instead.

use std::time::Duration;

use bytes::BytesMut;
use quorate_protocol::types::{Moment, SessionId, StoreId};
use quorate_protocol::wire::client::{Failure, MemberInfo, OpResult, Welcome, encode_hello_answer};

use super::Gateway;

impl Gateway {
    pub(crate) fn now(&self) -> Moment {
        self.node_status.clock.now()
    }

    pub(crate) fn leads(&self) -> bool {
        self.node_status.leads()
    }

    /// The error for a request that only the leader can answer.
    pub(crate) fn not_leader(&self) -> Failure {
        self.node_status.not_leader()
    }

    pub(crate) fn members(&self) -> Vec<MemberInfo> {
        self.node_status.members()
    }

    pub(crate) fn store(&self) -> StoreId {
        self.node_status.store()
    }

    pub(crate) fn has_store(&self) -> bool {
        self.node_status.shared.has_store()
    }

    pub(crate) fn require_store(&self) -> Result<(), Failure> {
        self.node_status.shared.require_store()
    }

    /// How much longer than usual a write takes, because a disk is slow.
    pub(crate) fn write_delay(&self) -> Duration {
        self.node_status.raft().write_delay
    }

    /// Whether the node has stopped applying entries.
    pub(crate) fn state_hangs(&self) -> bool {
        self.node_status.raft().state_hangs()
    }

    /// The answer to a `hello` that has succeeded.
    pub(crate) fn welcome(&self, session: Option<SessionId>, next_id: u64) -> Welcome {
        let node_status = &self.node_status;
        Welcome {
            session: SessionId::or_zero(session),
            node: node_status.node(),
            leader: node_status.leader(),
            cluster: node_status.cluster().to_owned(),
            version: node_status.version().to_owned(),
            limits: self.limits,
            store: self.store().0,
            next_id,
        }
    }

    /// Also a refusal names the cluster and its members, so that the client can go elsewhere.
    pub(crate) fn encode_hello_answer(&self, message: &mut BytesMut, result: &OpResult) {
        let members: Vec<_> = self.members().into_iter().map(|it| it.client).collect();
        encode_hello_answer(message, result, self.node_status.cluster(), self.store(), &members);
    }
}
