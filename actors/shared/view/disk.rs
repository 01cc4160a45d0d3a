//! The thread that measures free disk space, and the refusal of writes when space is low.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::wire::client::{ErrorCode, Failure};

use super::View;
use crate::shared::threads;

/// How often free space is measured.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl View {
    /// Measures the free space, which may block.
    pub(crate) fn measure_disk(&self) {
        self.space.measure(self.log_bytes.load(Ordering::Relaxed));
    }

    /// Measures once before the node serves requests, then periodically on a separate thread.
    pub(crate) fn watch_disk(self: &Arc<Self>) {
        self.measure_disk();
        self.space.count_damaged();
        let view = Arc::clone(self);
        threads::spawn("space", move || {
            loop {
                view.measure_disk();
                // Damage is found only at startup, so the count can only fall.
                if view.space.damaged_checkpoints() > 0 {
                    view.space.count_damaged();
                }
                if !threads::pause(POLL_INTERVAL) {
                    return;
                }
            }
        });
    }

    /// The error for writes if this node leads and is low on disk space.
    pub(crate) fn write_refusal(&self) -> Option<Failure> {
        let log_bytes = self.log_bytes.load(Ordering::Relaxed);
        if !self.space.is_low(log_bytes) || !self.leads() {
            return None;
        }
        let own = self.node();
        let shortage = self.space.shortage(log_bytes);
        let text = format!(
            "node {own} has {shortage}: nothing was done. Free some space there, or hand leadership over: quorate \
             leader transfer"
        );
        Some(Failure::new(ErrorCode::Overloaded, text))
    }
}
