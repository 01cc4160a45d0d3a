//! A node's logger, whose settings can change while the node runs.

use std::io::{self, Write};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use env_logger::fmt::Formatter;
use env_logger::{Logger, Target};
use log::{Log, Metadata, Record};
use quorate_net::secrets::redact;
use serde_json::json;

use crate::cli::shared::private;
use crate::cli::shared::say::{self, Lines};
use crate::config::Config;

/// A handle to the logger of this process.
#[derive(Clone)]
pub(in crate::cli::cluster) struct NodeLog(Arc<RwLock<Logger>>);

impl NodeLog {
    /// Installs the logger. Call it once.
    pub(in crate::cli::cluster) fn install(config: &Config, verbose: bool) -> Self {
        private::restrict_log();
        let logger = build(config, verbose);
        log::set_max_level(logger.filter());
        let handle = Self(Arc::new(RwLock::new(logger)));
        log::set_boxed_logger(Box::new(handle.clone())).expect("a node has no other logger");
        if chosen_filters().is_none() {
            super::libraries::log_only_warnings();
        }
        handle
    }

    /// Applies new settings.
    pub(super) fn configure(&self, config: &Config, verbose: bool) {
        let logger = build(config, verbose);
        log::set_max_level(logger.filter());
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = logger;
    }

    fn current(&self) -> RwLockReadGuard<'_, Logger> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Log for NodeLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.current().enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        self.current().log(record);
    }

    fn flush(&self) {
        self.current().flush();
    }
}

/// Many containers pass an unset variable as an empty string.
fn chosen_filters() -> Option<String> {
    std::env::var("RUST_LOG").ok().filter(|filters| !filters.trim().is_empty())
}

fn build(config: &Config, verbose: bool) -> Logger {
    let level = if verbose { "debug" } else { config.log.level.as_str() };
    let quiet = "actix_server=warn,actix_web=warn,actix_http=warn,tungstenite=warn";
    let env = chosen_filters().unwrap_or_else(|| format!("{quiet},{level}"));
    let mut builder = env_logger::Builder::new();
    // h2 logs every frame, and headers carry tokens.
    builder.parse_filters("h2=warn,tracing::span=warn");
    builder.parse_filters(&env).format_timestamp_millis().format_target(false);
    builder.target(Target::Pipe(Box::new(Lines::default()))).write_style(say::style());
    if config.log.format == "json" {
        builder.format(write_json);
    }
    builder.build()
}

/// Writes one record as a line of JSON. Secrets are removed before escaping, which could hide them.
fn write_json(out: &mut Formatter, record: &Record<'_>) -> io::Result<()> {
    let line = json!({
        "time": out.timestamp_millis().to_string(),
        "level": record.level().as_str().to_ascii_lowercase(),
        "target": record.target(),
        "message": redact(&record.args().to_string()),
    });
    writeln!(out, "{line}")
}
