//! Asks the log to repair what the scrub could not read, and reports the damage that remains.
//!
//! Raft answers that report with a checkpoint and a trim, which remove the damaged files.

use actix::prelude::*;
use quorate_raft::LogFindings;

use super::LogStoreActor;
use crate::events::event_log;
use crate::messages::RepairLog;
use crate::runtime::fatal::log_failed;

impl LogStoreActor {
    /// Publishes the log's findings, and how far a trim must reach to end them.
    pub(super) fn follow_damage(&mut self, ctx: &mut Context<Self>) {
        let LogFindings { repaired, damaged } = self.store.findings();
        repaired.iter().for_each(|what| self.announce(what));
        for path in &damaged {
            if !self.parts.findings.get().damaged_segments.contains(path) {
                self.announce(&format!("{path} is damaged, and a checkpoint will replace it"));
                self.parts.findings.update(|it| it.damaged_segments.insert(path.clone()));
            }
        }
        // A new segment needs room, and a failed write would stop the node.
        let may_write =
            !self.parts.shared.is_directory_lost() && !self.parts.space.is_low(self.store.bytes());
        let mut through = None;
        if may_write && !damaged.is_empty() {
            self.sync(ctx);
            through = self.store.seal_off_damage().unwrap_or_else(|error| log_failed(&error));
        }
        if through != self.parts.space.log_damaged_through.copy() {
            self.parts.space.log_damaged_through.set(through);
        }
    }

    fn announce(&self, what: &str) {
        log::warn!("log: {what}. Check this disk");
        let node = self.parts.shared.node();
        self.parts.event_store.record(event_log::ALARM, format!("On n{node}, {what}."));
    }
}

impl Handler<RepairLog> for LogStoreActor {
    type Result = ();
    fn handle(&mut self, RepairLog(place): RepairLog, ctx: &mut Self::Context) {
        if !self.parts.shared.is_directory_lost() {
            self.store.repair(place).unwrap_or_else(|error| log_failed(&error));
            self.follow_damage(ctx);
        }
    }
}
