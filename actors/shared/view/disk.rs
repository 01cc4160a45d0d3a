//! The disk's space, as the view has it: who looks at it, and what follows for writes.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_core::wire::client::{ErrorCode, Failure};

use super::View;
use crate::shared::fatal::{exit, fatal};

/// How often the disk is looked at.
const LOOK_EVERY: Duration = Duration::from_millis(200);

impl View {
    /// Looks how much space there is, which may block.
    pub(crate) fn look_at_disk(&self) {
        self.space.look(self.log_bytes.load(Ordering::Relaxed));
    }

    /// Looks once, before the node serves anyone, and then again and again on a thread of its own.
    pub(crate) fn watch_disk(self: &Arc<Self>) {
        self.look_at_disk();
        let weak = Arc::downgrade(self);
        let looking = move || {
            while let Some(view) = weak.upgrade() {
                view.look_at_disk();
                drop(view);
                std::thread::sleep(LOOK_EVERY);
            }
        };
        let thread = std::thread::Builder::new().name("space".into()).spawn(looking);
        thread.unwrap_or_else(|error| {
            let text = format_args!("cannot start the thread of the disk's gauge: {error}");
            fatal(exit::INTERNAL, text)
        });
    }

    /// Why a leader takes no write now, where its disk is short of space.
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
