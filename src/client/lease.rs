//! Leases. A lease expires unless its holder renews it, and its keys are then deleted.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, Event, EventKind, LeaseOp, Op};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::clock::{self, sleep_until};
use crate::error::stopped;
use crate::give_up_in_outage::OUTAGE_REASON;
use crate::guarded_block::{Block, outside_blocks};
use crate::last_resort::{OwedRevocation, may_exit_unnoticed};
use crate::lease_deadline::LeaseDeadline;
use crate::owned_task::Task;
use crate::renewal::Renewer;
use crate::runtime::sleep;
use crate::store::copied;
use crate::wait_limits::is_temporary;
use crate::{Client, Error, Expect, LeaseInfo, Txn, Written, results, unset_arguments};

/// The default time to live of a lease.
pub const LEASE_TTL: Duration = Duration::from_secs(10);

/// The longest pause after a failed renewal.
const LONGEST_PAUSE: Duration = Duration::from_millis(500);

/// How long the client keeps trying to revoke a released lease during an outage.
const LONGEST_OUTAGE: Duration = Duration::from_secs(3_600);

/// The lease ended or could not be renewed in time, so any lock that depends on it is lost.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, thiserror::Error)]
#[error("lost: the lease could not be renewed in time, or was ended by somebody else")]
#[non_exhaustive]
pub struct Lost;

/// A lease that renews itself. Keys attached to it ([`put`](Self::put)) are deleted together, in
/// one revision, when the lease is released or dropped. If the program dies, they are deleted after
/// the time to live.
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
/// let lease = client.lease().await?;
/// lease.put("shards/7", "10.0.0.7:25").await?;
/// lease.lost().await; // the key stays while this waits
/// # Ok(())
/// # }
/// ```
///
/// For a key that should come back after an outage, use [`Client::register`].
///
/// # Guarantees
/// * The lease never expires until its time to live has passed since the last renewal, whatever
///   happens to nodes, leaders and their clocks.
/// * The client reports the lease as lost **before** the cluster can expire it. The client counts
///   nine tenths of the time to live on its own clock, from when it *sent* the last successful
///   renewal. A lost lease stays lost: it logs one warning, and refuses further writes.
/// * The lease survives a lost connection or a failover, because it is renewed after each third of
///   its time to live. Renewals do not wait for the client's other calls.
/// * A new lease is alive, however long the cluster took to grant it.
///
/// # Limits
/// * A program that is paused between checking [`is_lost`](Self::is_lost) and acting does not
///   notice the loss. Protect writes to the store with [`Held::guard`](crate::Held::guard), and
///   writes to other systems with [`Held::fence`](crate::Held::fence).
/// * Time in which the machine is suspended counts on Linux and macOS. The clock of a paused
///   virtual machine may stop.
/// * Another client can revoke the lease at any time. The holder notices at the next renewal.
/// * A task renews the lease, so code that blocks the runtime for long can lose it.
#[derive(Debug)]
#[must_use = "dropping the lease revokes it, and deletes its keys"]
pub struct Lease {
    client: Client,
    number: u64,
    ttl: Duration,
    validity: LeaseDeadline,
    renewing: Task,
    released: bool,
    /// Whether its number was used, so that the program may have attached keys.
    is_used: AtomicBool,
}

impl Lease {
    pub(crate) async fn begin(client: &Client, ttl: Duration) -> Result<Self, Error> {
        let (renewer, sent) = grant(client, ttl).await.map_err(Error::before_main_write)?;
        Ok(Self::renewed_by(client, renewer, sent))
    }

    /// Takes over the lease that a node has granted for a request which was `sent` at that time.
    pub(crate) async fn adopt(
        client: &Client,
        number: u64,
        ttl: Duration,
        sent: Duration,
    ) -> Result<Self, Error> {
        let mut renewer = Renewer::new(client.clone(), number, ttl);
        let sent = refresh(&mut renewer, sent, clock::now() + client.deadline()).await?;
        Ok(Self::renewed_by(client, renewer, sent))
    }

