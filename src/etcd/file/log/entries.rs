//! The messages in etcd's log (`raft:raftpb/raft.proto`, `etcd:api/etcdserverpb/raft_internal.proto`).

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};

use crate::messages::{DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, TxnRequest};

/// The fields of a request that change no key, lease or user: its id and header, reads, logins,
/// compactions, alarms, the remaining time of leases, and the members' names and versions.
const HARMLESS: [u32; 15] =
    [1, 3, 7, 10, 11, 100, 1012, 1013, 1102, 1106, 1107, 1202, 1300, 1301, 1302];

#[derive(Clone, PartialEq, Message)]
pub(super) struct Metadata {
    #[prost(uint64, tag = "1")]
    pub(super) member: u64,
    #[prost(uint64, tag = "2")]
    pub(super) cluster: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct HardState {
    #[prost(uint64, tag = "3")]
    pub(super) commit: u64,
}

/// Records that the member has made or received a snapshot.
#[derive(Clone, PartialEq, Message)]
pub(super) struct SnapshotMark {
    #[prost(uint64, tag = "1")]
    pub(super) index: u64,
    #[prost(uint64, tag = "2")]
    pub(super) term: u64,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct Entry {
    /// 0 for a request, 1 for a change of members.
    #[prost(int32, tag = "1")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "2")]
    pub(super) term: u64,
    #[prost(uint64, tag = "3")]
    pub(super) index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) data: Bytes,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct MemberChange {
    #[prost(int32, tag = "2")]
    pub(super) kind: i32,
    #[prost(uint64, tag = "3")]
    pub(super) member: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub(super) json: Bytes,
}

/// A request of version 2 of the API.
#[derive(Clone, PartialEq, Message)]
pub(super) struct OldRequest {
    #[prost(string, tag = "2")]
    pub(super) method: String,
    #[prost(string, tag = "3")]
    pub(super) path: String,
    #[prost(bool, tag = "5")]
    pub(super) is_folder: bool,
}

/// The requests whose effect can be looked up in the database.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Request {
    #[prost(message, optional, tag = "2")]
    pub(super) old: Option<OldRequest>,
    #[prost(message, optional, tag = "5")]
    pub(super) delete: Option<DeleteRangeRequest>,
    #[prost(message, optional, tag = "6")]
    pub(super) txn: Option<TxnRequest>,
    #[prost(message, optional, tag = "8")]
    pub(super) grant: Option<LeaseGrantRequest>,
    #[prost(message, optional, tag = "9")]
    pub(super) revoke: Option<LeaseRevokeRequest>,
    #[prost(bytes = "bytes", optional, tag = "1000")]
    pub(super) enable_logins: Option<Bytes>,
}

/// What an entry may change.
#[derive(Debug)]
pub(super) enum Change {
    Members(MemberChange),
    Old(OldRequest),
    /// A request with no field set is a put, a change of users, or unknown.
    Data(Box<Request>),
}

impl Entry {
    /// Returns `None` if the entry is known to change nothing that a takeover keeps.
    pub(super) fn change(&self) -> Option<Change> {
        let data = || self.data.clone();
        let unknown = || Change::Data(Box::default());
        if self.kind != 0 {
            let change = MemberChange::decode(data()).ok().filter(|_| self.kind == 1);
            return Some(change.map_or_else(unknown, Change::Members));
        }
        // As in etcd, what is not a request of version 3 is one of version 2.
        match Request::decode(data()) {
            Ok(Request { old: Some(old), .. }) => Some(Change::Old(old)),
            Ok(request) => (!is_harmless(&self.data)).then(|| Change::Data(request.into())),
            Err(_) => {
                let old = OldRequest::decode(data()).ok().filter(|it| !it.method.is_empty());
                Some(old.map_or_else(unknown, Change::Old))
            }
        }
    }
}

fn is_harmless(mut request: &[u8]) -> bool {
    while !request.is_empty() {
        let Ok((field, kind)) = decode_key(&mut request) else { return false };
        let skipped = skip_field(kind, field, &mut request, DecodeContext::default());
        if skipped.is_err() || !HARMLESS.contains(&field) {
            return false;
        }
    }
    true
}
