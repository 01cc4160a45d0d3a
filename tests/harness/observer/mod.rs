//! Watches all keys during a torture run.
//!
//! A native watch records the changes, and the judge explains each of them by a call. Each member
//! also has a watch of etcd's API, which must deliver the same changes: all, once and in order.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::{Client, Error, Watch, Watched};
use quorate_protocol::wire::client::Events;
use tokio::task::JoinHandle;

use crate::Cluster;
use crate::etcd::Member;
use crate::recorder::Recorder;
use crate::wait::wait_for;
use stream::Stream;

mod stream;

/// How often an idle watch reports the newest revision.
const PROGRESS_MS: u64 = 500;

/// The revision of an empty store, which has no events.
const EMPTY: u64 = 1;

/// Watches of all keys, from the first revision on.
pub struct Observer {
    recorder: Arc<Recorder>,
    streams: Vec<Arc<Stream>>,
    tasks: Vec<JoinHandle<()>>,
}

impl Observer {
    /// Starts the watches. They use the nodes' own addresses: the proxies drop single frames from a
    /// connection, which TCP never does and a watch cannot tolerate.
    #[must_use]
    pub fn start(cluster: &Cluster, seed: u64, recorder: &Arc<Recorder>) -> Self {
        let builder = Client::builder().endpoints(cluster.addresses.values()).pinned(true);
        let client = builder.seed(seed).start().expect("there are endpoints");
        let mut tasks = vec![tokio::spawn(observe(client, Arc::clone(recorder)))];
        let mut streams = Vec::new();
        for (id, address) in &cluster.addresses {
            let stream = Arc::new(Stream::new(Member::new(*id, address, recorder)));
            tasks.push(tokio::spawn(Arc::clone(&stream).run()));
            streams.push(stream);
        }
        Self { recorder: Arc::clone(recorder), streams, tasks }
    }

    /// Waits until every watch has reached `revision`, stops them, and records their differences.
    pub async fn finish(self, revision: u64) {
        let received = async || {
            let is_there = newest(&self.recorder) >= revision
                && self.streams.iter().all(|stream| stream.reached() >= revision);
            (is_there || self.tasks.iter().any(JoinHandle::is_finished)).then_some(())
        };
        wait_for("end of what there is to watch", Duration::from_secs(60), received).await;
        self.tasks.iter().for_each(JoinHandle::abort);
        let changes = self.recorder.record().changes.clone();
        for stream in &self.streams {
            let difference = stream.difference(&changes, revision);
            self.recorder.record().failures.extend(difference);
        }
    }
}

fn newest(recorder: &Recorder) -> u64 {
    recorder.record().changes.last().map_or(EMPTY, |change| change.revision)
}

async fn observe(client: Client, recorder: Arc<Recorder>) {
    let mut reached = EMPTY;
    let failure = loop {
        let watch = Watch {
            from_revision: reached + 1,
            progress_ms: PROGRESS_MS,
            return_previous: true,
            ..Watch::of(Watched::Prefix(Bytes::new()))
        };
        let ended = match client.watch(watch).await {
            Ok(mut watching) => loop {
                match watching.next().await {
                    Ok(events) => take(&recorder, events, &mut reached),
                    Err(error) => break error,
                }
            },
            Err(error) => error,
        };
        // Otherwise no node was reachable within the call's deadline.
        if !matches!(ended, Error::Unreachable { .. }) {
            break format!("the watch of all keys ended: {ended}");
        }
    };
    recorder.record().failures.push(failure);
}

fn take(recorder: &Recorder, received: Events, reached: &mut u64) {
    let now = recorder.now();
    let mut record = recorder.record();
    let revision = received.revision;
    let before = std::mem::replace(reached, revision);
    if revision < before || (revision == before && !received.events.is_empty()) {
        record.failures.push(format!("the watch received revision {revision} after {before}"));
    }
    if !received.events.is_empty() {
        record.sightings.push((revision, now));
        record.changes.push(received);
    }
}
