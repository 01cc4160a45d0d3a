//! The header of every response, and the ids in it.

use quorate_etcd::messages::{Response, ResponseHeader};
use quorate_protocol::types::NodeId;

use super::{Api, Call};

/// Gives an id the sixteen hexadecimal digits that scripts expect from etcd.
const HIGH_BIT: u64 = 1 << 60;

/// The bit position at which a member id repeats its node's id. Scripts read ids as doubles, which
/// lose the low bits.
const REPEATED_AT: u32 = 32;

impl Api {
    /// The id by which etcd's clients know a node.
    pub(super) fn member_id(node: NodeId) -> u64 {
        HIGH_BIT | node.0 << REPEATED_AT | node.0
    }

    /// The node that this member id stands for; `None` if it is not a valid member id.
    pub(super) fn node_id(member_id: u64) -> Option<NodeId> {
        let node = NodeId(member_id & u64::from(u16::MAX));
        (node.0 > 0 && member_id == Self::member_id(node)).then_some(node)
    }
}

impl Call {
    /// The header of a response at this revision.
    pub(super) fn header(&self, revision: u64) -> ResponseHeader {
        let node_status = &self.api.node_status;
        // The store id changes with a restore, which makes clients drop their caches.
        let cluster_id = node_status.store_or_stand_in().0 | HIGH_BIT;
        let raft = node_status.raft();
        ResponseHeader {
            cluster_id,
            member_id: Api::member_id(raft.id),
            raft_term: raft.term.0,
            ..ResponseHeader::at(revision)
        }
    }

    /// Completes the header of a response that has only its revision.
    pub(super) fn with_header<T: Response>(&self, mut response: T) -> T {
        let header = response.header_mut();
        *header = self.header(header.revision.cast_unsigned());
        response
    }
}
