//! Waiting in the queue of a lock or an election.

use bytes::Bytes;
use quorate_core::wire::client::Watched;
use quorate_etcd::messages::{
    CampaignResponse, LeaderKey, LeaseGrantRequest, LeaseRevokeRequest, ResponseHeader,
};
use quorate_etcd::{Code, Error};
use tokio::sync::oneshot;

use super::changes::Changes;
use super::requests;
use crate::etcd::call::Call;
use crate::etcd::streams::OpenStream;
use crate::etcd::{kv, leases};
use crate::shared::tasks;

/// The lifetime of the lease that a request without one gets, as in etcd.
const LEASE_SECONDS: i64 = 60;

type Reply = oneshot::Sender<Result<CampaignResponse, Error>>;

/// Joins the queue, and waits to be its first. A candidate has a `value`.
pub(super) async fn wait(
    call: &Call,
    name: Bytes,
    lease: i64,
    value: Option<Bytes>,
) -> Result<CampaignResponse, Error> {
    let open = OpenStream::new(call.clone())?;
    let place = LeaderKey { name, lease, ..LeaderKey::default() };
    let waiter = Waiter { call: call.clone(), place, owns_lease: false, written: None };
    let (reply, answer) = oneshot::channel();
    // The task outlives a caller that goes away, in order to remove its key.
    tasks::spawn(waiter.run(open, value, reply));
    answer.await.unwrap_or(Err(Error::STOPPED))
}

struct Waiter {
    call: Call,
    place: LeaderKey,
    owns_lease: bool,
    /// The revision at which this call wrote the key, if it must remove the key when it gives up.
    written: Option<i64>,
}

impl Waiter {
    async fn run(mut self, mut open: OpenStream, value: Option<Bytes>, mut reply: Reply) {
        let result = match self.join(value).await {
            Ok(()) => tokio::select! {
                result = open.run(self.wait_for_turn()) => result,
                () = reply.closed() => return self.leave().await,
            },
            Err(error) => Err(error),
        };
        if result.is_err() {
            // Leave first, so that an immediate retry does not find the key.
            self.leave().await;
        }
        if let Err(Ok(_)) = reply.send(result) {
            self.leave().await;
        }
    }

    async fn join(&mut self, value: Option<Bytes>) -> Result<(), Error> {
        if self.place.lease == 0 {
            let grant = LeaseGrantRequest { ttl: LEASE_SECONDS, id: 0 };
            self.place.lease = leases::grant(&self.call, grant).await?.id;
            self.owns_lease = true;
        }
        self.place.key = requests::key(&self.place.name, self.place.lease);
        let put = requests::put(&self.place, value.clone().unwrap_or_default());
        let mut create = requests::if_created(&self.place, put);
        create.failure.push(requests::get(&self.place));
        let mut response = kv::txn(&self.call, create).await?;
        let existing = response.responses.pop().and_then(|part| part.response_range?.kvs.pop());
        let Some(existing) = existing else {
            self.place.rev = requests::revision(response.header);
            return self.note_write(self.place.rev).await;
        };
        self.place.rev = existing.create_revision;
        let value = value.unwrap_or_else(|| existing.value.clone());
        // As in etcd, a holder that asks again makes no revision.
        if value == existing.value && self.was_first_at(existing.mod_revision).await {
            return Ok(());
        }
        self.take_over(value).await
    }

    /// Whether the key is known to have been first at this revision, so its writer did not wait.
    async fn was_first_at(&self, revision: i64) -> bool {
        let mut then = requests::with_predecessor(&self.place);
        then.revision = revision;
        kv::range(&self.call, then).await.is_ok_and(|response| response.kvs.len() == 1)
    }

    /// Continues with the key of an earlier call. It is written again even if it is first, so that
    /// the earlier call does not remove it when its node notices that the client has left.
    async fn take_over(&mut self, value: Bytes) -> Result<(), Error> {
        let put = requests::if_created(&self.place, requests::put(&self.place, value));
        let response = kv::txn(&self.call, put).await?;
        self.note_write(requests::revision(response.header)).await
    }

    /// Only a key that still waited after it was written may be removed when this call gives up. A
    /// retry on another node uses any other key as it is, and may hold the lock with it by then.
    async fn note_write(&mut self, revision: i64) -> Result<(), Error> {
        let (_, predecessor) = self.predecessor().await?;
        self.written = predecessor.map(|_| revision);
        Ok(())
    }

    /// Reads the key before this one. Fails if this one is gone, as when its lease has ended.
    async fn predecessor(&self) -> Result<(Option<ResponseHeader>, Option<Bytes>), Error> {
        let response = kv::range(&self.call, requests::with_predecessor(&self.place)).await?;
        let mut keys = response.kvs.into_iter().map(|entry| entry.key);
        if keys.next().as_ref() != Some(&self.place.key) {
            return Err(Error::new(Code::Unknown, "mutex: session is expired"));
        }
        Ok((response.header, keys.next()))
    }

    /// Watches only the predecessor and the own key, so a release wakes one waiter.
    async fn wait_for_turn(&self) -> Result<CampaignResponse, Error> {
        loop {
            let (header, predecessor) = self.predecessor().await?;
            let Some(predecessor) = predecessor else {
                return Ok(CampaignResponse { header, leader: Some(self.place.clone()) });
            };
            let watch =
                |key| Changes::after(&self.call, Watched::Key(key), requests::revision(header));
            let mut before = watch(predecessor);
            let mut own = watch(self.place.key.clone());
            tokio::select! {
                change = before.next() => change?,
                change = own.next() => change?,
            };
        }
    }

    async fn leave(&self) {
        let left = if self.owns_lease {
            leases::revoke(&self.call, LeaseRevokeRequest { id: self.place.lease }).await.map(drop)
        } else if let Some(written) = self.written {
            let delete = requests::if_written(&self.place, written, requests::delete(&self.place));
            kv::txn(&self.call, delete).await.map(drop)
        } else {
            Ok(())
        };
        if let Err(error) = left {
            log::debug!("etcd: a waiter's key stays until its lease ends: {}", error.message);
        }
    }
}
