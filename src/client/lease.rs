//! Leases: a time that ends unless its holder renews it, and with it the keys that hang on it.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::wire::client::{ErrorCode, LeaseOp, Op};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};

use crate::handle::stopped;
use crate::task::Task;
use crate::waiting::is_temporary;
use crate::{Client, Error, LeaseInfo, Written};

/// How long a lease lasts without being renewed, where nobody says otherwise.
pub const LEASE_TTL: Duration = Duration::from_secs(10);

/// The longest pause behind a renewal that failed.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// The longest outage after which a lease that was given up is still revoked.
const LONGEST_OUTAGE: Duration = Duration::from_secs(3_600);

/// What was held is held no longer: the lease ended, or could not be renewed in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("lost: the lease could not be renewed in time, or was ended by somebody else")]
#[non_exhaustive]
pub struct Lost;

/// A lease that renews itself. Keys that hang on it ([`put`](Self::put)) are there as long as this program is:
/// they go at one revision when it is released or dropped, and after its time to live when the program dies.
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let lease = client.lease().await?;
/// lease.put("services/mail/10.0.0.7", "10.0.0.7:25").await?;
/// lease.lost().await; // as long as this waits, everybody sees the service
/// # Ok(())
/// # }
/// ```
///
/// # What it guarantees
/// * The cluster never ends it before its time to live has passed since its last renewal, whatever becomes of
///   nodes, leaders and their clocks.
/// * It counts as lost here **before** the cluster may end it: its time counts from when the last successful
///   renewal was *sent*, by this machine's own clock, and a tenth is left out. Once lost, it stays so.
/// * A lost connection or leader is no lost lease: it is renewed every third of its time.
///
/// # What it cannot
/// * A program that is stopped, between a look at [`is_lost`](Self::is_lost) and what it does then, does not
///   notice. What it writes into the store is safe where a transaction compares ([`Held::guard`](crate::Held::guard));
///   other places need a number that rises ([`Held::fence`](crate::Held::fence)).
/// * A machine that sleeps may stop its clock, too.
/// * Who ends somebody else's lease takes it away at once; its holder hears of it with the next renewal.
/// * It is renewed by a task: code that blocks the runtime for long loses it.
#[derive(Debug)]
pub struct Lease {
    client: Client,
    number: u64,
    ttl: Duration,
    term: Term,
    renewing: Task,
    released: bool,
    /// A lease may be dropped outside of any runtime.
    runtime: Handle,
}

impl Lease {
    pub(crate) async fn begin(client: &Client, ttl: Duration) -> Result<Self, Error> {
        let sent = Instant::now();
        let LeaseInfo { lease: number, ttl_ms, .. } = client.lease_grant(ttl).await?;
        let ttl = Duration::from_millis(ttl_ms);
        let term = Term::new(sent + sure(ttl));
        let renewing = Task::spawn(renew(client.clone(), number, ttl, term.clone(), sent));
        Ok(Self {
            client: client.clone(),
            number,
            ttl,
            term,
            renewing,
            released: false,
            runtime: Handle::current(),
        })
    }

