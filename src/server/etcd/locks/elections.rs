//! Elections: locks whose holder publishes a value.

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use quorate_etcd::messages::{
    CampaignRequest, CampaignResponse, LeaderKey, LeaderRequest, LeaderResponse, ProclaimRequest,
    ProclaimResponse, ResignRequest, ResignResponse,
};
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::{EventKind, Watched};

use super::watch_keys::Changes;
use super::{queue, requests};
use crate::etcd::call::Call;
use crate::etcd::encoding::{Encoding, Messages};
use crate::etcd::outgoing::{self, Responses};
use crate::etcd::{kv, streams};

/// Waits to be elected. Dropping the future withdraws the candidate.
pub(in crate::etcd) async fn campaign(
    call: &Call,
    request: CampaignRequest,
) -> Result<CampaignResponse, Error> {
    queue::wait(call, request.name, request.lease, Some(request.value)).await
}

pub(in crate::etcd) async fn proclaim(
    call: &Call,
    request: ProclaimRequest,
) -> Result<ProclaimResponse, Error> {
    let contender = required(request.leader)?;
    // Without a revision the put could create a key. Without a lease it could detach the key from
    // its lease for ever.
    if contender.rev == 0 || contender.lease == 0 {
        return Err(Error::ELECTION_NOT_LEADER);
    }
    let put = requests::if_created(&contender, requests::put(&contender, request.value));
    let response = kv::txn(call, put).await?;
    let proclaimed = ProclaimResponse { header: response.header };
    response.succeeded.then_some(proclaimed).ok_or(Error::ELECTION_NOT_LEADER)
}

pub(in crate::etcd) async fn resign(
    call: &Call,
    request: ResignRequest,
) -> Result<ResignResponse, Error> {
    let contender = required(request.leader)?;
    let delete = requests::if_created(&contender, requests::delete(&contender));
    Ok(ResignResponse { header: kv::txn(call, delete).await?.header })
}

fn required(leader: Option<LeaderKey>) -> Result<LeaderKey, Error> {
    leader.ok_or_else(|| Error::new(Code::Unknown, "\"leader\" field must be provided"))
}

pub(in crate::etcd) async fn leader(
    call: &Call,
    request: LeaderRequest,
) -> Result<LeaderResponse, Error> {
    let mut response = kv::range(call, requests::oldest(&request.name)).await?;
    let leader = response.kvs.pop().ok_or(Error::ELECTION_NO_LEADER)?;
    Ok(LeaderResponse { header: response.header, kv: Some(leader) })
}

/// Streams the leaders of an election and the values that they proclaim.
pub(in crate::etcd) fn observe(
    call: Call,
    encoding: Encoding,
    mut requests: Messages,
) -> Responses {
    let observing = call.clone();
    let responses = stream::once(async move {
        let request = requests.try_next().await?.unwrap_or_default();
        let LeaderRequest { name } = observing.decode(encoding, request).await?;
        let observer = Observer { call: observing, name, leader: None };
        Ok::<_, Error>(stream::try_unfold(observer, move |mut observer| async move {
            let leader = observer.next().await?;
            Ok(Some((outgoing::in_pieces(&observer.call, encoding, leader).await?, observer)))
        }))
    });
    streams::supervised(call, streams::Source::State, responses.try_flatten().boxed_local())
}

struct Observer {
    call: Call,
    name: Bytes,
    /// The changes of the last reported leader's key.
    leader: Option<Changes>,
}

impl Observer {
    async fn next(&mut self) -> Result<LeaderResponse, Error> {
        if let Some(mut changes) = self.leader.take()
            && let Some(proclaimed) = self.next_put(&mut changes).await?
        {
            self.leader = Some(changes);
            return Ok(proclaimed);
        }
        let elected = self.next_leader().await?;
        let revision = requests::revision(elected.header);
        let key = elected.kv.as_ref().map(|entry| Watched::Key(entry.key.clone()));
        self.leader = key.map(|key| Changes::after(&self.call, key, revision));
        Ok(elected)
    }

    async fn next_leader(&self) -> Result<LeaderResponse, Error> {
        loop {
            let mut now = kv::range(&self.call, requests::oldest(&self.name)).await?;
            if let Some(leader) = now.kvs.pop() {
                return Ok(LeaderResponse { header: now.header, kv: Some(leader) });
            }
            let all = Watched::Prefix(requests::prefix(&self.name));
            let mut changes = Changes::after(&self.call, all, requests::revision(now.header));
            if let Some(first) = self.next_put(&mut changes).await? {
                return Ok(first);
            }
        }
    }

    /// Waits for the next change, and returns it if it is a put.
    async fn next_put(&self, changes: &mut Changes) -> Result<Option<LeaderResponse>, Error> {
        let put = changes.next().await?.filter(|event| event.kind == EventKind::Put);
        Ok(put.map(|put| LeaderResponse {
            header: Some(self.call.header(put.entry.mod_revision)),
            kv: Some(put.entry.into()),
        }))
    }
}
