//! The snapshot call. The JSON gateway streams a backup for `quorate restore`. Other transports
//! refuse, because etcdctl would take the file for one of etcd's.

use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_core::kv::backup::Writer;
use quorate_core::wire::client::{Admin, KeyRange, Op, Range};
use quorate_etcd::messages::SnapshotResponse;
use quorate_etcd::{Code, Error};

use super::methods::Messages;
use super::{Call, Encoding};

pub(super) fn snapshot(call: Call, encoding: Encoding, _: Messages) -> Messages {
    stream::once(backup(call, encoding)).try_flatten().boxed_local()
}

/// Needs the same rights as `GET /v1/backup`, and shares its limit on downloads.
async fn backup(call: Call, encoding: Encoding) -> Result<Messages, Error> {
    if encoding != Encoding::Json {
        let text =
            "quorate: etcd's snapshot files are not supported: run `quorate backup save FILE`";
        return Err(Error::new(Code::Unimplemented, text));
    }
    // The backup has every acknowledged write, and the rights are current, even on a follower.
    call.api.confirm().await?;
    let needed = [Op::Range(Range::of(KeyRange::all())), Op::Admin(Admin::Snapshot)];
    let allowed = needed.iter().try_for_each(|op| call.may(op));
    call.audit("backup", allowed.as_ref().copied());
    allowed?;
    let download = std::sync::Arc::clone(&call.api.backups).try_acquire_owned();
    let download = download.map_err(|_| Error::TOO_MANY_REQUESTS)?;
    let state = call.api.state().await?;
    let header = Some(call.header(state.revision()));
    let view = &call.shared().view;
    let pieces = Writer::new(state, view.cluster(), view.cluster_id(), view.version());
    let responses = stream::iter(pieces).then(move |blob| {
        let _held = &download;
        // The size is not known in advance.
        let response = encoding.encode(&SnapshotResponse { header, remaining_bytes: 0, blob });
        async move {
            tokio::task::yield_now().await;
            Ok(response)
        }
    });
    Ok(responses.boxed_local())
}
