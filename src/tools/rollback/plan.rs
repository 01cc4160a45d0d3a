//! Compares the keys with their earlier state, and decides what to do with each.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use quorate_client::{Client, Error as ClientError, ErrorCode, KeyValue};
use quorate_protocol::types::LeaseId;
use quorate_state::kv::WaitQueueKind;
use serde::{Deserialize, Serialize};

use super::Options;
use super::missing_items::{HeldItem, has_value};
use super::plan_file::{Reader, Writer};
use super::selection::Entries;
use crate::Error;

/// How many keys are read at once, where a rollback does not read whole ranges.
pub(super) const READS_IN_FLIGHT: usize = 64;

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Deleted since: brought back.
    Restore,
    /// Changed since: set to the earlier value and lease.
    Overwrite,
    /// Created since: removed.
    Remove,
    /// Written in turns by the token and by others: set to what those wrote last.
    Revert,
    /// The token replaced a value whose lease has ended: removed.
    RemoveExpired,
    /// Deleted and written again: left alone without `--force`.
    KeepRewritten,
    /// Changed during the rollback: left alone.
    KeepChanged,
    /// Had a lease that has ended: left alone.
    KeepExpired,
    /// Part of a lock or an election: left alone.
    KeepLock,
    /// Held by a live lease: left alone without `--force`.
    KeepLeased,
    /// Put on a live lease since: left alone without `--force`.
    KeepTaken,
    /// A deleted item of a queue, whose number another item has now: left alone without `--force`.
    KeepDisplaced,
    /// Written by others after the token: left alone.
    KeepOvertaken,
    /// An item of the token that a worker holds or has finished: left alone.
    KeepWorked,
    /// An item that a rollback has brought back, and that has left its key: not undone.
    KeepMoved,
    /// An item of a move that cannot be undone as a whole: left alone.
    KeepTied,
    /// The token has changed only its time to live, and its earlier lease has ended: left alone.
    KeepLifetime,
    /// Not written and not shown. The other keys of its item are written only if it is unchanged.
    Guard,
}

impl Action {
    /// Whether the key is written.
    pub fn writes(self) -> bool {
        self.removes() || matches!(self, Self::Restore | Self::Overwrite | Self::Revert)
    }

    /// Whether the key is removed.
    pub fn removes(self) -> bool {
        matches!(self, Self::Remove | Self::RemoveExpired)
    }

    /// Whether a report names all such keys, and not only the first few.
    pub fn is_always_named(self) -> bool {
        matches!(self, Self::KeepChanged | Self::KeepOvertaken | Self::KeepWorked | Self::KeepMoved)
            || matches!(self, Self::KeepTied | Self::KeepLifetime)
    }

    /// Whether the key is left alone although the user would want it set back.
    pub fn is_conflict(self) -> bool {
        self.is_always_named()
            || matches!(self, Self::KeepRewritten | Self::KeepTaken | Self::KeepDisplaced)
    }

    /// Its name in JSON, and what it means.
    pub fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Restore => ("restore", "deleted since: brought back"),
            Self::Overwrite => ("overwrite", "changed since: set to the earlier value and lease"),
            Self::Remove => ("remove", "created since: removed"),
            Self::Revert => ("revert", "written in turns with others: set to what they wrote last"),
            Self::RemoveExpired => {
                ("remove_expired", "written over a value whose lease has ended: removed")
            }
            Self::KeepOvertaken => ("overtaken", "written by others afterwards: left alone"),
            Self::KeepWorked => ("worked", "of items that a worker has taken: left alone"),
            Self::KeepMoved => (
                "moved",
                "of items that were renumbered, delayed or finished since: see `quorate queue show`",
            ),
            Self::KeepTied => {
                ("tied", "of moved items that could end up in two places: left alone")
            }
            Self::KeepLifetime => {
                ("lifetime", "with a changed or removed time to live: left alone")
            }
            Self::Guard => ("guard", "only compared"),
            Self::KeepRewritten => {
                ("rewritten", "deleted and written again: left alone without --force")
            }
            Self::KeepChanged => ("conflict", "changed during the rollback: left alone"),
            Self::KeepExpired => ("expired", "had a lease that has ended: left alone"),
            Self::KeepLock => ("lock", "part of a lock or an election: left alone"),
            Self::KeepLeased => ("leased", "held by a live lease: left alone without --force"),
            Self::KeepTaken => ("taken", "put on a live lease since: left alone without --force"),
            Self::KeepDisplaced => (
                "displaced",
                "of items whose numbers other items have now: --force brings them back with new numbers",
            ),
        }
    }
}

