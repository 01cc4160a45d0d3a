//! Incoming snapshot connections.

use std::sync::atomic::{AtomicU64, Ordering};

use actix::Addr;
use actix_ws::{AggregatedMessageStream, Session};
use bytes::Bytes;
use quorate_actors::messages::{Offered, PieceCame};
use quorate_actors::snapshot::SnapshotActor;
use quorate_actors::sockets::next_frame;
use quorate_core::wire::peer::{SnapshotMessage, decode_snapshot, encode_snapshot};
use quorate_protocol::types::NodeId;
use tokio::sync::oneshot;

/// Forwards messages to the SnapshotActor and sends back its answers. Returns why the connection
/// ended.
pub(crate) async fn receive(
    from: NodeId,
    snapshots: &Addr<SnapshotActor>,
    session: &mut Session,
    stream: &mut AggregatedMessageStream,
) -> String {
    let lane = LANES.fetch_add(1, Ordering::Relaxed);
    loop {
        let bytes = match next_frame(session, stream).await {
            Ok(bytes) => bytes,
            Err(why) => return why,
        };
        let answer = match decode_snapshot(&bytes) {
            Ok(message) => hand_over(from, lane, snapshots, message),
            Err(error) => return format!("cannot decode a frame: {error}"),
        };
        let Some(answer) = answer else { return "an unexpected message".to_owned() };
        let Ok(answer) = answer.await else { return "the node is stopping".to_owned() };
        if session.binary(encode_snapshot(&answer)).await.is_err() {
            return "closed".to_owned();
        }
    }
}

/// Numbers the incoming connections, so that pieces of different transfers are never mixed.
static LANES: AtomicU64 = AtomicU64::new(1);

fn hand_over(
    from: NodeId,
    lane: u64,
    snapshots: &Addr<SnapshotActor>,
    message: SnapshotMessage,
) -> Option<oneshot::Receiver<SnapshotMessage>> {
    let (reply, answer) = oneshot::channel();
    match message {
        SnapshotMessage::Offer { position, records } => {
            snapshots.do_send(Offered { from, position, records, lane, reply });
        }
        SnapshotMessage::Piece(bytes) => {
            let bytes: Bytes = bytes;
            snapshots.do_send(PieceCame { from, lane, bytes, reply });
        }
        SnapshotMessage::Next(_)
        | SnapshotMessage::Done
        | SnapshotMessage::Installing
        | SnapshotMessage::Refused(_) => return None,
    }
    Some(answer)
}
