//! Removes the entries that a checkpoint covers, and frees their space in small steps.

use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;

use super::{LogStoreActor, fail};
use crate::messages::{Reclaim, Trim};

/// How many trimmed bytes are freed in one step. A step takes about a millisecond, and pending
/// syncs run between steps.
const RECLAIM_BYTES: u64 = 4 << 20;
const RECLAIM_PAUSE: Duration = Duration::from_millis(10);

impl LogStoreActor {
    /// Trims the entries that Raft no longer needs. Entries that an archive still lacks are kept
    /// while there is room for them.
    pub(super) fn trim(&mut self, ctx: &mut Context<Self>) {
        // Do not trim if the directory is lost: a missing file would halt the node, whose memory
        // may be the last copy of the data. A later trim catches up.
        if self.node_status.shared.is_directory_lost() {
            return;
        }
        let bytes = self.store.bytes();
        let through = match bytes <= self.catch_up_bytes && self.node_status.space.has_plenty(bytes)
        {
            _ if self.needless <= self.trimmed => self.trimmed,
            true => self.node_status.findings.get().archives.may_trim(self.needless, self.trimmed),
            false => self.needless,
        };
        // Damaged files are kept for no archive. An earlier trim may have had to leave them.
        let damaged = self.node_status.space.log_damaged_through.copy();
        let damaged = damaged.filter(|through| *through <= self.needless);
        if through > self.trimmed || damaged.is_some() {
            let through = through.max(damaged.unwrap_or(through));
            self.trimmed = self.trimmed.max(through);
            self.store.trim(through).unwrap_or_else(|error| fail(&error));
            self.begin_to_reclaim(ctx);
        }
    }

    pub(super) fn begin_to_reclaim(&mut self, ctx: &mut Context<Self>) {
        if !std::mem::replace(&mut self.reclaims, true) {
            ctx.notify(Reclaim);
        }
    }
}

impl Handler<Trim> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, Trim(through): Trim, ctx: &mut Self::Context) {
        self.needless = self.needless.max(through);
        self.trim(ctx);
    }
}

impl Handler<Reclaim> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, _: Reclaim, ctx: &mut Self::Context) {
        if self.node_status.shared.is_directory_lost() {
            self.reclaims = false;
            return;
        }
        let low = self.node_status.space.lacks_bytes(self.store.bytes());
        let more = self.store.reclaim(RECLAIM_BYTES, low).unwrap_or_else(|error| fail(&error));
        self.node_status.space.log_bytes.store(self.store.bytes(), Ordering::Relaxed);
        self.reclaims = more;
        if more {
            ctx.notify_later(Reclaim, RECLAIM_PAUSE);
        }
    }
}
