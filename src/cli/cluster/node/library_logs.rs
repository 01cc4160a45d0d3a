//! Passes the warnings of libraries that use `tracing` on to the node's log.
//!
//! Without a subscriber, `tracing` offers every span of h2 to the logger (its macro
//! `if_log_enabled`), which takes an eighth of the instructions of a gRPC call.

use std::fmt::{Debug, Write};

use tracing::field::Field;
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

/// Call it once.
pub(super) fn log_only_warnings() {
    tracing::subscriber::set_global_default(LibraryWarnings)
        .expect("a node has no other subscriber");
}

struct LibraryWarnings;

impl Subscriber for LibraryWarnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && *metadata.level() <= Level::WARN
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(LevelFilter::WARN)
    }

    fn event(&self, event: &Event<'_>) {
        let mut text = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(text, " {value:?}"),
                name => write!(text, " {name}={value:?}"),
            };
        });
        let metadata = event.metadata();
        let level =
            if *metadata.level() == Level::ERROR { log::Level::Error } else { log::Level::Warn };
        log::log!(target: metadata.target(), level, "{}", text.trim_start());
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}