    fn renewed_by(client: &Client, renewer: Renewer, sent: Duration) -> Self {
        let Renewer { number, ttl, .. } = renewer;
        let validity = LeaseDeadline::new(sent + safe_ttl(ttl));
        let renewing =
            Task::spawn(client.runtime(), keep_until_lost(renewer, validity.clone(), sent));
        let is_used = AtomicBool::new(false);
        Self { client: client.clone(), number, ttl, validity, renewing, released: false, is_used }
    }

    /// Ends an adopted lease whose key is deleted. The node has ended it too, unless it has other keys.
    pub(crate) fn has_lost_its_key(mut self) {
        if !self.is_used.load(Ordering::Relaxed) {
            self.released = true;
            self.renewing.end();
            self.validity.release();
        }
    }

    /// The lease's number, used to attach keys with [`Put::lease`](crate::Put::lease) or
    /// [`Txn::put_on`](crate::Txn::put_on).
    #[must_use]
    pub fn number(&self) -> u64 {
        self.is_used.store(true, Ordering::Relaxed);
        self.number
    }

    /// How long the lease lasts after its last renewal.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Whether the lease has ended or may end at any moment. Sends no request.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.validity.is_over()
    }

    /// Waits until the lease is lost or released. The future does not borrow the lease, so it can
    /// move to another task.
    #[must_use = "a future does nothing unless it is awaited"]
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<> {
        self.validity.clone().over()
    }

    /// Runs `work`. If the lease is lost first, `work` is cancelled at its current `await`. From then
    /// on, no write that `work` makes through this client is sent or retried. Tasks that it has
    /// spawned are not part of it.
    ///
    /// # Errors
    /// [`Lost`] if the work was cancelled, had a write refused, or blocked its thread until the lease
    /// had run out.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> Result<T, Lost> {
        let block = Block::new(&self.client, self.validity.clone());
        let mut lost = pin!(self.lost());
        let mut work = pin!(block.around(work));
        // A timer can fire late, as after a process pause, so check the clock before each poll.
        let step = poll_fn(|context| {
            let until = self.validity.until();
            if lost.as_mut().poll(context).is_ready() || self.is_lost() {
                return Poll::Ready(Err(Lost));
            }
            work.as_mut().poll(context).map(|done| {
                let ran_out = until <= clock::now() && self.is_lost();
                if ran_out || block.has_refused() { Err(Lost) } else { Ok(done) }
            })
        });
        step.await.inspect(|_| block.finish())
    }

    /// The time on [`lease_clock`](crate::lease_clock) at which the lease counts as lost.
    #[doc(hidden)]
    #[must_use]
    pub fn held_until(&self) -> watch::Receiver<Duration> {
        self.validity.subscribe()
    }

    /// The lease's local deadline. A caller that finds its lock's key deleted ends it early.
    pub(crate) fn validity(&self) -> &LeaseDeadline {
        &self.validity
    }

    /// Sets a key that is deleted when the lease ends.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if the lease is lost or has ended.
    pub async fn put(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Written, Error> {
        self.client.put_on(self.number_unless_lost()?, copied(key), copied(value)).await
    }

    /// The cluster may still have a lost lease, but would soon delete whatever is attached to it.
    fn number_unless_lost(&self) -> Result<u64, Error> {
        if self.is_lost() {
            let text = format!("lease {} is lost: take a new one", self.number);
            return Err(Error::refused(ErrorCode::NotFound, &text));
        }
        Ok(self.number())
    }

    /// Like [`put`](Self::put), but only if the key matches `expect`. Returns whether it did. With
    /// [`Expect::Absent`] this claims a key for as long as the lease lasts.
    ///
    /// # Errors
    /// See [`put`](Self::put).
    pub async fn put_if(
        &self,
        key: impl AsRef<[u8]>,
        expect: Expect,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, Error> {
        let txn = Txn::expecting(&key, expect).put_on(self.number_unless_lost()?, key, value);
        Ok(self.client.transaction(txn).await?.succeeded)
    }

    /// Revokes the lease and deletes its keys. Dropping the lease does the same without waiting.
    /// Once no node has served the client for 3 s, this waits only 1 s.
    ///
    /// # Errors
    /// See [`Client::call`]. The client goes on trying in the background. If the program ends
    /// first, the lease expires after its time to live.
    pub async fn release(self) -> Result<(), Error> {
        self.revoke().await.map(drop)
    }

    /// Like [`release`](Self::release), and returns the number of deleted keys.
    pub(crate) async fn revoke(mut self) -> Result<u64, Error> {
        let first_attempt = self.end(None);
        match self.client.unless_out_of_service(first_attempt).await {
            Some(outcome) => outcome.unwrap_or_else(|_| Err(stopped(true))),
            None => Err(Error::Unknown { session: 0, id: 0, reason: OUTAGE_REASON.to_owned() }),
        }
    }

    /// Submits the revocation and returns the outcome of the first attempt. Retries continue
    /// through an outage: leases do not age during one, so the keys would block other clients
    /// afterwards.
    fn end(&mut self, owed: Option<OwedRevocation>) -> oneshot::Receiver<Result<u64, Error>> {
        self.released = true;
        self.renewing.end();
        if self.is_lost() {
            self.validity.warn_of_loss(self.number);
        }
        self.validity.release();
        let client = self.client.clone();
        let revoke = Op::Lease(LeaseOp::Revoke(self.number));
        let first = outside_blocks(|| client.submit(revoke.clone(), None));
        let (report, reported) = oneshot::channel();
        self.client.runtime().spawn(async move {
            let began = Instant::now();
            let mut outcome = revoked(first).await;
            // A task that has stopped with its runtime has not tried.
            match owed {
                Some(owed) if !client.has_stopped() => owed.settle(),
                owed => drop(owed),
            }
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
        if self.released {
            return;
        }
        let owed = OwedRevocation::new(self.client.clone(), self.number);
        if may_exit_unnoticed(&self.client) {
            drop(self.end(None));
            drop(owed);
        } else {
            drop(self.end(Some(owed)));
        }
    }
}

/// Leases.
impl Client {
    /// Creates a self-renewing lease with a time to live of 10 s. Keys attached to it are deleted
    /// when this program ends.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn lease(&self) -> Result<Lease, Error> {
        self.lease_of(LEASE_TTL).await
    }

    /// Like [`lease`](Self::lease), with the given time to live. A longer time survives longer
    /// outages, but also keeps a dead program's keys for longer.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if `ttl` is less than a second.
    pub async fn lease_of(&self, ttl: Duration) -> Result<Lease, Error> {
        Lease::begin(self, ttl).await
    }

    /// Creates a lease that is renewed only by [`lease_keep_alive`](Self::lease_keep_alive). Use it
    /// for keys that should expire. For automatic renewal use [`lease`](Self::lease).
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if `ttl` is less than a second.
    pub async fn lease_grant(&self, ttl: Duration) -> Result<LeaseInfo, Error> {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let grant = LeaseOp::Grant { lease: 0, ttl_ms };
        self.call(Op::Lease(grant), None).await.map(results::lease)
    }

    /// Renews a lease for its full time to live.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if the lease has ended.
    pub async fn lease_keep_alive(&self, lease: u64) -> Result<LeaseInfo, Error> {
        self.call(Op::Lease(LeaseOp::KeepAlive(lease)), None).await.map(results::lease)
    }

    /// Revokes any client's lease and deletes its keys. Returns the number of deleted keys.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if the lease has ended.
    pub async fn lease_revoke(&self, lease: u64) -> Result<u64, Error> {
        self.call(Op::Lease(LeaseOp::Revoke(lease)), None).await.map(results::revoked)
    }

    /// Returns a lease's remaining time and its keys.
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if the lease has ended.
    pub async fn lease_info(&self, lease: u64) -> Result<LeaseInfo, Error> {
        self.call(Op::Lease(LeaseOp::Info(lease)), None).await.map(results::lease)
    }

    /// Lists all leases, ordered by number.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn leases(&self) -> Result<Vec<LeaseInfo>, Error> {
        let mut all: Vec<LeaseInfo> = Vec::new();
        loop {
            let after = all.last().map_or(0, |last| last.lease);
            let page = self.call(Op::Lease(LeaseOp::List(after)), None).await;
            let page = page.map(results::leases)?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// Sets a key and attaches it to a lease, so that it is deleted when the lease ends. See also
    /// [`Lease::put`].
    ///
    /// # Errors
    /// See [`Client::call`]. `not_found` if the lease has ended, and `bad_request` if it is 0.
    pub async fn put_on(
        &self,
        lease: u64,
        key: impl Into<Bytes>,
        value: impl Into<Bytes>,
    ) -> Result<Written, Error> {
        let put = unset_arguments::put_on(lease, key.into(), value.into())?;
        self.call(put, None).await.map(results::written)
    }
}

/// The lease whose end deleted the event's key. `None` for a put or an explicit delete.
///
/// ```
/// # use quorate_client::{Event, expired};
/// fn report(event: &Event) {
///     if let Some(lease) = expired(event) {
///         println!("{:?} expired with lease {lease}", event.entry.key);
///     }
/// }
/// ```
#[must_use]
pub fn expired(event: &Event) -> Option<u64> {
    Some(event.entry.lease).filter(|lease| event.kind == EventKind::Delete && *lease != 0)
}

/// The number of keys that a revocation has deleted.
async fn revoked(request: crate::Pending) -> Result<u64, Error> {
    match request.await {
        Err(error) if is_gone(&error) => Ok(0),
        outcome => outcome.map(results::revoked),
    }
}

/// Whether the error means that the lease no longer exists.
pub(crate) fn is_gone(error: &Error) -> bool {
    matches!(error, Error::NotExecuted { code: ErrorCode::NotFound, .. })
}

/// How long a lease is certain to last after a renewal, even if this machine's clock is slow.
fn safe_ttl(ttl: Duration) -> Duration {
    ttl - ttl / 10
}

/// Grants a lease that has time enough left for its first renewal. Also returns when the request
/// was sent from which that time counts.
async fn grant(client: &Client, ttl: Duration) -> Result<(Renewer, Duration), Error> {
    let mut limit = None;
    loop {
        let sent = clock::now();
        let LeaseInfo { lease, ttl_ms, .. } = client.lease_grant(ttl).await?;
        let mut renewer = Renewer::new(client.clone(), lease, Duration::from_millis(ttl_ms));
        let limit = *limit.get_or_insert(clock::now() + client.deadline());
        // After an error the lease has no keys, so it is left to expire.
        match refresh(&mut renewer, sent, limit).await {
            Err(error) if is_gone(&error) => {}
            refreshed => return Ok((renewer, refreshed?)),
        }
    }
}

/// Renews a new lease until the next renewal, if it is as slow as the last request, arrives in time.
async fn refresh(
    renewer: &mut Renewer,
    mut sent: Duration,
    limit: Duration,
) -> Result<Duration, Error> {
    while clock::now() - sent > safe_ttl(renewer.ttl) / 2 {
        sent = renewer.renew(limit.checked_sub(clock::now()).ok_or_else(too_slow)?).await?;
    }
    Ok(sent)
}

/// The error for a lease that runs out before it can be used.
pub(crate) fn too_slow() -> Error {
    let text = "the cluster answers too slowly for this lease: choose a longer time to live";
    Error::refused(ErrorCode::Timeout, text)
}

/// Renews a lease, and warns when it is lost.
async fn keep_until_lost(renewer: Renewer, validity: LeaseDeadline, granted: Duration) {
    let number = renewer.number;
    tokio::select! {
        () = keep_alive(renewer, &validity, granted) => {}
        () = validity.clone().over() => {}
    }
    validity.warn_of_loss(number);
}

/// Renews a lease until it is lost.
async fn keep_alive(mut renewer: Renewer, validity: &LeaseDeadline, granted: Duration) {
    let ttl = renewer.ttl;
    let mut renewed = granted;
    loop {
        sleep_until(renewed + ttl / 3).await;
        let Some(left) = validity.until().checked_sub(clock::now()) else { return };
        match renewer.renew(left).await {
            Ok(sent) => {
                renewed = sent;
                validity.extend(sent + safe_ttl(ttl));
            }
            Err(error) if is_gone(&error) => return validity.end(),
            Err(error) => {
                log::info!("lease {} has not been renewed yet: {error}", renewer.number);
                sleep((ttl / 30).min(LONGEST_PAUSE)).await;
            }
        }
    }
}
