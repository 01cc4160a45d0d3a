//! The command that gives a store its number and, after a restore, its first revision.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::kv::{Command, first_revision};
use quorate_core::types::StoreId;

use crate::view::{View, levels};

/// Whether the store lacks its number, and all members can read the command that gives it one.
pub(super) fn is_due(view: &View) -> bool {
    let plain = Command::NameStore { number: StoreId::UNKNOWN, revision: 0 };
    // An older version cannot load a state that awaits its revision, so no member runs one.
    !view.store().is_known() && (view.backup_revision().is_some() || levels::all_read(&plain, view))
}

/// Draws the number, and reads the clock for a restored store.
pub(super) fn command(view: &View) -> Command {
    let revision = view.backup_revision().map_or(0, revision_after);
    Command::NameStore { number: StoreId(levels::draw()), revision }
}

fn revision_after(backup: u64) -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_us = u64::try_from(since.as_micros()).unwrap_or(u64::MAX);
    let revision = first_revision(backup, now_us);
    log::info!("raft: raising the restored store's revision from {backup} to {revision}");
    if revision != now_us {
        log::warn!(
            "raft: this machine's clock is wrong or behind the backup's revision, so the revisions \
             may overlap those of another restored cluster: see `restore --revision-jump`"
        );
    }
    revision
}
