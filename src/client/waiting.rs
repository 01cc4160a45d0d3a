//! Waits on the session's own connection: for an item of a queue, or for the turn at a lock. The
//! session sends them again after each reconnect (`src/protocol/client/waits.rs`).

use std::collections::HashMap;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use quorate_protocol::wire::client::{Failure, Wait, WaitState};
use tokio::sync::watch;

use crate::driver::Command;
use crate::error::stopped;
use crate::{Client, Error};

/// The newest state of a wait, or the error that has ended it.
type Latest = Result<WaitState, Error>;

/// Where the client's task reports a wait's states.
pub(crate) type Waiter = watch::Sender<Latest>;

/// A wait, which lasts through outages. Dropping it cancels the wait.
#[derive(Debug)]
pub(crate) struct Waiting(watch::Receiver<Latest>);

impl Waiting {
    /// Waits for the node's next word on the wait, the first of which is its reply. A final state
    /// or an error is returned again at once.
    pub(crate) async fn next(&mut self) -> Latest {
        if !has_ended(&self.0.borrow()) {
            self.0.changed().await.map_err(|_| stopped(false))?;
        }
        self.0.borrow_and_update().clone()
    }

    /// Waits for a final state.
    pub(crate) async fn end(mut self) -> Result<(), Error> {
        while !self.next().await?.is_final() {}
        Ok(())
    }
}

fn has_ended(latest: &Latest) -> bool {
    !latest.as_ref().is_ok_and(|state| !state.is_final())
}

impl Client {
    pub(crate) async fn begin_wait(&self, wait: Wait) -> Result<Waiting, Error> {
        let (waiter, waiting) = watch::channel(Ok(WaitState::Waiting));
        self.command(Command::Wait { wait, waiter }).await?;
        Ok(Waiting(waiting))
    }

    /// Waits until the node wakes this caller for a ready item. Another client may still take the
    /// item first. No error is worth a retry.
    pub(crate) async fn wait_for_item(&self, queue: &str) -> Result<(), Error> {
        self.begin_wait(Wait::Item { queue: queue.to_owned() }).await?.end().await
    }
}

/// The waits of a client's task, by the session's tokens.
#[derive(Default)]
pub(crate) struct Waiters {
    waiters: HashMap<u64, Waiter>,
    /// One future for each wait, which yields its token when its [`Waiting`] is dropped.
    drops: FuturesUnordered<BoxFuture<'static, u64>>,
}

impl Waiters {
    pub(crate) fn add(&mut self, token: u64, waiter: Waiter) {
        self.waiters.insert(token, waiter.clone());
        self.drops.push(Box::pin(async move {
            waiter.closed().await;
            token
        }));
    }

    pub(crate) fn report(&self, token: u64, result: Result<WaitState, Failure>) {
        if let Some(waiter) = self.waiters.get(&token) {
            drop(waiter.send(result.map_err(Error::from)));
        }
    }

    /// Forgets a wait that its caller has dropped, and returns its token. `None` if there are no
    /// waits. Safe to cancel.
    pub(crate) async fn next_dropped(&mut self) -> Option<u64> {
        let token = self.drops.next().await?;
        self.waiters.remove(&token);
        Some(token)
    }
}
