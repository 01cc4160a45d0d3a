//! Watches all keys during a torture run. Each write raises a key's version by one, so the versions
//! alone reveal a missing, duplicated or reordered event.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use quorate_client::{Client, Error, EventKind, Watch, Watched};
use quorate_core::wire::client::Events;
use tokio::task::JoinHandle;

use crate::wait::wait_for;

/// How often an idle watch reports the newest revision.
const PROGRESS_MS: u64 = 500;

/// A watch on all keys that records errors in its event stream.
pub struct Observer {
    shared: Arc<Shared>,
    running: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    /// All events up to this revision have arrived.
    received: AtomicU64,
    events: AtomicU64,
    /// How often the watch had to restart because its next revision was compacted.
    restarts: AtomicU64,
    failures: Mutex<Vec<String>>,
}

/// Counts of what the watch received.
#[derive(Clone, Copy, Debug)]
pub struct Received {
    /// Changes of single keys.
    pub events: u64,
    /// How often the watch had to restart because its next revision was compacted.
    pub restarts: u64,
}

impl Observer {
    /// Starts watching at these nodes only. Pass the nodes' own addresses: the proxies drop single
    /// frames from a connection, which TCP never does and a watch cannot tolerate.
    #[must_use]
    pub fn start(endpoints: &[String], seed: u64) -> Self {
        let shared = Arc::new(Shared::default());
        let builder = Client::builder().endpoints(endpoints.to_vec()).pinned(true).seed(seed);
        let running = tokio::spawn(observe(builder, Arc::clone(&shared)));
        Self { shared, running }
    }

    /// Waits for all events up to `revision`, then stops. Returns the counts and any errors.
    pub async fn finish(self, revision: u64) -> (Received, Vec<String>) {
        let received = || async {
            let failed = !self.shared.failures().is_empty();
            let received = self.shared.received.load(Ordering::SeqCst);
            (failed || received >= revision).then_some(())
        };
        wait_for("end of what there is to watch", Duration::from_secs(60), received).await;
        self.running.abort();
        let events = &self.shared.events;
        let restarts = &self.shared.restarts;
        let events = events.load(Ordering::SeqCst);
        let restarts = restarts.load(Ordering::SeqCst);
        (Received { events, restarts }, self.shared.failures().clone())
    }
}

impl Shared {
    fn failures(&self) -> std::sync::MutexGuard<'_, Vec<String>> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

async fn observe(builder: quorate_client::Builder, shared: Arc<Shared>) {
    let client = builder.connect().await.expect("a client");
    let mut from_revision = 0;
    loop {
        let watch = Watch {
            from_revision,
            progress_ms: PROGRESS_MS,
            ..Watch::of(Watched::Prefix(Bytes::new()))
        };
        // After a gap, the known versions are out of date.
        let mut versions = BTreeMap::new();
        let ended = match client.watch(watch).await {
            Ok(mut watching) => loop {
                match watching.next().await {
                    Ok(events) => shared.take(&events, &mut versions),
                    Err(error) => break error,
                }
            },
            Err(error) => error,
        };
        match ended {
            Error::Compacted { revision, .. } => {
                from_revision = revision;
                shared.restarts.fetch_add(1, Ordering::SeqCst);
            }
            // No node was reachable within the call's deadline.
            Error::Unreachable { .. } => {}
            other => {
                return shared.failures().push(format!("the watch of all keys ended: {other}"));
            }
        }
    }
}

impl Shared {
    fn take(&self, received: &Events, versions: &mut BTreeMap<Bytes, u64>) {
        let before = self.received.swap(received.revision, Ordering::SeqCst);
        if received.revision < before
            || (received.revision == before && !received.events.is_empty())
        {
            let text = format!("the watch received revision {} after {before}", received.revision);
            self.failures().push(text);
        }
        for event in &received.events {
            self.events.fetch_add(1, Ordering::SeqCst);
            let key = event.entry.key.clone();
            let version = event.entry.version;
            let is_gone = event.kind == EventKind::Delete;
            let known = versions.insert(key, if is_gone { 0 } else { version });
            let follows = match known {
                None => true,
                Some(known) if is_gone => known > 0,
                Some(known) => version == known + 1,
            };
            if !follows {
                self.failures().push(format!(
                    "the watch received, at revision {}, {:?} with version {version} after {known:?}",
                    received.revision, event.entry.key
                ));
            }
        }
    }
}
