//! Incoming snapshot connections.

use std::sync::atomic::{AtomicU64, Ordering};

use actix::Addr;
use futures_util::future::try_join;
use quorate_actors::background::snapshot::SnapshotActor;
use quorate_actors::messages::{Offered, PieceCame};
use quorate_actors::runtime::sockets::websocket::WebSocket;
use quorate_core::wire::peer::{SnapshotMessage, decode_snapshot, encode_snapshot};
use quorate_protocol::types::NodeId;
use tokio::sync::{mpsc, oneshot};

/// Forwards messages to the SnapshotActor and sends back its answers. Returns why the connection
/// ended.
pub(crate) async fn receive(
    from: NodeId,
    snapshots: &Addr<SnapshotActor>,
    socket: &mut WebSocket,
) -> String {
    let lane = LANES.fetch_add(1, Ordering::Relaxed);
    // The next piece is read and checked here while the actor stores the one before it.
    let (awaited, mut answers) = mpsc::channel(1);
    let sender = socket.sender.clone();
    let reading = async {
        while let Ok(permit) = awaited.reserve().await {
            let bytes = socket.next_binary().await.map_err(|ended| ended.to_string())?;
            let message = decode_snapshot(&bytes)
                .map_err(|error| format!("cannot decode a frame: {error}"))?;
            permit.send(hand_over(from, lane, snapshots, message).ok_or("an unexpected message")?);
        }
        Ok::<(), String>(())
    };
    let answering = async {
        while let Some(answer) = answers.recv().await {
            let answer = answer.await.map_err(|_| "the node is stopping")?;
            sender.binary(&encode_snapshot(&answer)).await.map_err(|_| "closed")?;
        }
        Ok(())
    };
    try_join(reading, answering).await.err().unwrap_or_default()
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
            snapshots.do_send(PieceCame { from, lane, bytes, reply });
        }
        SnapshotMessage::Next(_)
        | SnapshotMessage::Done
        | SnapshotMessage::Installing
        | SnapshotMessage::Refused(_) => return None,
    }
    Some(answer)
}
