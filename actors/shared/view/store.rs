//! Which store the applied state belongs to.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::kv::StateMachine;
use quorate_core::types::StoreId;

use super::View;

/// What the view holds of the store.
#[derive(Debug, Default)]
pub(super) struct StoreView {
    number: AtomicU64,
    /// See [`View::backup_revision`]; 0 for none.
    backup_revision: AtomicU64,
}

impl View {
    /// The store's number, as applied here.
    pub fn store(&self) -> StoreId {
        StoreId(self.store.number.load(Ordering::Relaxed))
    }

    /// The number in entity tags and etcd's headers, which cannot leave it out. The cluster's id
    /// stands in until the store has a number, which it gets only once no member runs 0.1.0.
    pub(crate) fn store_or_stand_in(&self) -> StoreId {
        Some(self.store()).filter(|store| store.is_known()).unwrap_or(StoreId(self.cluster_id.0))
    }

    /// The revision of a restored store, until its first leader has raised it.
    pub(crate) fn backup_revision(&self) -> Option<u64> {
        Some(self.store.backup_revision.load(Ordering::Relaxed)).filter(|revision| *revision != 0)
    }

    /// Publishes the store of the applied state.
    pub(crate) fn show_store(&self, state: &StateMachine) {
        self.store.number.store(state.store().0, Ordering::Relaxed);
        let revision = if state.awaits_revision() { state.revision() } else { 0 };
        self.store.backup_revision.store(revision, Ordering::Relaxed);
    }
}
