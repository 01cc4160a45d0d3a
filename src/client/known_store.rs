//! Keeps a client in its store at the addresses that it has only learned. From here such an address
//! may lead to another cluster of the same name, as `127.0.0.1:7101` does beside a port forward. So
//! only a node at a given address can introduce a new store, as after a restore.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_core::wire::client::{ErrorCode, Replies, told_store};
use tokio::time::timeout;

use crate::admission::Question;

/// The store that all connections of a client use.
#[derive(Clone, Debug)]
pub(crate) struct KnownStore {
    given: Arc<[String]>,
    /// 0 until a node has reported it.
    number: Arc<AtomicU64>,
    /// The longest wait for another node's answer.
    patience: Duration,
}

impl KnownStore {
    pub(crate) fn new(given: &[String], patience: Duration) -> Self {
        Self { given: given.into(), number: Arc::default(), patience }
    }

    /// Whether the client may act on the reply to `hello` in `frame`, which came from `address`.
    pub(crate) async fn admits(&self, address: &str, frame: &Bytes, question: &Question) -> bool {
        let known = self.number.load(Ordering::Relaxed);
        let is_in_doubt = known != 0 && self.given.iter().all(|given| given != address);
        let store = match store_in(frame) {
            Ok(store) => store,
            // A refusal names no store, and this one would end the session.
            Err(ErrorCode::SessionExpired) if is_in_doubt => self.store_at(address, question).await,
            Err(_) => 0,
        };
        if store == 0 || store == known {
            return true;
        }
        if is_in_doubt && !self.is_at_a_given_address(store, question).await {
            return false;
        }
        self.number.store(store, Ordering::Relaxed);
        true
    }

    /// Whether the node at `address` has the client's store. Version 0.1.0 names none, and passes.
    pub(crate) async fn is_at(&self, address: &str, question: &Question) -> bool {
        self.store_at(address, question).await == self.number.load(Ordering::Relaxed)
    }

    async fn is_at_a_given_address(&self, store: u64, question: &Question) -> bool {
        let asking = self.given.iter().map(|address| self.store_at(address, question));
        asking
            .collect::<FuturesUnordered<_>>()
            .any(|found| std::future::ready(found == store))
            .await
    }

    /// 0 if the node does not say.
    async fn store_at(&self, address: &str, question: &Question) -> u64 {
        let frame = timeout(self.patience, question.ask(address)).await.ok().flatten();
        frame.and_then(|frame| store_in(&frame).ok()).unwrap_or(0)
    }
}

/// The store that a welcome names, or the code of a refusal.
fn store_in(frame: &Bytes) -> Result<u64, ErrorCode> {
    let Some(reply) = Replies::new(frame).map_while(Result::ok).find(|reply| reply.id == 0) else {
        return Ok(0);
    };
    reply.result.map(|ok| told_store(&ok).0).map_err(|failure| failure.code)
}
