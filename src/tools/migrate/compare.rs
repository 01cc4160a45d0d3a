//! Compares the copy with etcd. Reading both takes long, so that is done at the revision of a snapshot,
//! while etcd may still be written. Later revisions are compared by the hash of all keys.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_backup::etcd_snapshot::Snapshot;
use quorate_etcd::file::version_of;
use quorate_etcd::messages::{RangeRequest, RangeResponse};
use quorate_state::kv::copy::Version;

use super::batches::size_of;
use super::source::RANGE;
use super::watch_source::SourceWatch;
use super::{Halt, Migration, unreadable};
use crate::grpc::Fault;
use crate::text::escape;
use crate::{Cause, Error};

const PAGE_BYTES: u64 = 1 << 20;

impl Migration<'_> {
    /// Checks that the copy had exactly the snapshot's keys at its revision.
    pub(super) async fn compare_keys(&self, snapshot: &Snapshot) -> Result<(), Error> {
        let bar = self.frontend.step("comparing", snapshot.file.size());
        let mut keys = snapshot.file.keys(&snapshot.scan);
        let mut next = keys.next().transpose().map_err(unreadable)?;
        let mut start = Bytes::from("\0");
        loop {
            let mut page = Vec::new();
            let mut bytes = 0;
            while let Some(key) = next.take_if(|_| bytes < PAGE_BYTES) {
                bytes += size_of(&key);
                page.push(key);
                next = keys.next().transpose().map_err(unreadable)?;
            }
            let end = next.as_ref().map_or_else(|| "\0".into(), |next| next.key.clone());
            self.compare_page(start, end.clone(), snapshot.scan.revision, &page).await?;
            if next.is_none() {
                return Ok(());
            }
            bar.add(bytes);
            start = end;
        }
    }

    async fn compare_page(
        &self,
        key: Bytes,
        range_end: Bytes,
        revision: u64,
        wanted: &[Version],
    ) -> Result<(), Error> {
        let limit = (wanted.len() as u64 + 1).cast_signed();
        let request = RangeRequest {
            key,
            range_end,
            limit,
            revision: revision.cast_signed(),
            ..Default::default()
        };
        let found: RangeResponse =
            self.target.client.call(RANGE, &request).await.map_err(|refused| {
                let mut failed = self.target.failed(&refused);
                if refused.fault() == Some(Fault::Compacted) {
                    failed.message += ". Raise storage.history_bytes, or stop etcd's writers first";
                }
                failed
            })?;
        let found: Vec<Version> = found.kvs.into_iter().map(version_of).collect();
        let same = wanted.iter().zip(&found).take_while(|(one, other)| one == other).count();
        let first = wanted.get(same).into_iter().chain(found.get(same)).map(|it| &it.key).min();
        first.map_or(Ok(()), |key| {
            Err(different(&format!("in the key \"{}\"", escape(key)), revision))
        })
    }
}

/// The hash of etcd's keys, from a snapshot and the changes after it.
pub(super) struct KeysHash<'a> {
    snapshot: &'a Snapshot,
    events: SourceWatch<'a>,
    /// For each key that has changed since the snapshot, its contribution to the hash.
    changed: BTreeMap<Vec<u8>, u64>,
    hash: u64,
}

impl<'a> KeysHash<'a> {
    pub(super) fn new(migration: &'a Migration<'_>, snapshot: &'a Snapshot) -> Self {
        let events = SourceWatch::after(&migration.source, snapshot.scan.revision);
        Self { snapshot, events, changed: BTreeMap::new(), hash: snapshot.keys_hash }
    }

    /// The hash at `revision`, or at a later revision if etcd still receives writes.
    pub(super) async fn at(&mut self, revision: u64) -> Result<u64, Halt> {
        while self.events.revision < revision {
            let changes = self.events.next(Duration::from_secs(1)).await?;
            if changes.is_empty() {
                self.events.newest().await?;
            }
            changes.iter().try_for_each(|change| self.add(change)).map_err(unreadable)?;
        }
        Ok(self.hash)
    }

    fn add(&mut self, change: &Version) -> Result<(), String> {
        let share = change.hash();
        let before = match self.changed.insert(change.key.to_vec(), share) {
            Some(before) => before,
            None => {
                self.snapshot.file.key(&self.snapshot.scan, &change.key)?.map_or(0, |it| it.hash())
            }
        };
        self.hash = self.hash.wrapping_sub(before).wrapping_add(share);
        Ok(())
    }
}

pub(super) fn different(how: &str, revision: u64) -> Error {
    let text = format!(
        "at revision {revision} the copy differs from etcd {how}. Check that etcd's members agree \
         (etcdctl endpoint hashkv --cluster), and copy it again into empty data directories"
    );
    Error::new(Cause::Different, text)
}
