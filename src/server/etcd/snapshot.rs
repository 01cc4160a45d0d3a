//! The snapshot call. It streams a file that both etcd's tools and `quorate restore` read.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_actors::runtime::tasks;
use quorate_etcd::messages::SnapshotResponse;
use quorate_etcd::{Error, file};

use super::encoding::Messages;
use super::outgoing::Responses;

use super::{Call, Encoding};

pub(super) fn snapshot(call: Call, encoding: Encoding, _: Messages) -> Responses {
    stream::once(backup(call, encoding)).try_flatten().boxed_local()
}

async fn backup(call: Call, encoding: Encoding) -> Result<Responses, Error> {
    let (state, download) = call.client.backup(false).await?;
    let header = Some(call.header(state.revision()));
    let version = call.api.minor_version();
    let node_status = &call.api.node_status;
    if file::locks_out_root(state.access()) {
        log::info!(
            "backup: Quorate can restore this snapshot, but etcd would ask for a login, and root \
             has no password that etcd can check"
        );
    }
    let head = node_status.backup_head(&state.clone().nameless(), state.store());
    let revision = head.revision;
    let copy = state.point_in_time();
    let planned = tasks::spawn_blocking(move || (file::snapshot(state, head), download));
    let ((mut remaining_bytes, pieces), download) = planned.await.map_err(|_| Error::STOPPED)?;
    let mut pieces = pieces.fuse();
    let responses = std::iter::from_fn(move || {
        let _held = &download;
        let Some(blob) = pieces.next() else {
            return (std::mem::take(&mut remaining_bytes) > 0).then_some(Err(Error::UNREADABLE));
        };
        remaining_bytes -= blob.len() as u64;
        Some(Ok(SnapshotResponse { header, remaining_bytes, blob, version: version.clone() }))
    });
    let node_status = Arc::clone(node_status);
    let account = call.client.account();
    let mut copy = Some(copy);
    let responses = stream::iter(responses).and_then(move |response| {
        let node_status = Arc::clone(&node_status);
        let account = Arc::clone(&account);
        let last = copy.take_if(|_| response.remaining_bytes == 0);
        async move {
            tokio::task::yield_now().await;
            if let Some(copy) = last {
                node_status.scrub.verify(copy).await.map_err(|_| Error::INCOMPLETE_SNAPSHOT)?;
                node_status.note_backup(revision);
            }
            Ok(ChargedAnswer::encoded(&account, encoding.encode(&response)))
        }
    });
    Ok(responses.boxed_local())
}
