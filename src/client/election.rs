//! Leader election among client programs.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, unfold};

use crate::lock_guard::{Held, LockError};
use crate::wait_queue::{Contender, WaitQueue, contenders, in_order};
use crate::{Client, Error, View};

/// A named election; see [`Client::election`].
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::LockError> {
/// let election = client.election("scheduler");
/// election.run("10.0.0.7:7000", async |leading| {
///     println!("elected, with fencing number {}", leading.fence());
///     std::future::pending::<()>().await; // cancelled if the leadership is lost
/// }).await?;
/// # Ok(())
/// # }
/// ```
///
/// A leader keeps its role until it releases the result of [`campaign`](Self::campaign) or loses
/// its lease. A lost connection or a failover of the cluster does not end the leadership.
/// Candidates become leader in the order in which they arrived. See [`Held`] for the guarantees and
/// their limits.
///
/// The election `scheduler` is stored under `election/scheduler/…`, one key per candidate.
#[derive(Clone, Debug)]
#[must_use = "an election does nothing until you call `campaign`"]
pub struct Election {
    client: Client,
    prefix: String,
    queue: WaitQueue,
}

impl Client {
    /// Returns the election with this name, shared by all clients that use the name.
    pub fn election(&self, name: impl AsRef<str>) -> Election {
        let prefix = format!("election/{}/", name.as_ref());
        let queue = WaitQueue::new(self.clone(), prefix.clone());
        Election { client: self.clone(), prefix, queue }
    }
}

impl Election {
    /// Sets how long the other candidates wait for a dead leader. Default: 10 s,
    /// [`LEASE_TTL`](crate::LEASE_TTL).
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.queue.ttl = ttl;
        self
    }

    /// Waits until this program is the leader. Other clients can read `value`, which is typically
    /// an address. To resign, release or drop the result. Dropping the future withdraws the
    /// candidate.
    ///
    /// # Errors
    /// If the candidate could not be registered. See [`Client::call`].
    pub async fn campaign(&self, value: impl Into<Bytes>) -> Result<Held, Error> {
        self.queue.acquire(&value.into()).await
    }

    /// Waits until this program is the leader, runs `work`, and resigns. If the leadership is lost
    /// first, `work` is cancelled at its current `await`.
    ///
    /// # Errors
    /// [`LockError::Lost`] if the role was lost; [`LockError::Client`] if the work never started.
    pub async fn run<T>(
        &self,
        value: impl Into<Bytes>,
        work: impl AsyncFnOnce(&Held) -> T,
    ) -> Result<T, LockError> {
        Ok(self.campaign(value).await?.run(work).await?)
    }

    /// Like [`run`](Self::run) for work that can fail, with one error type for everything. The work
    /// can use `?` on any call of this crate.
    ///
    /// # Errors
    /// The error of `work`, or else see [`run`](Self::run).
    pub async fn run_fallible<T>(
        &self,
        value: impl Into<Bytes>,
        work: impl AsyncFnOnce(&Held) -> Result<T, LockError>,
    ) -> Result<T, LockError> {
        self.run(value, work).await?
    }

    /// Returns the current leader, if there is one.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn leader(&self) -> Result<Option<Contender>, Error> {
        Ok(self.candidates().await?.into_iter().next())
    }

    /// Returns the leader, followed by the waiting candidates in order.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn candidates(&self) -> Result<Vec<Contender>, Error> {
        self.queue.contenders().await
    }

    /// Returns a stream of the current leader and its successors.
    pub fn leaders(&self) -> Leaders {
        let state = (self.client.view(self.prefix.as_str()), self.prefix.clone(), None);
        let leaders = unfold(state, async |(mut view, prefix, before)| {
            loop {
                view.changed().await;
                let leader = first(&view, &prefix);
                if before.as_ref() != Some(&leader) {
                    return Some((leader.clone(), (view, prefix, Some(leader))));
                }
            }
        });
        Leaders(leaders.boxed())
    }
}

fn first(view: &View, prefix: &str) -> Option<Contender> {
    let queue = in_order(prefix, view.entries().values().cloned());
    contenders(queue, 1).into_iter().next()
}

/// An endless stream that yields the current leader, then each change of the leader or its value.
/// `None` means that there is no leader. The stream is silent while the client is disconnected, and
/// may skip short-lived leaders.
#[must_use = "a stream does nothing unless it is read"]
pub struct Leaders(BoxStream<'static, Option<Contender>>);

impl std::fmt::Debug for Leaders {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Leaders")
    }
}

impl Leaders {
    /// Waits for the next item of the stream.
    pub async fn next(&mut self) -> Option<Contender> {
        self.0.next().await.flatten()
    }
}

impl Stream for Leaders {
    type Item = Option<Contender>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next_unpin(context)
    }
}
