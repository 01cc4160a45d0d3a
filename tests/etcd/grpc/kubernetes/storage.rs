//! The unary calls of kube-apiserver.

use bytes::Bytes;
use prost::Message;
use quorate_etcd::messages::{
    CompactionRequest, Compare, CompareTarget, DeleteRangeRequest, KeyValue, PutRequest,
    RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};

use super::{END, PREFIX};
use crate::etcd::grpc::client::{Grpc, RANGE, Status, until};

/// Repeats a call while the node says that it was not executed.
async fn call<T: Message + Default>(
    node: &Grpc,
    method: &str,
    request: &impl Message,
) -> Result<T, Status> {
    let no_leader = (14, "etcdserver: no leader".to_owned());
    let mut result = Err(no_leader.clone());
    until("a leader", async || {
        result = node.start(method, request).only().await;
        result.as_ref().err() != Some(&no_leader)
    })
    .await;
    result
}

/// Writes `value`, or deletes the key for `None`, if the key was last changed at `expected`.
/// Returns the write's revision, or else the key's.
pub(super) async fn guarded(
    node: &Grpc,
    key: &Bytes,
    expected: i64,
    value: Option<Bytes>,
    lease: i64,
) -> Result<i64, i64> {
    let unchanged = Compare {
        target: CompareTarget::Mod as i32,
        key: key.clone(),
        mod_revision: Some(expected),
        ..Default::default()
    };
    let put = |value| PutRequest { key: key.clone(), value, lease, ..Default::default() };
    let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
    let write = RequestOp {
        request_delete_range: value.is_none().then_some(delete),
        request_put: value.map(put),
        ..Default::default()
    };
    let get = RangeRequest { key: key.clone(), ..Default::default() };
    let read = RequestOp { request_range: Some(get), ..Default::default() };
    let txn = TxnRequest { compare: vec![unchanged], success: vec![write], failure: vec![read] };
    let response: TxnResponse = call(node, "/etcdserverpb.KV/Txn", &txn).await.unwrap();
    if response.succeeded {
        return Ok(response.header.unwrap().revision);
    }
    let current = &response.responses[0].response_range.as_ref().unwrap().kvs;
    Err(current.first().map_or(0, |entry| entry.mod_revision))
}

/// Lists all objects page by page at `revision`. If that is 0, uses the first page's revision.
pub(super) async fn list(node: &Grpc, revision: i64) -> Result<(i64, Vec<KeyValue>), Status> {
    let mut request = RangeRequest {
        key: PREFIX.into(),
        range_end: END.into(),
        limit: 4,
        revision,
        ..Default::default()
    };
    let mut entries: Vec<KeyValue> = Vec::new();
    let mut totals = Vec::new();
    loop {
        let page: RangeResponse = call(node, RANGE, &request).await?;
        if request.revision == 0 {
            request.revision = page.header.unwrap().revision;
        }
        totals.push(entries.len() + usize::try_from(page.count).unwrap());
        entries.extend(page.kvs);
        if !page.more {
            assert!(totals.iter().all(|total| *total == entries.len()), "{totals:?}");
            return Ok((request.revision, entries));
        }
        request.key = [&entries.last().unwrap().key[..], b"\0"].concat().into();
    }
}

pub(super) async fn compact(node: &Grpc, revision: i64) {
    let request = CompactionRequest { revision, physical: false };
    call::<()>(node, "/etcdserverpb.KV/Compact", &request).await.unwrap();
}
