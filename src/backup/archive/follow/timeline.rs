//! Decides whether a cluster may write to an archive, in which timeline, and from which entry on.

use std::io;
use std::path::Path;

use quorate_protocol::types::{Index, StoreId};

use super::super::catalog::Catalog;
use super::super::file_names::{File, Kind, Moment, TimelineId};
use super::super::manifest::{self, Manifest};
use super::super::reader::failed;
use super::super::storage;
use super::Archiver;
use super::host::{Contact, Report};
use super::progress_reports::SHORT_ALARM_LAG_FACTOR;
use crate::error::{Cause, Error};

/// A revision above this comes only from a restore, which sets the revision to the time in
/// microseconds, or adds this much.
const RESTORED_REVISION: u64 = 10_000_000_000_000;
/// If the old store was still written this long after a new one began, the new one is not its
/// replacement.
const OVERLAP_MS: u64 = 60_000;

/// Why this process has ended its previous timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Earlier {
    /// The nodes have another store now.
    Replaced,
    /// The store no longer has entries that this timeline has.
    WentBack(TimelineId),
}

/// Where an archiver begins.
pub(super) struct Start {
    pub(super) manifest: Manifest,
    pub(super) timeline: TimelineId,
    /// The timeline's last entry, and the newest moment that it is known to reach.
    pub(super) index: Index,
    pub(super) fingerprint: u32,
    pub(super) moment: Moment,
    pub(super) newest_base: Index,
    /// The number of the highest timeline, if that is another one.
    pub(super) higher: Option<u64>,
    pub(super) contact: Contact,
}

impl Archiver {
    /// Finds where to begin. If the archiver is refused, it has written nothing, and the nodes hear
    /// why.
    pub(super) fn start(&self, contact: Contact, earlier: Option<Earlier>) -> Result<Start, Error> {
        let storage = &*self.storage;
        let failed = |error| failed(storage, &error);
        let manifest = Manifest::read(storage).map_err(failed)?;
        let catalog = storage::catalog(storage).map_err(failed)?;
        // Otherwise the manifest and the list might be of two archives.
        manifest.iter().try_for_each(|manifest| manifest.confirm(storage)).map_err(failed)?;
        let expected = self.expected(&contact, manifest.as_ref());
        let timeline = self.admit(&contact, earlier, (manifest.as_ref(), &catalog), expected);
        let timeline =
            timeline.map_err(|error| self.reported(&contact, expected.unwrap_or(0), error))?;
        let manifest = self.manifest_for(&contact.cluster, manifest, expected).map_err(failed)?;
        self.archive.get_or_init(|| manifest.id);
        Ok(Start::in_timeline(timeline, manifest, &catalog, contact))
    }

    /// The number of the archive that belongs at the destination, if this process or the cluster knows
    /// one. Archivers on several machines may have one path for different archives.
    fn expected(&self, contact: &Contact, found: Option<&Manifest>) -> Option<u64> {
        let is_here = |name: &String| Path::new(name) == Path::new(self.storage.place());
        let known = contact.archives.iter().filter(|(id, name)| *id != 0 && is_here(name));
        let known = known.map(|it| it.0).max_by_key(|id| found.is_some_and(|it| it.id == *id));
        self.archive.get().copied().or(known)
    }

    /// The timeline to write, or why this cluster must not write here.
    fn admit(
        &self,
        contact: &Contact,
        earlier: Option<Earlier>,
        (manifest, catalog): (Option<&Manifest>, &Catalog),
        expected: Option<u64>,
    ) -> Result<TimelineId, Error> {
        let is_new_allowed = self.settings.new_line && earlier.is_none();
        let refusal = |cause, why: &str| {
            let place = self.storage.place();
            Error::new(cause, format!("nothing was written to the archive {place}: {why}"))
        };
        let timeline = match manifest {
            // The disk may be unmounted, and a new archive would leave a hole in the real one.
            None if expected.is_some() && catalog.files.is_empty() && !is_new_allowed => {
                return Err(failed(&*self.storage, &manifest::gone()));
            }
            // This holds even with `--new-line`, which is easily left among a service's flags.
            Some(manifest) if expected.is_some_and(|id| id != manifest.id) => {
                Err(manifest::FOREIGN.into())
            }
            Some(manifest) if manifest.cluster != contact.cluster && !is_new_allowed => {
                Err(format!(
                    "it belongs to the cluster {}. Add --new-line if this cluster replaces that one, as \
                 after etcd's restore. Otherwise choose another destination, and run `quorate backup \
                 forget`",
                    self.host.escape(&manifest.cluster)
                ))
            }
            _ => choose(catalog, contact.store, contact.mark.revision, earlier, is_new_allowed),
        };
        let timeline = timeline.map_err(|why| refusal(Cause::WrongCluster, &why))?;
        let newest = catalog.files.iter().rfind(|file| file.kind != Kind::Gap);
        let is_clear_unasked = self.settings.recipients.is_empty() && !self.settings.unencrypted;
        if is_clear_unasked && newest.is_some_and(|file| file.is_encrypted) {
            let why = "it is encrypted. Add --encrypt-to, or --unencrypted to go on in clear text";
            return Err(refusal(Cause::WouldBeClear, why));
        }
        Ok(timeline)
    }

