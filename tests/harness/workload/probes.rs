//! Sends each member every kind of request that it answers from its own state. These calls need no
//! leader, so they reach a member in the first moments after its restart.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::Client;
use quorate_etcd::messages::{
    ResponseHeader, StatusRequest, StatusResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Consistency, KeyRange, Op, Range};
use tokio::time::sleep;

use super::{Load, Round};
use crate::Cluster;
use crate::etcd::Member;
use crate::etcd::translate::revision;
use crate::grpc::WATCH;
use crate::recorder::Recorder;

/// The client number of all probes.
const PROBE: u64 = 300;

const PAUSE: Duration = Duration::from_millis(40);

/// How long a native probe waits for a member that is down.
const DEADLINE: Duration = Duration::from_millis(100);

/// A node on a wiped directory is in this term until the others refuse it. It is not the member that
/// answered before, and cannot know what that one did. A member that kept its disk has a later term.
const FIRST_TERM: u64 = 1;

pub(super) fn start(load: &mut Load, cluster: &Cluster) {
    for member in load.members(cluster) {
        let builder = Client::builder().endpoint(&cluster.addresses[&member.id]).pinned(true);
        let client = builder.deadline(DEADLINE).start().expect("there is an endpoint");
        load.repeat(Probe { member, client, recorder: Arc::clone(&load.recorder), rounds: 0 });
    }
}

struct Probe {
    member: Member,
    client: Client,
    recorder: Arc<Recorder>,
    rounds: u64,
}

impl Round for Probe {
    async fn round(&mut self) {
        sleep(PAUSE).await;
        self.rounds += 1;
        let invoked = self.recorder.now();
        let (call, revision) = match self.rounds % 5 {
            0 => ("serializable read", revision_of(&self.member.call(PROBE, &stale_read()).await)),
            1 => ("etcd's status", self.etcd_status().await),
            2 => (
                "stale read",
                revision_of(&self.recorder.call(PROBE, &self.client, stale_read()).await),
            ),
            3 => ("watch from now", self.watch_from_now().await),
            _ => ("status", self.status().await),
        };
        if let Some(revision) = revision {
            self.recorder.served(self.member.id, call, invoked, revision);
            self.recorder.cover(call);
        }
    }
}

impl Probe {
    async fn status(&self) -> Option<u64> {
        let status = self.client.status().await.ok()?;
        (status.term > FIRST_TERM).then_some(status.revision)
    }

    async fn etcd_status(&self) -> Option<u64> {
        let status = self.member.unary("/etcdserverpb.Maintenance/Status", &StatusRequest {}).await;
        status.ok().and_then(|status: StatusResponse| revision_in(status.header))
    }

    async fn watch_from_now(&self) -> Option<u64> {
        let create = WatchCreateRequest { key: "g0".into(), ..WatchCreateRequest::default() };
        let request = WatchRequest { create_request: Some(create), ..WatchRequest::default() };
        let response: WatchResponse = self.member.unary(WATCH, &request).await.ok()?;
        revision_in(response.header).filter(|_| !response.canceled)
    }
}

fn revision_in(header: Option<ResponseHeader>) -> Option<u64> {
    (header?.raft_term > FIRST_TERM).then(|| revision(header))
}

fn revision_of(outcome: &Outcome) -> Option<u64> {
    let Outcome::Done(success) = outcome else { return None };
    success.place().map(|(revision, _)| revision)
}

fn stale_read() -> Op {
    Op::Range(Range { consistency: Consistency::Stale, ..Range::of(KeyRange::prefix("g")) })
}
