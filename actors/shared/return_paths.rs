//! The unused direction of each incoming Raft connection. No append waits there, so it carries the
//! fast heartbeats.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use actix_ws::Session;
use bytes::{Bytes, BytesMut};
use quorate_core::raft::Message;
use quorate_core::types::NodeId;
use quorate_core::wire::peer::encode_message;
use tokio::sync::watch;

/// The newest message for each peer. It replaces one that is not written yet.
#[derive(Debug, Default)]
pub(crate) struct ReturnPaths(Mutex<BTreeMap<NodeId, watch::Sender<Bytes>>>);

impl ReturnPaths {
    /// Sends a message if the peer is connected.
    pub(crate) fn send(&self, to: NodeId, message: &Message) {
        if let Some(path) = self.lock().get(&to) {
            let mut frame = BytesMut::new();
            encode_message(&mut frame, message);
            path.send_replace(frame.freeze());
        }
    }

    /// Writes the peer's messages to its connection, until that closes.
    pub(crate) async fn serve(&self, peer: NodeId, mut session: Session) {
        self.lock().retain(|_, path| !path.is_closed());
        let mut frames = self.lock().entry(peer).or_default().subscribe();
        while frames.changed().await.is_ok() {
            let frame = frames.borrow_and_update().clone();
            if session.binary(frame).await.is_err() {
                return;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, watch::Sender<Bytes>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
