//! Removes the entries that a checkpoint covers, and frees their space in small steps.

use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use quorate_protocol::types::Index;

use super::LogStoreActor;
use crate::messages::{Reclaim, Trim};
use crate::runtime::fatal::log_failed;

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
        if self.parts.shared.is_directory_lost() {
            return;
        }
        let bytes = self.store.bytes();
        let has_room = bytes <= self.catch_up_bytes && self.parts.space.has_plenty(bytes);
        let through = if self.needless <= self.trimmed {
            self.trimmed
        } else if has_room {
            self.parts.findings.get().archives.may_trim(self.needless, self.trimmed)
        } else {
            self.needless
        };
        // Damaged and wasteful files are kept for no archive. An earlier trim may have had to leave them.
        let space = &self.parts.space;
        let sealed = [space.log_damaged_through.copy(), space.waste.in_log_through.copy()];
        let sealed = sealed.into_iter().flatten().filter(|it| *it <= self.needless).max();
        if through > self.trimmed || sealed.is_some() {
            let through = through.max(sealed.unwrap_or(through));
            self.trimmed = self.trimmed.max(through);
            self.store.trim(through).unwrap_or_else(|error| log_failed(&error));
            self.begin_to_reclaim(ctx);
        }
    }

    /// While the disk is low on space, frees the spare segments and seals the active one. Raft then
    /// covers the sealed segments with a checkpoint, and trims them.
    pub(super) fn give_back_space(&mut self, ctx: &mut Context<Self>) {
        let mut through = None;
        if self.parts.space.lacks_bytes(self.store.bytes()) {
            through = self.seal_for_space(ctx);
            self.begin_to_reclaim(ctx);
        }
        if through != self.parts.space.waste.in_log_through.copy() {
            self.parts.space.waste.in_log_through.set(through);
        }
    }

    fn seal_for_space(&mut self, ctx: &mut Context<Self>) -> Option<Index> {
        if self.parts.shared.is_directory_lost() {
            return None;
        }
        self.sync(ctx);
        // A new segment needs room, and a failed write would stop the node.
        let space = &self.parts.space;
        space.measure_now();
        let least_gain = space.least_gain().filter(|_| space.inodes.has_room())?;
        let free = space.free_bytes(self.store.bytes());
        self.store.seal_for_space(least_gain, free).unwrap_or_else(|error| log_failed(&error))
    }

    fn begin_to_reclaim(&mut self, ctx: &mut Context<Self>) {
        if !self.is_reclaim_scheduled {
            self.is_reclaim_scheduled = true;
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
        if self.parts.shared.is_directory_lost() {
            self.is_reclaim_scheduled = false;
            return;
        }
        let low = self.parts.space.lacks_bytes(self.store.bytes());
        let more =
            self.store.reclaim(RECLAIM_BYTES, low).unwrap_or_else(|error| log_failed(&error));
        self.parts.space.log_bytes.store(self.store.bytes(), Ordering::Relaxed);
        self.is_reclaim_scheduled = more;
        if more {
            ctx.notify_later(Reclaim, RECLAIM_PAUSE);
        }
    }
}