    /// Makes the manifest name this cluster, so that its later starts and restores need no
    /// `--new-line`, and records `--keep`. If this is interrupted, the next start creates the missing
    /// manifest.
    fn manifest_for(
        &self,
        cluster: &str,
        found: Option<Manifest>,
        id: Option<u64>,
    ) -> io::Result<Manifest> {
        let storage = &*self.storage;
        let keep_ms = self.settings.keep_ms.or_else(|| found.as_ref()?.keep_ms);
        match found {
            Some(manifest) if manifest.cluster == cluster && manifest.keep_ms == keep_ms => {
                Ok(manifest)
            }
            Some(manifest) => {
                manifest.confirm(storage)?;
                storage.remove(manifest::NAME)?;
                Manifest::create(storage, cluster, Some(manifest.id), keep_ms)
            }
            None => Manifest::create(storage, cluster, id, keep_ms),
        }
    }

    fn reported(&self, contact: &Contact, id: u64, error: Error) -> Error {
        let report = Report {
            store: contact.store,
            id,
            name: self.storage.place(),
            // The nodes go on keeping the entries that they have kept for this archive.
            index: Index(0),
            revision: 0,
            time_limit: self.settings.within * SHORT_ALARM_LAG_FACTOR,
            lag_ms: None,
            trouble: Some(error.message.clone()),
        };
        let nodes = self.host.connect();
        contact.addresses.iter().for_each(|address| drop(nodes.report(address, &report)));
        error
    }
}

impl Start {
    fn in_timeline(
        timeline: TimelineId,
        manifest: Manifest,
        catalog: &Catalog,
        contact: Contact,
    ) -> Self {
        let mark = contact.mark;
        // Resume after the last log even if a base is newer: the entries in between are still
        // needed.
        let logs = catalog.of(timeline, Kind::Log).chain(catalog.of(timeline, Kind::Gap));
        let end = logs.max_by_key(|file| (file.last, file.moment));
        let first_base =
            catalog.of(timeline, Kind::Base).next().map(|it| File { fingerprint: 0, ..*it });
        let end = end.or(first_base.as_ref());
        let (index, fingerprint, moment) = end.map_or((mark.index, 0, mark.into()), |file| {
            (file.last, file.fingerprint, file.moment)
        });
        let newest_base =
            catalog.of(timeline, Kind::Base).last().map_or(Index(0), |base| base.last);
        let higher =
            catalog.files.last().map(|it| it.timeline.number).filter(|it| *it > timeline.number);
        Self { manifest, timeline, index, fingerprint, moment, newest_base, higher, contact }
    }
}

/// Chooses the timeline to write. A known store continues its timeline, unless it may begin a new
/// one to end a doubt about which timeline is the newest. A new store gets a new timeline unasked
/// only if it was restored from the newest store. Otherwise `restore` could choose a cluster that
/// started empty after losing its data.
fn choose(
    catalog: &Catalog,
    store: StoreId,
    revision: u64,
    earlier: Option<Earlier>,
    is_new_allowed: bool,
) -> Result<TimelineId, String> {
    let timelines = catalog.timelines();
    let next = |timeline: Option<&TimelineId>| {
        TimelineId::new(timeline.map_or(1, |it| it.number + 1), store)
    };
    let own = timelines.iter().rfind(|timeline| timeline.store() == store);
    if let Some(Earlier::WentBack(ended)) = earlier
        && ended.store() == store
        && own.is_none_or(|own| *own <= ended)
    {
        return Ok(next(timelines.last().max(Some(&ended))));
    }
    let own = own.filter(|_| !is_new_allowed || catalog.newest_timelines().iter().eq(own));
    let (None, Some(newest)) = (own, timelines.last()) else {
        return Ok(own.copied().unwrap_or_else(|| next(None)));
    };
    let latest = catalog.latest(*newest);
    let is_successor = revision > latest.revision.max(RESTORED_REVISION)
        && latest.time_ms < revision / 1_000 + OVERLAP_MS;
    if is_successor || is_new_allowed {
        return Ok(next(Some(newest)));
    }
    Err(format!(
        "it holds another store, up to {latest}. This cluster, at revision {revision}, does not \
         seem to be restored from that store. Choose another destination, or add --new-line if \
         this cluster replaces that one"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_restored_successor_begins_a_timeline_unasked() {
        let name =
            "line-0004-0000000000000001/000000000009-9-00000000-r7-20261229T120000.000Z.base";
        let file = File::parse(name, 0).unwrap();
        let catalog = Catalog::from_iter([file]);
        let timeline = |store, revision, earlier, is_allowed| {
            choose(&catalog, StoreId(store), revision, earlier, is_allowed).ok().map(|it| it.number)
        };
        let noon_us = file.moment.time_ms * 1_000;
        assert_eq!(timeline(1, 8, None, false), Some(4));
        assert_eq!(timeline(2, noon_us + 1, None, false), Some(5));
        assert_eq!(timeline(2, 1, None, false), None, "an empty cluster");
        assert_eq!(timeline(2, 900, None, false), None, "another cluster of that name");
        assert_eq!(
            timeline(2, noon_us - 3_600_000_000, None, false),
            None,
            "a drill beside the cluster"
        );
        assert_eq!(timeline(2, 1, None, true), Some(5));
        assert_eq!(timeline(1, 3, Some(Earlier::WentBack(file.timeline)), false), Some(5));
    }
}
