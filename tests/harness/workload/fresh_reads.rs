//! Reads at each member as soon as a write at the leader is answered. A follower has rarely applied
//! the write by then, so these reads show whether it waits.

use std::sync::Arc;
use std::time::Duration;

use quorate_client::Client;
use quorate_protocol::client::Outcome;
use quorate_sim::plan::Workload;
use tokio::time::sleep;

use super::{Load, Round};
use crate::Cluster;
use crate::etcd::Member;
use crate::ops::{get, put};
use crate::recorder::Recorder;

/// The client that reads at each member has this number plus the member's id.
const CLIENTS: u64 = 400;

const PAUSE: Duration = Duration::from_millis(60);

/// How long a native read waits for a member that is down or cut off.
const DEADLINE: Duration = Duration::from_millis(300);

pub(super) fn start(load: &mut Load, cluster: &Cluster, workload: &Workload) {
    for member in load.members(cluster) {
        let writer = load.builder(workload, CLIENTS + member.id).endpoints(cluster.endpoints());
        let reader = Client::builder().endpoint(&cluster.addresses[&member.id]).pinned(true);
        load.repeat(FreshReader {
            member,
            writer: writer.start().expect("there are endpoints"),
            reader: reader.deadline(DEADLINE).start().expect("there is an endpoint"),
            recorder: Arc::clone(&load.recorder),
            rounds: 0,
        });
    }
}

struct FreshReader {
    member: Member,
    writer: Client,
    reader: Client,
    recorder: Arc<Recorder>,
    rounds: u64,
}

impl Round for FreshReader {
    async fn round(&mut self) {
        sleep(PAUSE).await;
        self.rounds += 1;
        let number = CLIENTS + self.member.id;
        let key = format!("fresh{}", self.member.id);
        let write = put(&key, &self.rounds.to_string());
        if !matches!(self.recorder.call(number, &self.writer, write).await, Outcome::Done(_)) {
            return;
        }
        let (call, outcome) = if self.rounds.is_multiple_of(2) {
            ("native read after a write", self.recorder.call(number, &self.reader, get(key)).await)
        } else {
            ("etcd's read after a write", self.member.call(number, &get(key)).await)
        };
        if matches!(outcome, Outcome::Done(_)) {
            self.recorder.cover(call);
        }
    }
}
