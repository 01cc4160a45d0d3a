//! The reads and writes that locks and elections consist of.

use bytes::Bytes;
use quorate_etcd::messages::{
    Compare, CompareTarget, DeleteRangeRequest, LeaderKey, PutRequest, RangeRequest, RequestOp,
    ResponseHeader, SortOrder, SortTarget, TxnRequest,
};
use quorate_etcd::{Error, Store};
use quorate_state::kv::WriteOp;

use crate::etcd::call::Call;

/// Checks the right to write a key. A call needs it even if it finds nothing to write.
pub(super) async fn permit_write(call: &Call, key: &Bytes) -> Result<(), Error> {
    Store::permit(call, &WriteOp::Delete { key: key.clone(), return_previous: false }).await
}

/// The prefix of all contenders' keys.
pub(super) fn prefix(name: &[u8]) -> Bytes {
    [name, b"/"].concat().into()
}

pub(super) fn key(name: &[u8], lease: i64) -> Bytes {
    [name, format!("/{lease:x}").as_bytes()].concat().into()
}

/// Reads the oldest contender.
pub(super) fn oldest(name: &[u8]) -> RangeRequest {
    RangeRequest {
        key: prefix(name),
        // `0` is the byte after `/`.
        range_end: [name, b"0"].concat().into(),
        sort_target: SortTarget::Create as i32,
        sort_order: SortOrder::Ascend as i32,
        limit: 1,
        ..RangeRequest::default()
    }
}

/// Reads a contender and the one before it, in that order.
pub(super) fn with_predecessor(contender: &LeaderKey) -> RangeRequest {
    RangeRequest {
        sort_order: SortOrder::Descend as i32,
        max_create_revision: contender.rev,
        limit: 2,
        keys_only: true,
        ..oldest(&contender.name)
    }
}

/// Runs `then` if the key was created at `contender.rev`. With 0, the key must not exist.
pub(super) fn if_created(contender: &LeaderKey, then: RequestOp) -> TxnRequest {
    let compare = Compare {
        key: contender.key.clone(),
        target: CompareTarget::Create as i32,
        create_revision: Some(contender.rev),
        ..Compare::default()
    };
    TxnRequest { compare: vec![compare], success: vec![then], failure: Vec::new() }
}

pub(super) fn get(key: &Bytes) -> RangeRequest {
    RangeRequest { key: key.clone(), ..RangeRequest::default() }
}

pub(super) fn put(contender: &LeaderKey, value: Bytes) -> RequestOp {
    let put = PutRequest {
        key: contender.key.clone(),
        value,
        lease: contender.lease,
        ..PutRequest::default()
    };
    RequestOp { request_put: Some(put), ..RequestOp::default() }
}

pub(super) fn delete(contender: &LeaderKey) -> RequestOp {
    let delete = DeleteRangeRequest { key: contender.key.clone(), ..DeleteRangeRequest::default() };
    RequestOp { request_delete_range: Some(delete), ..RequestOp::default() }
}

pub(super) fn revision(header: Option<ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}
