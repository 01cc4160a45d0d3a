//! Compares the keys of a prefix with their earlier state, and decides what to do with each.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use quorate_client::{Client, Error, ErrorCode, KeyRange, KeyValue, Range};
use quorate_core::kv::LineKind;

use crate::cli::args::RollbackArgs;
use crate::cli::shared::output::Failed;

/// The entries of a prefix at the point to go back to.
pub(super) type Earlier = BTreeMap<Bytes, KeyValue>;

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Restore,
    Overwrite,
    Remove,
    KeepRewritten,
    KeepChanged,
    KeepExpired,
    KeepLock,
}

impl Action {
    pub(super) fn writes(self) -> bool {
        matches!(self, Self::Restore | Self::Overwrite | Self::Remove)
    }

    /// Its name in JSON, and what it means.
    pub(super) fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Restore => ("restore", "deleted since: brought back"),
            Self::Overwrite => ("overwrite", "changed since: set to the earlier value and lease"),
            Self::Remove => ("remove", "created since: removed"),
            Self::KeepRewritten => {
                ("rewritten", "deleted and written again: left alone without --force")
            }
            Self::KeepChanged => ("conflict", "changed during the rollback: left alone"),
            Self::KeepExpired => ("expired", "had a lease that has ended: left alone"),
            Self::KeepLock => ("lock", "part of a lock or an election: left alone"),
        }
    }
}

/// A key that differs from its earlier state.
#[derive(Debug)]
pub(super) struct Change {
    pub(super) key: Bytes,
    pub(super) action: Action,
    /// The earlier value and lease.
    pub(super) earlier: Option<(Bytes, u64)>,
    /// The key's `mod_revision` when it was compared; 0 if it did not exist.
    pub(super) seen: u64,
}

/// Reads the prefix at a revision. All of it is kept in memory, because the writes of the rollback
/// may push that revision out of the history.
pub(super) async fn read_earlier(
    client: &Client,
    prefix: &Bytes,
    revision: u64,
) -> Result<Earlier, Failed> {
    let mut pages =
        client.pages(Range { revision, ..Range::of(KeyRange::Prefix(prefix.clone())) }).await?;
    let mut earlier = Earlier::new();
    while let Some(entries) = pages.next().await? {
        earlier.extend(entries.into_iter().map(|entry| (entry.key.clone(), entry)));
    }
    Ok(earlier)
}

/// The keys that differ, in order.
pub(super) async fn compare(
    client: &Client,
    prefix: &Bytes,
    mut earlier: Earlier,
    args: &RollbackArgs,
) -> Result<Vec<Change>, Failed> {
    let mut changes = Vec::new();
    let mut pages = client.pages(Range::of(KeyRange::Prefix(prefix.clone()))).await?;
    while let Some(entries) = pages.next().await? {
        for now in entries {
            let then = earlier.remove(&now.key);
            changes.extend(change(then, Some(now), args));
        }
    }
    changes.extend(earlier.into_values().filter_map(|then| change(Some(then), None, args)));
    changes.sort_unstable_by(|one, other| one.key.cmp(&other.key));
    mark_expired(client, &mut changes).await?;
    Ok(changes)
}

fn change(then: Option<KeyValue>, now: Option<KeyValue>, args: &RollbackArgs) -> Option<Change> {
    let is_place = |entry: &KeyValue| LineKind::of(&entry.key, entry.lease).is_some();
    let action = match (&then, &now) {
        (Some(then), Some(now)) if (&then.value, then.lease) == (&now.value, now.lease) => {
            return None;
        }
        (_, Some(_)) if args.missing_only => return None,
        _ if then.iter().chain(&now).any(is_place) => Action::KeepLock,
        (Some(then), Some(now)) if then.create_revision != now.create_revision && !args.force => {
            Action::KeepRewritten
        }
        (Some(_), Some(_)) => Action::Overwrite,
        (Some(_), None) => Action::Restore,
        (None, _) => Action::Remove,
    };
    // A copy, so that the key does not keep its whole page in memory.
    let key = Bytes::copy_from_slice(&then.as_ref().or(now.as_ref())?.key);
    let seen = now.map_or(0, |now| now.mod_revision);
    Some(Change { key, action, earlier: then.map(|then| (then.value, then.lease)), seen })
}

/// Without its lease, a key that was meant to expire would stay forever.
async fn mark_expired(client: &Client, changes: &mut [Change]) -> Result<(), Failed> {
    let lease_of = |change: &Change| change.earlier.as_ref().map_or(0, |(_, lease)| *lease);
    let written = changes.iter().filter(|change| change.action.writes());
    let leases: BTreeSet<u64> = written.map(lease_of).filter(|lease| *lease != 0).collect();
    let mut ended = BTreeSet::new();
    for lease in leases {
        match client.lease_info(lease).await {
            Err(Error::NotExecuted { code: ErrorCode::NotFound, .. }) => drop(ended.insert(lease)),
            found => drop(found?),
        }
    }
    let expired =
        changes.iter_mut().filter(|it| it.action.writes() && ended.contains(&lease_of(it)));
    expired.for_each(|change| change.action = Action::KeepExpired);
    Ok(())
}