/// What a key holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    pub(super) value: Bytes,
    pub(super) lease: u64,
    /// The revision that has created the key.
    pub(super) created: u64,
}

impl Version {
    pub(super) fn of(entry: KeyValue) -> Self {
        Self { value: entry.value, lease: entry.lease, created: entry.create_revision }
    }
}

/// Whether a key is absent in both, or has the same value and lease.
pub(super) fn is_same(one: Option<&Version>, other: Option<&Version>) -> bool {
    one.map(|it| (&it.value, it.lease)) == other.map(|it| (&it.value, it.lease))
}

/// A key that differs from its earlier state.
#[derive(Debug, Serialize, Deserialize)]
pub struct Change {
    /// The key.
    pub key: Bytes,
    /// What happens to it.
    pub action: Action,
    pub(super) earlier: Option<Version>,
    /// What the key held when it was compared.
    pub(super) now: Option<Version>,
    /// The key's `mod_revision` when it was compared; 0 if it did not exist.
    pub(super) seen: u64,
    /// The keys of a moved item, at all its places, have the same number here. They follow each other
    /// in the plan, and are written only together. Stored plans need the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) tie: Option<u64>,
}

impl Change {
    /// A change that restores an earlier entry. It has not been compared with the current one yet.
    pub(super) fn back_to(entry: KeyValue) -> Self {
        let key = entry.key.clone();
        let earlier = Some(Version::of(entry));
        Self { key, action: Action::Restore, earlier, now: None, seen: 0, tie: None }
    }

    /// The lease that its write needs; 0 for none.
    pub(super) fn lease(&self) -> u64 {
        self.earlier.as_ref().map_or(0, |earlier| earlier.lease)
    }

    /// Whether the key is a place in a lock or an election, or was one. The record of a job that runs
    /// once in a period counts too: with an earlier one, the job would run again.
    pub(super) fn is_of_lock(&self) -> bool {
        let is_place =
            |it: &Version| WaitQueueKind::of(&self.key, LeaseId::new(it.lease)).is_some();
        let is_record = self.key.strip_prefix(b"lock/").is_some_and(|it| it.ends_with(b"/0"));
        is_record || self.earlier.iter().chain(&self.now).any(is_place)
    }

    /// Whether it writes a key that did not exist when it was compared.
    pub(super) fn brings_back(&self) -> bool {
        self.action.writes() && self.seen == 0
    }

    pub(super) fn write(&self) -> Action {
        match (&self.earlier, &self.now) {
            (Some(_), Some(_)) => Action::Overwrite,
            (Some(_), None) => Action::Restore,
            (None, _) => Action::Remove,
        }
    }
}

/// Makes a plan.
pub(super) struct Planner<'a> {
    options: &'a Options,
    pub(super) leases: Leases<'a>,
    pub(super) plan: Writer<'a>,
    item: HeldItem,
}

impl<'a> Planner<'a> {
    pub(super) fn new(options: &'a Options, client: &'a Client, plan: Writer<'a>) -> Self {
        Self { options, leases: Leases::new(client), plan, item: HeldItem::default() }
    }

    /// Compares the current entries with the `earlier` ones.
    pub(super) async fn compare(
        mut self,
        earlier: Reader<'_>,
        mut current: Entries<'_>,
    ) -> Result<(), Error> {
        for then in earlier {
            let then = then?;
            let mut found = None;
            while let Some(entry) = current.next(Some(&then.key)).await? {
                if entry.key == then.key {
                    found = Some(entry);
                } else {
                    self.created(entry).await?;
                }
            }
            let seen = found.as_ref().map_or(0, |entry| entry.mod_revision);
            let now = found.map(Version::of);
            self.roll_back(Change { now, seen, ..then }).await?;
        }
        while let Some(entry) = current.next(None).await? {
            self.created(entry).await?;
        }
        self.finish_item().await?;
        self.plan.finish()
    }

    async fn created(&mut self, entry: KeyValue) -> Result<(), Error> {
        let (key, seen) = (entry.key.clone(), entry.mod_revision);
        let now = Some(Version::of(entry));
        self.roll_back(Change { key, action: Action::Remove, earlier: None, now, seen, tie: None })
            .await
    }

    async fn roll_back(&mut self, change: Change) -> Result<(), Error> {
        if !self.options.missing_only {
            return self.decide(change).await;
        }
        if self.item.ends_before(&change.key) {
            self.finish_item().await?;
        }
        match self.item.hold(change) {
            Some(ordinary) => self.decide(ordinary).await,
            None => Ok(()),
        }
    }

