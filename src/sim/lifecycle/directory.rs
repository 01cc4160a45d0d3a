//! A host's data directory. Each change is one file operation, and the power may fail before it.

use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{
    ClusterId, Entry, HardState, Index, NodeId, Payload, Position, StoreId,
};
use quorate_raft::Persist;
use quorate_state::kv::StateMachine;

use super::node::Ended;

/// A state as it is saved or sent, with the commands of the clients' writes in it.
#[derive(Clone)]
pub(super) struct Checkpoint {
    pub(super) state: Rc<StateMachine>,
    pub(super) writes: BTreeSet<Bytes>,
}

/// What `identity.toml` says.
#[derive(Clone, Copy)]
pub(super) struct Identity {
    pub(super) cluster_id: ClusterId,
    pub(super) incarnation: u64,
    pub(super) has_joined: bool,
    pub(super) store: StoreId,
}

#[derive(Clone, Default)]
pub(super) struct Directory {
    pub(super) identity: Option<Identity>,
    pub(super) is_restoring: bool,
    /// Whether it has the file `outlived`.
    pub(super) is_fenced: bool,
    /// During a first start, the nodes that have refused this one.
    pub(super) first_start: Option<BTreeSet<NodeId>>,
    pub(super) disks: KnownDisks,
    pub(super) hard_state: HardState,
    pub(super) base: Position,
    pub(super) entries: Vec<Entry>,
    pub(super) checkpoint: Option<Checkpoint>,
    /// The last entry that is recorded as applied. No power failure loses it here.
    pub(super) applied: Option<Position>,
    /// How many more operations succeed, if the power is about to fail.
    pub(super) power_for: Option<u64>,
    /// The commands that the node has removed since the last check.
    pub(super) removed: Vec<Bytes>,
}

impl Directory {
    /// Makes one change.
    pub(super) fn write(&mut self, change: impl FnOnce(&mut Self)) -> Result<(), Ended> {
        if let Some(left) = self.power_for.take() {
            self.power_for = Some(left.checked_sub(1).ok_or(Ended::PowerFailed)?);
        }
        change(self);
        Ok(())
    }

    /// Makes a change that may remove commands.
    fn replace(&mut self, change: impl FnOnce(&mut Self)) -> Result<(), Ended> {
        let before = self.commands();
        self.write(change)?;
        let after = self.commands();
        self.removed.extend(before.difference(&after).cloned());
        Ok(())
    }

    /// The commands in the checkpoint and in the log.
    pub(super) fn commands(&self) -> BTreeSet<Bytes> {
        let logged = self.entries.iter().filter_map(command_of);
        self.checkpoint.iter().flat_map(|it| &it.writes).chain(logged).cloned().collect()
    }

    /// The state after the whole log, as `recover` builds it. `None` if there is no entry.
    pub(super) fn recovered(&self) -> Option<Checkpoint> {
        let saved = self.checkpoint.as_ref();
        let mut state = saved.map_or_else(StateMachine::new, |it| it.state.point_in_time());
        let mut writes = saved.map(|it| it.writes.clone()).unwrap_or_default();
        for entry in &self.entries {
            if entry.index.0 == state.applied().0 + 1 {
                state.apply(entry);
                writes.extend(command_of(entry).cloned());
            }
        }
        (state.applied() > Index(0)).then(|| Checkpoint { state: Rc::new(state), writes })
    }

    /// Writes in the order of [`Persist::stage`].
    pub(super) fn persist(&mut self, persist: &Persist) -> Result<(), Ended> {
        if let Some(base) = persist.reset {
            self.reset(base)?;
        }
        if let Some(from) = persist.truncate_from {
            self.replace(|it| it.entries.retain(|entry| entry.index < from))?;
        }
        if let Some(hard_state) = persist.hard_state {
            self.write(|it| it.hard_state = hard_state)?;
        }
        persist.entries.iter().try_for_each(|entry| self.write(|it| it.entries.push(entry.clone())))
    }

    pub(super) fn reset(&mut self, base: Position) -> Result<(), Ended> {
        self.replace(|it| {
            it.base = base;
            it.entries.clear();
        })
    }

    pub(super) fn trim(&mut self, through: Index) -> Result<(), Ended> {
        let Some(last) = self.entries.iter().find(|it| it.index == through) else { return Ok(()) };
        let base = last.position();
        self.replace(|it| {
            it.base = base;
            it.entries.retain(|entry| entry.index > through);
        })
    }

    pub(super) fn save(&mut self, checkpoint: Checkpoint) -> Result<(), Ended> {
        self.replace(|it| it.checkpoint = Some(checkpoint))
    }

    pub(super) fn record_store(&mut self, store: StoreId) -> Result<(), Ended> {
        match self.identity {
            Some(old) if old.store != store => {
                self.write(|it| it.identity = Some(Identity { store, ..old }))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Removes what a first start has left, in the order of the product.
    pub(super) fn discard(&mut self) -> Result<(), Ended> {
        self.reset(Position::default())?;
        self.write(|it| it.disks.clear())?;
        self.write(|it| {
            it.hard_state = HardState::default();
            it.applied = None;
            it.identity = None;
        })
    }
}

pub(super) fn command_of(entry: &Entry) -> Option<&Bytes> {
    if let Payload::Command(command) = &entry.payload { Some(command) } else { None }
}
