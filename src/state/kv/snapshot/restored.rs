//! Turns a backup's state into the first state of a new store, whose revisions are higher than any
//! that the lost store may have used.
//!
//! The lost store's last revision is unknown, and that store may itself have been restored from the
//! same backup. Only a clock can order the two stores. So the new store's revision becomes the Unix
//! time in microseconds, which stays ahead of any store that makes fewer than a million revisions a
//! second.
//!
//! Nodes may be restored at different moments, but all must begin with the same state. So a restore
//! only marks the state. The first leader reads its clock, and puts the revision into
//! [`Command::NameStore`]. Until that is applied, the state refuses every other command.

use quorate_protocol::types::{Index, Membership, StoreId};
use quorate_protocol::wire::client::{ErrorCode, Failure};

use crate::kv::command::Command;
use crate::kv::dirty_records::Changes;
use crate::kv::overwrite_budget::Overwrites;
use crate::kv::sessions::Sessions;
use crate::kv::state::StateMachine;

/// The first integer that JavaScript cannot distinguish from the next one.
const INEXACT: u64 = 1 << 53;

/// The year 2200, in microseconds. A later time would leave too few revisions below [`INEXACT`].
const LATEST_US: u64 = 7_258_118_400_000_000;

/// The smallest jump if the clock is not usable. It equals 115 days at a million writes a second.
const MARGIN: u64 = 10_000_000_000_000;

/// How a restore raises the revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Jump {
    /// To the time of the new store's first leader; see [`first_revision`].
    ToClock,
    /// At once, by this much. It must not exceed [`longest_jump`].
    By(u64),
}

/// The revision at which a restored store begins, given the backup's revision and the Unix time in
/// microseconds. It is that time, unless the clock is clearly wrong or behind the backup.
#[must_use]
pub fn first_revision(backup: u64, now_us: u64) -> u64 {
    if now_us > backup && (MARGIN..LATEST_US).contains(&now_us) {
        return now_us;
    }
    // A wrong clock still runs, and so still orders two restores of one backup.
    let jump = MARGIN + now_us % MARGIN;
    backup + jump.min(longest_jump(backup) / 2)
}

/// The largest jump that keeps this revision exact in every client. If an earlier version already
/// raised the revision too high for that, it only has to fit in etcd's signed numbers.
#[must_use]
pub fn longest_jump(revision: u64) -> u64 {
    let end = if revision < INEXACT { INEXACT } else { 1 << 63 };
    (end - 1).saturating_sub(revision)
}

impl StateMachine {
    /// Turns this state into the initial state of a restored cluster with the given members. Drops
    /// the store's number, the sessions and the history, which belong to the old cluster.
    #[must_use]
    pub fn restored(self, membership: Membership, jump: Jump) -> Self {
        let mut data = self.data;
        if let Jump::By(jump) = jump {
            data.set_revision(data.revision() + jump);
        }
        data.copy = None;
        data.leases.restart_all();
        let changes = Changes::since(data.revision());
        Self {
            overwrites: Overwrites::default(),
            used_level: 0,
            expired_keys: 0,
            members_hash: std::sync::OnceLock::new(),
            applied: self.applied,
            store: StoreId::UNKNOWN,
            awaits_revision: jump == Jump::ToClock,
            membership: Some(membership),
            data,
            sessions: Sessions::default(),
            access: self.access,
            changes,
        }
    }

    /// The hash of the history that a restore has kept; `None` once a later entry is applied. The
    /// state hash does not cover the history, so the cluster's id does not either. Only a restored
    /// state can have a shared history at its first entry.
    #[must_use]
    pub fn restored_history(&self) -> Option<u64> {
        let history = self.history();
        let is_restored = self.applied.index == Index(1) && history.shared_bound().is_some();
        is_restored.then(|| history.contents_hash())
    }

    /// Whether this state was restored and still has the backup's revision.
    #[must_use]
    pub fn awaits_revision(&self) -> bool {
        self.awaits_revision
    }

    /// The highest index at which reads can be answered. The backup's revision is below those of
    /// the lost store, so a restored state answers only stale reads until its revision is raised.
    #[must_use]
    pub fn answerable(&self) -> Index {
        if self.awaits_revision { Index(0) } else { self.applied.index }
    }

    /// Refuses a command that would run at the backup's revision.
    pub(in crate::kv) fn require_revision(&self, command: &Command) -> Result<(), Failure> {
        if !self.awaits_revision || matches!(command, Command::NameStore { revision: 1.., .. }) {
            return Ok(());
        }
        let text = "the restored store has no revision of its own yet: nothing was done, try again";
        Err(Failure::new(ErrorCode::Overloaded, text))
    }

    /// Executes [`Command::NameStore`]. Only the first one counts.
    pub(in crate::kv) fn name_store(&mut self, number: StoreId, revision: u64) {
        if self.store.is_known() {
            return;
        }
        self.store = number;
        if std::mem::take(&mut self.awaits_revision) {
            let revision = revision.max(self.data.revision());
            self.data.set_revision(revision);
            self.changes.history.begin_after(revision);
        }
    }
}