    async fn finish_item(&mut self) -> Result<(), Error> {
        for change in self.item.take_missing(self.options.force) {
            match change.action {
                Action::KeepDisplaced => self.add(change).await?,
                _ => self.decide(change).await?,
            }
        }
        Ok(())
    }

    async fn decide(&mut self, change: Change) -> Result<(), Error> {
        let Options { missing_only, force, .. } = *self.options;
        let action = match (&change.earlier, &change.now) {
            (_, Some(_)) if missing_only => return Ok(()),
            _ if change.is_of_lock() => Action::KeepLock,
            (Some(then), Some(now)) if then.lease == 0 && now.lease != 0 && !force => {
                Action::KeepTaken
            }
            (_, Some(now)) if now.lease != 0 && !force => Action::KeepLeased,
            (Some(then), Some(now)) if then.created != now.created && !force => {
                Action::KeepRewritten
            }
            _ => change.write(),
        };
        self.add(Change { action, ..change }).await
    }

    /// Compares the keys that the plan `done` has written with what it wrote.
    pub(super) async fn undo(mut self, client: &Client, done: Reader<'_>) -> Result<(), Error> {
        let written = done.filter(|it| !it.as_ref().is_ok_and(|it| !it.action.writes()));
        let compare = async |done: Result<Change, Error>| {
            let done = done?;
            let found = current(client, &done.key).await?;
            Ok::<_, Error>((done, found))
        };
        let mut all = stream::iter(written).map(&compare).buffered(READS_IN_FLIGHT);
        let mut tied: Vec<Change> = Vec::new();
        while let Some(next) = all.next().await {
            let (done, (now, seen)) = next?;
            if done.tie.is_none() || tied.last().is_some_and(|last| last.tie != done.tie) {
                self.add_together(std::mem::take(&mut tied)).await?;
            }
            // Under another key, the item may still be in its queue.
            if done.brings_back() && now.is_none() && has_value(&done.key) {
                tied.push(Change { action: Action::KeepMoved, ..done });
                continue;
            }
            let is_ours = is_same(done.earlier.as_ref(), now.as_ref());
            let change = Change { earlier: done.now, now, seen, ..done };
            let action =
                if is_ours || self.options.force { change.write() } else { Action::KeepRewritten };
            tied.push(Change { action, ..change });
        }
        self.add_together(tied).await?;
        self.plan.finish()
    }

    /// Adds keys of which none is written if one is left alone.
    async fn add_together(&mut self, changes: Vec<Change>) -> Result<(), Error> {
        let is_left = changes.iter().any(|it| !it.action.writes());
        for change in changes {
            let action =
                if is_left && change.action.writes() { Action::KeepTied } else { change.action };
            self.add(Change { action, ..change }).await?;
        }
        Ok(())
    }

    /// Adds a key, unless it is as it was.
    pub(super) async fn add(&mut self, change: Change) -> Result<(), Error> {
        if is_same(change.earlier.as_ref(), change.now.as_ref()) {
            return Ok(());
        }
        if !change.action.writes() {
            return self.add_unwritten(change.action, change);
        }
        // Without its lease, a key that was meant to expire would stay forever.
        if self.leases.has_ended(change.lease()).await? {
            return self.add_unwritten(Action::KeepExpired, change);
        }
        self.plan.add(&change)
    }

    /// Adds a key without its values.
    pub(super) fn add_unwritten(&mut self, action: Action, change: Change) -> Result<(), Error> {
        self.plan.add(&Change { action, earlier: None, now: None, ..change })
    }
}

/// What a key holds now, and its `mod_revision`; 0 if it does not exist.
pub(super) async fn current(
    client: &Client,
    key: &Bytes,
) -> Result<(Option<Version>, u64), ClientError> {
    let entry = client.get(key.clone()).await?.entry;
    let seen = entry.as_ref().map_or(0, |entry| entry.mod_revision);
    Ok((entry.map(Version::of), seen))
}

/// Asks once for each lease whether it has ended.
pub(super) struct Leases<'a> {
    client: &'a Client,
    has_ended: BTreeMap<u64, bool>,
}

impl<'a> Leases<'a> {
    pub(super) fn new(client: &'a Client) -> Self {
        Self { client, has_ended: [(0, false)].into() }
    }

    pub(super) async fn has_ended(&mut self, lease: u64) -> Result<bool, ClientError> {
        if let Some(has_ended) = self.has_ended.get(&lease) {
            return Ok(*has_ended);
        }
        let has_ended = match self.client.lease_info(lease).await {
            Err(ClientError::NotExecuted { code: ErrorCode::NotFound, .. }) => true,
            found => found.map(|_| false)?,
        };
        self.has_ended.insert(lease, has_ended);
        Ok(has_ended)
    }
}
