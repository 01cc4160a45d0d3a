//! Decides whether a cluster may write to an archive, in which line, and from which entry on.

use quorate_core::log_feed::Mark;
use quorate_protocol::types::{Index, StoreId};

use super::super::catalog::Catalog;
use super::super::label::Label;
use super::super::names::{File, Kind, LineId, Moment};
use super::super::reader::failed;
use super::super::storage::{self, Storage};
use super::host::{Contact, Host};
use crate::error::{Cause, Error};

/// A revision above this comes only from a restore, which sets the revision to the time in
/// microseconds, or adds this much.
const RESTORED_REVISION: u64 = 10_000_000_000_000;
/// If the old store was still written this long after a new one began, the new one is not its
/// replacement.
const OVERLAP_MS: u64 = 60_000;

/// Why this process has ended its previous line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Earlier {
    /// The nodes have another store now.
    Replaced,
    /// The store no longer has entries that this line has.
    WentBack(LineId),
}

/// Where a follower begins.
pub(super) struct Start {
    pub(super) id: u64,
    pub(super) line: LineId,
    /// The line's last entry, and the newest moment that it is known to reach.
    pub(super) index: Index,
    pub(super) fingerprint: u32,
    pub(super) moment: Moment,
    pub(super) restorable: Option<Moment>,
    /// The cluster's state, and the node that has reported it.
    pub(super) mark: Mark,
    pub(super) address: String,
    pub(super) addresses: Vec<String>,
}

impl Start {
    pub(super) fn find(
        host: &dyn Host,
        contact: Contact,
        storage: &dyn Storage,
        earlier: Option<Earlier>,
        is_new_allowed: bool,
    ) -> Result<Self, Error> {
        let Contact { cluster, store, mark, address, addresses } = contact;
        let failed = |error| failed(storage, &error);
        let label = Label::read_or_create(storage, &cluster).map_err(failed)?;
        let catalog = storage::catalog(storage).map_err(failed)?;
        let line = match label.cluster == cluster {
            true => choose(&catalog, store, mark.revision, earlier, is_new_allowed),
            false => Err(format!("it belongs to the cluster {}", host.escape(&label.cluster))),
        };
        let line = line.map_err(|why| {
            let text = format!("nothing was written to the archive {}: {why}", storage.place());
            Error::new(Cause::WrongCluster, text)
        })?;
        if catalog.lines().last().is_some_and(|newest| *newest > line) {
            let text = "the archive also holds a newer store, which `restore` uses by default";
            host.warn(text);
        }
        // Resume after the last log even if a base is newer: the entries in between are still
        // needed.
        let logs = catalog.of(line, Kind::Log).chain(catalog.of(line, Kind::Gap));
        let end = logs.max_by_key(|file| (file.last, file.moment));
        let first_base =
            catalog.of(line, Kind::Base).next().map(|it| File { fingerprint: 0, ..*it });
        let end = end.or(first_base.as_ref());
        let (index, fingerprint, moment) = end.map_or((mark.index, 0, mark.into()), |file| {
            (file.last, file.fingerprint, file.moment)
        });
        let restorable = catalog.spans(line).last().map(|span| span.end);
        Ok(Self {
            id: label.id,
            line,
            index,
            fingerprint,
            moment,
            restorable,
            mark,
            address,
            addresses,
        })
    }
}

/// Chooses the line to write. A known store continues its line. A new store gets a new line only if
/// it was restored from the newest store. Otherwise `restore` could choose a cluster that started
/// empty after losing its data.
fn choose(
    catalog: &Catalog,
    store: StoreId,
    revision: u64,
    earlier: Option<Earlier>,
    is_new_allowed: bool,
) -> Result<LineId, String> {
    let lines = catalog.lines();
    let next = |line: Option<&LineId>| LineId::new(line.map_or(1, |it| it.number + 1), store);
    let own = lines.iter().rfind(|line| line.store() == store);
    if let Some(Earlier::WentBack(ended)) = earlier
        && ended.store() == store
        && own.is_none_or(|own| *own <= ended)
    {
        return Ok(next(lines.last().max(Some(&ended))));
    }
    let (None, Some(newest)) = (own, lines.last()) else {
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
    fn only_a_restored_successor_begins_a_line_unasked() {
        let name =
            "line-0004-0000000000000001/000000000009-9-00000000-r7-20261229T120000.000Z.base";
        let file = File::parse(name, 0).unwrap();
        let catalog = Catalog { files: [file].into(), damaged: vec![] };
        let line = |store, revision, earlier, is_allowed| {
            choose(&catalog, StoreId(store), revision, earlier, is_allowed).ok().map(|it| it.number)
        };
        let noon_us = file.moment.time_ms * 1_000;
        assert_eq!(line(1, 8, None, false), Some(4));
        assert_eq!(line(2, noon_us + 1, None, false), Some(5));
        assert_eq!(line(2, 1, None, false), None, "an empty cluster");
        assert_eq!(line(2, 900, None, false), None, "another cluster of that name");
        assert_eq!(
            line(2, noon_us - 3_600_000_000, None, false),
            None,
            "a drill beside the cluster"
        );
        assert_eq!(line(2, 1, None, true), Some(5));
        assert_eq!(line(1, 3, Some(Earlier::WentBack(file.line)), false), Some(5));
    }
}
