//! Compares the keys with their earlier state, and decides what to do with each.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_client::{Client, Error as ClientError, ErrorCode, KeyValue};
use quorate_protocol::types::LeaseId;
use quorate_state::kv::WaitQueueKind;
use serde::{Deserialize, Serialize};

use super::Options;
use super::missing_items::HeldItem;
use super::plan_file::{Reader, Writer};
use super::selection::Entries;
use crate::Error;

/// What happens to a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Action {
    /// Deleted since: brought back.
    Restore,
    /// Changed since: set to the earlier value and lease.
    Overwrite,
    /// Created since: removed.
    Remove,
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
}

impl Action {
    /// Whether the key is written.
    pub fn writes(self) -> bool {
        matches!(self, Self::Restore | Self::Overwrite | Self::Remove)
    }

    /// Whether the key is left alone because somebody else has written it.
    pub fn is_conflict(self) -> bool {
        matches!(
            self,
            Self::KeepRewritten | Self::KeepChanged | Self::KeepTaken | Self::KeepDisplaced
        )
    }

    /// Its name in JSON, and what it means.
    pub fn words(self) -> (&'static str, &'static str) {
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
}

impl Change {
    /// A change that restores an earlier entry. It has not been compared with the current one yet.
    pub(super) fn back_to(entry: KeyValue) -> Self {
        let key = entry.key.clone();
        Self { key, action: Action::Restore, earlier: Some(Version::of(entry)), now: None, seen: 0 }
    }

    /// The lease that its write needs; 0 for none.
    pub(super) fn lease(&self) -> u64 {
        self.earlier.as_ref().map_or(0, |earlier| earlier.lease)
    }

    fn write(&self) -> Action {
        match (&self.earlier, &self.now) {
            (Some(_), Some(_)) => Action::Overwrite,
            (Some(_), None) => Action::Restore,
            (None, _) => Action::Remove,
        }
    }
}

/// Makes a plan.
pub(super) struct Planner<'a> {
    pub(super) options: &'a Options,
    pub(super) leases: Leases<'a>,
    pub(super) plan: Writer<'a>,
    pub(super) item: HeldItem,
}

impl Planner<'_> {
    /// Compares the current entries with the `earlier` ones. For `--undo`, the earlier entries come
    /// from the plan that is undone.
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
            match self.options.undo {
                Some(_) => self.undo(then, now, seen).await?,
                None => self.roll_back(Change { now, seen, ..then }).await?,
            }
        }
        while let Some(entry) = current.next(None).await? {
            self.created(entry).await?;
        }
        self.finish_item().await?;
        self.plan.finish()
    }

    async fn created(&mut self, entry: KeyValue) -> Result<(), Error> {
        if self.options.undo.is_some() {
            return Ok(());
        }
        let (key, seen) = (entry.key.clone(), entry.mod_revision);
        let now = Some(Version::of(entry));
        self.roll_back(Change { key, action: Action::Remove, earlier: None, now, seen }).await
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
        let is_place =
            |it: &Version| WaitQueueKind::of(&change.key, LeaseId::new(it.lease)).is_some();
        let action = match (&change.earlier, &change.now) {
            (_, Some(_)) if missing_only => return Ok(()),
            (then, now) if then.iter().chain(now).any(is_place) => Action::KeepLock,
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

    async fn undo(&mut self, done: Change, now: Option<Version>, seen: u64) -> Result<(), Error> {
        if !done.action.writes() {
            return Ok(());
        }
        let is_ours = is_same(done.earlier.as_ref(), now.as_ref());
        let change = Change { earlier: done.now, now, seen, ..done };
        let action =
            if is_ours || self.options.force { change.write() } else { Action::KeepRewritten };
        self.add(Change { action, ..change }).await
    }

    async fn add(&mut self, mut change: Change) -> Result<(), Error> {
        if is_same(change.earlier.as_ref(), change.now.as_ref()) {
            return Ok(());
        }
        // Without its lease, a key that was meant to expire would stay forever.
        if change.action.writes() && self.leases.has_ended(change.lease()).await? {
            change.action = Action::KeepExpired;
        }
        if !change.action.writes() {
            (change.earlier, change.now) = (None, None);
        }
        self.plan.add(&change)
    }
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
