//! Watches all keys of etcd, and returns whole revisions without a gap or a repeat.

use std::time::{Duration, Instant};

use quorate_etcd::file::version_of;
use quorate_etcd::messages::{WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_state::kv::copy::Version;
use tokio::time::timeout;

use super::Halt;
use super::source::EtcdSource;
use crate::grpc::{Refused, Responses};

/// The command gives up after this many attempts in a row in which etcd has not created the watch.
const REFUSALS: u32 = 20;
/// A watch that is behind etcd's revision is opened again if it is silent for this long.
const SILENCE: Duration = Duration::from_secs(15);

pub(super) struct SourceWatch<'a> {
    source: &'a EtcdSource,
    /// All changes up to this revision were returned.
    pub(super) revision: u64,
    responses: Option<Responses>,
    /// The changes received so far of a revision that may be incomplete.
    partial: Vec<Version>,
    refusals: u32,
    /// When the watch last answered, or was known to be up to date.
    heard: Instant,
}

impl<'a> SourceWatch<'a> {
    pub(super) fn after(source: &'a EtcdSource, revision: u64) -> Self {
        Self {
            source,
            revision,
            responses: None,
            partial: Vec::new(),
            refusals: 0,
            heard: Instant::now(),
        }
    }

    /// The next revisions; none if they take longer than `wait`. The caller must call
    /// [`Self::newest`] now and then, because only that call detects a member or a watch that
    /// hangs.
    pub(super) async fn next(&mut self, wait: Duration) -> Result<Vec<Version>, Halt> {
        let received = match &mut self.responses {
            None => self.open().await?,
            Some(responses) => match timeout(wait, responses.next()).await {
                Ok(received) => received,
                Err(_) => return Ok(Vec::new()),
            },
        };
        let refused = match received {
            Ok(Some(WatchResponse { compact_revision: 1.., .. })) => return Err(Halt::Compacted),
            Ok(Some(response)) if !response.canceled => return self.take(response),
            Ok(Some(response)) => Refused::broken(response.cancel_reason),
            Ok(None) => Refused::broken("it has closed the watch"),
            Err(refused) => refused,
        };
        self.close();
        self.source.client.leave();
        self.refusals += 1;
        if self.refusals < REFUSALS {
            Ok(Vec::new())
        } else {
            Err(self.source.failed(&refused).into())
        }
    }

    /// The source's revision.
    pub(super) async fn newest(&mut self) -> Result<u64, Halt> {
        let newest = self.source.revision().await?;
        if newest <= self.revision {
            self.heard = Instant::now();
        } else if self.heard.elapsed() > SILENCE {
            self.close();
        }
        Ok(newest)
    }

    fn close(&mut self) {
        self.responses = None;
        self.partial.clear();
        self.heard = Instant::now();
    }

    /// Opens the watch. Returns an empty response once the request is sent.
    async fn open(&mut self) -> Result<Result<Option<WatchResponse>, Refused>, Halt> {
        // etcd lets a watch start at the compacted revision, but older versions have dropped that
        // revision's removals. This read also waits for a member with a leader, and renews the
        // login.
        if self.source.has_compacted(self.revision).await? {
            return Err(Halt::Compacted);
        }
        let create = WatchCreateRequest {
            key: "\0".into(),
            range_end: "\0".into(),
            start_revision: (self.revision + 1).cast_signed(),
            // Otherwise one response may hold a thousand revisions of any size.
            fragment: true,
            ..Default::default()
        };
        let request = WatchRequest { create_request: Some(create), ..Default::default() };
        let opened = self.source.client.open("/etcdserverpb.Watch/Watch", &request, false).await;
        Ok(opened.map(|responses| {
            self.responses = Some(responses);
            Some(WatchResponse::default())
        }))
    }

    fn take(&mut self, response: WatchResponse) -> Result<Vec<Version>, Halt> {
        if response.header.is_none() {
            return Ok(Vec::new());
        }
        self.source.check(response.header)?;
        self.refusals = 0;
        self.heard = Instant::now();
        let changes = response.events.into_iter().filter_map(|event| event.kv).map(version_of);
        self.partial.extend(changes.filter(|change| change.mod_revision > self.revision));
        // A fragment may end within a revision.
        let last = self.partial.last().map_or(0, |last| last.mod_revision);
        let is_whole = |change: &Version| !response.fragment || change.mod_revision < last;
        let whole: Vec<_> = self.partial.drain(..self.partial.partition_point(is_whole)).collect();
        for change in &whole {
            // Every revision changes a key, so a missing revision means that it was compacted.
            if change.mod_revision > self.revision + 1 {
                return Err(Halt::Compacted);
            }
            self.revision = change.mod_revision;
        }
        Ok(whole)
    }
}
