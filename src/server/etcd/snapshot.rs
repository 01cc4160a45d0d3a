//! The snapshot call. It streams a backup for `quorate restore`, not one of etcd's files.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_core::kv::backup::Writer;
use quorate_etcd::Error;
use quorate_etcd::messages::SnapshotResponse;
use sha2::{Digest, Sha256};

use super::encoding::Messages;
use super::outgoing::Responses;
use super::{Call, Encoding};

const BLOCK_BYTES: usize = 512;

pub(super) fn snapshot(call: Call, encoding: Encoding, _: Messages) -> Responses {
    stream::once(backup(call, encoding)).try_flatten().boxed_local()
}

async fn backup(call: Call, encoding: Encoding) -> Result<Responses, Error> {
    let (state, download) = call.client.backup().await?;
    let header = Some(call.header(state.revision()));
    let version = call.api.minor_version();
    let view = &call.gateway().view;
    let pieces = Writer::new(state, view.cluster(), view.cluster_id(), view.version());
    let responses = stream::iter(with_digest(pieces)).then(move |blob| {
        let _held = &download;
        // The size is not known in advance.
        let version = version.clone();
        let response =
            encoding.encode(&SnapshotResponse { header, remaining_bytes: 0, blob, version });
        async move {
            tokio::task::yield_now().await;
            Ok(response.into())
        }
    });
    Ok(responses.boxed_local())
}

/// etcd's clients accept only whole blocks followed by their SHA-256. A backup's reader stops
/// before this addition.
fn with_digest(mut pieces: Writer) -> impl Iterator<Item = Bytes> {
    let mut digest = Some(Sha256::new());
    let mut length = 0_usize;
    std::iter::from_fn(move || {
        if let Some(piece) = pieces.next() {
            digest.as_mut()?.update(&piece);
            length += piece.len();
            return Some(piece);
        }
        let mut end = vec![0; length.next_multiple_of(BLOCK_BYTES) - length];
        end.extend(digest.take()?.chain_update(&end).finalize());
        Some(end.into())
    })
}
