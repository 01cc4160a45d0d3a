//! Waiting in the queue of a lock or an election.
//!
//! A call and its retries use one key, and no node can tell which of them the client still waits
//! for: a call that was given up may arrive last. So the key [counts its calls](super::waiter_counts).
//! A call that gives up takes back only its own share, and the last one removes the key.
//! Of the attempts under one `Idempotency-Key`, [only one may create the key](super::idempotency).

use bytes::Bytes;
use quorate_actors::budget::Turn;
use quorate_actors::runtime::tasks;
use quorate_etcd::messages::{
    CampaignResponse, KeyValue, LeaderKey, LeaseGrantRequest, LeaseRevokeRequest, RangeRequest,
    ResponseHeader,
};
use quorate_etcd::{Code, Error, Store};
use quorate_protocol::wire::client::{Success, Watched};
use quorate_state::kv::WriteOp;
use tokio::sync::oneshot;

use super::watch_keys::Changes;
use super::{idempotency, requests, waiter_counts};
use crate::etcd::call::Call;
use crate::etcd::streams::OpenStream;
use crate::etcd::{kv, leases};

/// The lifetime of the lease that is granted if the request names none, as in etcd.
const LEASE_SECONDS: i64 = 60;
/// A waiter whose writes are no longer than this needs no turn for them.
const SHORT_WRITE_BYTES: usize = 4 << 10;

type Reply = oneshot::Sender<Result<CampaignResponse, Error>>;

/// Joins the queue, and waits to be first in it. Only an election's candidate has a `value`.
pub(super) async fn wait(
    call: &Call,
    name: Bytes,
    lease: i64,
    value: Option<Bytes>,
) -> Result<CampaignResponse, Error> {
    let open = OpenStream::new(call.clone())?;
    let contender = LeaderKey { name, lease, ..LeaderKey::default() };
    let (reply, answer) = oneshot::channel();
    let waiter = Waiter {
        call: call.without_key(),
        keyed: call.idempotency.map(|_| call.clone()),
        contender,
        reply: Some(reply),
        share: Share::None,
        waited_at: 0,
    };
    // The task outlives a caller that goes away, in order to remove its key.
    tasks::spawn(waiter.run(open, value));
    answer.await.unwrap_or(Err(Error::STOPPED))
}

struct Waiter {
    call: Call,
    /// The call with its `Idempotency-Key`, if it has one.
    keyed: Option<Call>,
    contender: LeaderKey,
    reply: Option<Reply>,
    share: Share,
    /// The newest revision at which the key is known not to have been first.
    waited_at: i64,
}

/// What a call must take back if it gives up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Share {
    None,
    /// Its count in the key.
    Counted,
    /// The lease that was granted for it alone.
    Lease,
}

impl Waiter {
    async fn run(mut self, mut open: OpenStream, value: Option<Bytes>) {
        let result = self.acquire(&mut open, value.as_ref()).await;
        if result.is_err() {
            // Leave first, so that an immediate retry does not find the key.
            self.leave().await;
        }
        if let Some(Err(Ok(_))) = self.reply.take().map(|reply| reply.send(result)) {
            self.leave().await;
        }
    }

    async fn acquire(
        &mut self,
        open: &mut OpenStream,
        value: Option<&Bytes>,
    ) -> Result<CampaignResponse, Error> {
        let writing = self.turn_to_write(value).await?;
        if let (0, Some(key)) =
            (self.contender.lease, self.keyed.as_ref().and_then(|it| it.idempotency))
        {
            // Other attempts may hold the lock with this lease, so it is never revoked.
            self.contender.lease = idempotency::lease(&self.call, key, LEASE_SECONDS).await?;
        } else if self.contender.lease == 0 {
            let grant = LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
            self.contender.lease = leases::grant(&self.call, grant).await?.id;
            self.share = Share::Lease;
        }
        self.contender.key = requests::key(&self.contender.name, self.contender.lease);
        requests::permit_write(&self.call, &self.contender.key).await?;
        let is_shared = self.join(value).await?;
        if is_shared {
            self.publish(value).await?;
        }
        drop(writing);
        let mut reply = self.reply.take().ok_or(Error::STOPPED)?;
        let turn = tokio::select! {
            turn = open.run(self.wait_for_turn()) => turn,
            () = reply.closed() => Err(Error::STOPPED),
        };
        self.reply = Some(reply);
        let (mut header, own) = turn?;
        // Another call may have set its value meanwhile.
        if value.is_some() && own.mod_revision != own.create_revision {
            header = self.publish(value).await?;
        }
        Ok(CampaignResponse { header, leader: Some(self.contender.clone()) })
    }

    /// A waiter has no slot, so thousands could write at once, ahead of all other clients. Long
    /// writes therefore count as large requests. Each has the key twice: in a condition and in a step.
    async fn turn_to_write(&self, value: Option<&Bytes>) -> Result<Option<Turn>, Error> {
        let bytes = 2 * self.contender.name.len() + value.map_or(0, Bytes::len);
        if bytes <= SHORT_WRITE_BYTES {
            return Ok(None);
        }
        Ok(Some(self.call.client.take(&self.call.gateway().budgets.requests, bytes).await?))
    }

