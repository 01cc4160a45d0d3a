//! Leader election among client programs.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, unfold};

use crate::lock_guard::{Held, LockError};
use crate::runtime::sleep;
use crate::store::copied;
use crate::wait_limits::PAUSE;
use crate::wait_queue::{Contender, WaitQueue, contenders, in_order};
use crate::{Client, Error, View};

/// A named election; see [`Client::election`].
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::LockError> {
/// let election = client.election("scheduler");
/// election.run("10.0.0.7:7000", async |leading| {
///     println!("elected, with fencing token {}", leading.fence());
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
    /// candidate, so in a loop with `select!`, pin one future and poll it each time.
    ///
    /// # Errors
    /// If the candidate could not be registered. See [`Client::call`].
    pub async fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Held, Error> {
        self.queue.acquire(&copied(value)).await
    }

    /// Waits until this program is the leader, runs `work`, and resigns. If the leadership is lost
    /// first, `work` is cancelled at its current `await`.
    ///
    /// # Errors
    /// [`LockError::Lost`] if the role was lost; [`LockError::Client`] if the work never started.
    pub async fn run<T>(
        &self,
        value: impl AsRef<[u8]>,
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
        value: impl AsRef<[u8]>,
        work: impl AsyncFnOnce(&Held) -> Result<T, LockError>,
    ) -> Result<T, LockError> {
        self.run(value, work).await?
    }

    /// Like [`run_fallible`](Self::run_fallible), for work that fails with the program's own error, so
    /// that `?` works on any call.
    ///
    /// # Errors
    /// The error of `work`, or else that of [`run`](Self::run), converted.
    pub async fn try_run<T, E: From<LockError>>(
        &self,
        value: impl AsRef<[u8]>,
        work: impl AsyncFnOnce(&Held) -> Result<T, E>,
    ) -> Result<T, E> {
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
        let view = self.client.view(self.prefix.as_str());
        let changes =
            unfold((view, self.prefix.clone(), None), async |(mut view, prefix, before)| {
                loop {
                    if let Err(error) = view.next_change().await {
                        // The stream of leaders skips errors, and must not spin.
                        sleep(PAUSE).await;
                        return Some((Err(error), (view, prefix, before)));
                    }
                    let leader = first(&view, &prefix);
                    if before.as_ref() != Some(&leader) {
                        return Some((Ok(leader.clone()), (view, prefix, Some(leader))));
                    }
                }
            });
        Leaders(changes.boxed())
    }
}

fn first(view: &View, prefix: &str) -> Option<Contender> {
    let queue = in_order(prefix, view.entries().values().cloned());
    contenders(&queue).into_iter().next()
}

/// An endless stream that yields the current leader, then each change of the leader or its value.
/// `None` means that there is no leader. The stream is silent while the client is disconnected, and
/// may skip short-lived leaders.
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let mut leaders = client.election("scheduler").leaders();
/// loop {
///     match leaders.changed().await? {
///         Some(leader) => println!("{:?} leads", leader.value),
///         None => println!("nobody leads"),
///     }
/// }
/// # }
/// ```
#[must_use = "a stream does nothing unless it is read"]
pub struct Leaders(BoxStream<'static, Result<Option<Contender>, Error>>);

impl std::fmt::Debug for Leaders {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Leaders")
    }
}

impl Leaders {
    /// Returns the current leader the first time, and then waits for each change. Dropping the future
    /// loses no change.
    ///
    /// # Errors
    /// If the election cannot be read and retrying would not help, as without the right to.
    pub async fn changed(&mut self) -> Result<Option<Contender>, Error> {
        self.0.next().await.unwrap_or_else(|| Err(crate::error::stopped(false)))
    }
}

impl Stream for Leaders {
    type Item = Option<Contender>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            if let Ok(leader) = ready!(self.0.poll_next_unpin(context)).transpose() {
                return Poll::Ready(leader);
            }
        }
    }
}