    /// Its number, by which keys hang on it: [`Put::lease`](crate::Put::lease), [`Txn::put_on`](crate::Txn::put_on).
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// How long it lasts when it is not renewed any more.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Whether it has ended, or may end at any moment. Asks nobody.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.term.is_over()
    }

    /// Waits until it is lost or released. The future does not borrow the lease: any task may have one.
    #[must_use = "it waits only where it is awaited"]
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.term.clone().over()
    }

    /// Does some work for as long as it lasts: where it is lost first, the work is dropped where it waits.
    ///
    /// # Errors
    /// [`Lost`].
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> Result<T, Lost> {
        let mut lost = pin!(self.lost());
        let mut work = pin!(work);
        // A timer may tell late, as behind a pause of the process; so the clock is asked before each step.
        let step = poll_fn(|context| match lost.as_mut().poll(context) {
            Poll::Pending if !self.is_lost() => work.as_mut().poll(context).map(Ok),
            Poll::Pending | Poll::Ready(()) => Poll::Ready(Err(Lost)),
        });
        step.await
    }

    /// Until when it lasts here. Whoever knows that what it stood for is gone ends that.
    pub(crate) fn term(&self) -> &Term {
        &self.term
    }

    /// Sets a key that goes with the lease.
    ///
    /// # Errors
    /// As [`Client::call`]; `not_found` where the lease has ended.
    pub async fn put(
        &self,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        self.client.put_on(self.number, key, value).await
    }

    /// Ends it, and removes its keys. Dropping it does the same without waiting.
    ///
    /// # Errors
    /// As [`Client::call`]; it then ends by itself after its time to live.
    pub async fn release(mut self) -> Result<(), Error> {
        self.end().await.unwrap_or_else(|_| Err(stopped(true)))
    }

    /// The request is under way when this returns, and is repeated through an outage: the lease's time
    /// stands still then, so its keys would block others afterwards. Gives the first outcome.
    fn end(&mut self) -> oneshot::Receiver<Result<(), Error>> {
        self.released = true;
        self.renewing.end();
        self.term.end();
        let client = self.client.clone();
        let revoke = Op::Lease(LeaseOp::Revoke(self.number));
        let first = client.submit(revoke.clone(), None);
        let (report, reported) = oneshot::channel();
        self.runtime.spawn(async move {
            let began = Instant::now();
            let mut outcome = revoked(first).await;
            let _ = report.send(outcome.clone());
            while outcome.as_ref().is_err_and(is_temporary) && began.elapsed() < LONGEST_OUTAGE {
                sleep(LONGEST_PAUSE).await;
                outcome = revoked(client.submit(revoke.clone(), None)).await;
            }
        });
        reported
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if !self.released {
            drop(self.end());
        }
    }
}

async fn revoked(request: crate::Pending) -> Result<(), Error> {
    match request.await {
        Err(error) if !is_gone(&error) => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Whether a lease does not exist any more.
pub(crate) fn is_gone(error: &Error) -> bool {
    matches!(error, Error::NotExecuted { code: ErrorCode::NotFound, .. })
}

/// How long a lease certainly lasts behind a renewal, also where this machine's clock is slow.
fn sure(ttl: Duration) -> Duration {
    ttl - ttl / 10
}

/// Renews a lease until it is lost.
async fn renew(client: Client, number: u64, ttl: Duration, term: Term, granted: Instant) {
    let mut renewed = granted;
    while !term.is_over() {
        sleep_until(renewed + ttl / 3).await;
        let sent = Instant::now();
        let op = Op::Lease(LeaseOp::KeepAlive(number));
        match client.call(op, Some(ttl / 3)).await {
            Ok(_) => {
                renewed = sent;
                term.extend(sent + sure(ttl));
            }
            Err(error) if is_gone(&error) => term.end(),
            Err(error) => {
                log::info!("lease {number} is not renewed yet: {error}");
                sleep((ttl / 30).min(LONGEST_PAUSE)).await;
            }
        }
    }
}

/// Until when something is certainly held. Once over, it stays so.
#[derive(Clone, Debug)]
pub(crate) struct Term(Arc<watch::Sender<Instant>>);

impl Term {
    fn new(until: Instant) -> Self {
        Self(Arc::new(watch::Sender::new(until)))
    }

    fn is_over(&self) -> bool {
        *self.0.borrow() <= Instant::now()
    }

    fn extend(&self, to: Instant) {
        self.0.send_if_modified(|until| {
            let lasts = *until > Instant::now();
            if lasts {
                *until = to;
            }
            lasts
        });
    }

    pub(crate) fn end(&self) {
        self.0.send_modify(|until| *until = (*until).min(Instant::now()));
    }

    async fn over(self) {
        let mut until = self.0.subscribe();
        while !self.is_over() {
            let at = *until.borrow_and_update();
            tokio::select! {
                () = sleep_until(at) => {}
                _ = until.changed() => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    #[test]
    fn a_term_that_is_over_stays_so() {
        let term = Term::new(Instant::now() + LONG);
        term.extend(Instant::now() + 2 * LONG);
        assert!(!term.is_over());
        let term = Term::new(Instant::now());
        assert!(term.is_over());
        term.extend(Instant::now() + LONG);
        assert!(term.is_over(), "a late renewal does not bring it back");
    }

    #[tokio::test]
    async fn who_waits_hears_of_an_early_end() {
        let term = Term::new(Instant::now() + LONG);
        let over = tokio::spawn(term.clone().over());
        tokio::task::yield_now().await;
        assert!(!over.is_finished());
        term.end();
        over.await.expect("it hears of it");
    }
}