    /// Creates the key, or adds this call to its count. Returns whether the key existed.
    async fn join(&mut self, value: Option<&Bytes>) -> Result<bool, Error> {
        if let Some(keyed) = &self.keyed {
            self.read_for_write().await?;
            if let Some(revision) = idempotency::join_queue(keyed, &self.contender, value).await? {
                self.joined(revision);
                return Ok(false);
            }
        }
        loop {
            let (_, found) = self.read_for_write().await?;
            let Some(existing) = found else {
                if self.keyed.is_some() {
                    return Err(idempotency::place_is_gone(&self.call, self.contender.lease).await);
                }
                let put = requests::put(&self.contender, value.cloned().unwrap_or_default());
                let create = requests::if_created(&self.contender, put);
                let response = kv::txn(&self.call, create).await?;
                if response.succeeded {
                    self.joined(requests::revision(response.header));
                    return Ok(false);
                }
                continue;
            };
            // As in etcd, a holder that asks again makes no revision.
            if self.is_kept(&existing).await || waiter_counts::is_full(&existing) {
                self.contender.rev = existing.create_revision;
                return Ok(true);
            }
            if self.execute(waiter_counts::join(&existing)).await? {
                self.joined(existing.create_revision);
                return Ok(true);
            }
        }
    }

    fn joined(&mut self, create_revision: i64) {
        self.contender.rev = create_revision;
        if self.share == Share::None {
            self.share = Share::Counted;
        }
    }

    /// Writes a candidate's value to the key, unless the key already has that value. Returns the
    /// header of a read that has seen the value.
    async fn publish(&self, value: Option<&Bytes>) -> Result<Option<ResponseHeader>, Error> {
        let Some(value) = value else { return Ok(None) };
        loop {
            let (header, found) = self.read_for_write().await?;
            let own = found.filter(|own| own.create_revision == self.contender.rev);
            let own = own.ok_or_else(expired)?;
            if own.value == value {
                return Ok(header);
            }
            let counts = !self.is_kept(&own).await;
            self.execute(waiter_counts::set_value(&own, value.clone(), counts)).await?;
        }
    }

    /// Reads the key, and fails if the caller has left. So a delayed call notices here that its
    /// client has given up. If the call is delayed after this read, its write succeeds only if the
    /// key is unchanged.
    async fn read_for_write(&self) -> Result<(Option<ResponseHeader>, Option<KeyValue>), Error> {
        let mut response = kv::range(&self.call, requests::get(&self.contender.key)).await?;
        if self.reply.as_ref().is_none_or(Reply::is_closed) {
            return Err(Error::STOPPED);
        }
        Ok((response.header, response.kvs.pop()))
    }

    /// Whether the key is known to have been first when it was last written. No call removes such
    /// a key, because a retry may hold the lock with it without having written anything.
    async fn is_kept(&self, own: &KeyValue) -> bool {
        self.was_first(own).await == Some(true)
    }

    /// Whether the key was first when it was last written; `None` if that cannot be read any more.
    async fn was_first(&self, own: &KeyValue) -> Option<bool> {
        if own.mod_revision <= self.waited_at {
            return Some(false);
        }
        let contender = LeaderKey { rev: own.create_revision, ..self.contender.clone() };
        let now = requests::with_predecessor(&contender);
        let then = RangeRequest { revision: own.mod_revision, ..now.clone() };
        match kv::range(&self.call, then).await {
            Ok(then) => Some(then.kvs.len() == 1),
            // A key that is first stays first.
            Err(_) => (kv::range(&self.call, now).await.ok()?.kvs.len() > 1).then_some(false),
        }
    }

    /// Returns whether the write's condition held.
    async fn execute(&self, op: WriteOp) -> Result<bool, Error> {
        let result = Store::write(&self.call, op).await??;
        Ok(matches!(result, Success::Transaction { succeeded: true, .. }))
    }

    /// Waits until the key is first, and returns it without its value. It watches only its
    /// predecessor and itself, so a release wakes one waiter.
    async fn wait_for_turn(&mut self) -> Result<(Option<ResponseHeader>, KeyValue), Error> {
        loop {
            let response =
                kv::range(&self.call, requests::with_predecessor(&self.contender)).await?;
            let mut keys = response.kvs.into_iter();
            let own =
                keys.next().filter(|own| own.key == self.contender.key).ok_or_else(expired)?;
            let Some(predecessor) = keys.next() else { return Ok((response.header, own)) };
            self.waited_at = requests::revision(response.header);
            let watch = |key| Changes::after(&self.call, Watched::Key(key), self.waited_at);
            let mut before = watch(predecessor.key);
            let mut own = watch(own.key);
            tokio::select! {
                change = before.next() => change?,
                change = own.next() => change?,
            };
        }
    }

    async fn leave(&self) {
        let left = match self.share {
            Share::None => Ok(()),
            Share::Counted => {
                // The key must go even if the turn is refused.
                let _writing = self.turn_to_write(None).await;
                self.take_back_count().await
            }
            Share::Lease => {
                let revoke = LeaseRevokeRequest { id: self.contender.lease };
                leases::revoke(&self.call, revoke).await.map(drop)
            }
        };
        if let Err(error) = left {
            log::debug!("etcd: a waiter's key stays until its lease ends: {}", error.message);
        }
    }

    async fn take_back_count(&self) -> Result<(), Error> {
        loop {
            let found = kv::range(&self.call, requests::get(&self.contender.key)).await?.kvs.pop();
            let Some(own) = found.filter(|own| own.create_revision == self.contender.rev) else {
                return Ok(());
            };
            if waiter_counts::is_full(&own)
                || self.was_first(&own).await != Some(false)
                || self.execute(waiter_counts::leave(&own)).await?
            {
                return Ok(());
            }
        }
    }
}

/// The error for a waiter whose key is gone, as when its lease has ended.
fn expired() -> Error {
    Error::new(Code::Unknown, "mutex: session is expired")
}
