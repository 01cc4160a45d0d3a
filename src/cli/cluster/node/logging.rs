//! A node's logger, whose settings can change while the node runs.
//!
//! A logger of `env_logger` holds a lock while it writes. So the threads share only the filter, and
//! each writes through a logger of its own.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Instant;

use env_logger::fmt::Formatter;
use env_logger::{Logger, Target};
use log::{Level, LevelFilter, Log, Metadata, Record};
use quorate_net::secrets::redact;
use quorate_protocol::wire::client::shortened;
use quorate_sync::Published;
use serde_json::json;

use super::repeated_warnings::{RepeatedWarnings, Turn, WINDOW};
use crate::cli::shared::file_modes;
use crate::cli::shared::stderr::{self, Lines};
use crate::config::Config;

/// The target under which a node logs why it halts.
const HALT_TARGET: &str = "quorate_actors::runtime::fatal";

static LAST_LINE: LastLine = LastLine(AtomicBool::new(false));
static WARNINGS: LazyLock<RepeatedWarnings> =
    LazyLock::new(|| RepeatedWarnings::new(Instant::now()));

/// Keeps the reason for a halt as the log's last line, where operators look for it. Until the
/// process exits, other threads would report its effects, such as actix-server's "No workers".
struct LastLine(AtomicBool);

impl LastLine {
    fn admits(&self, target: &str) -> bool {
        if target == HALT_TARGET {
            self.0.store(true, Ordering::SeqCst);
            return true;
        }
        !self.0.load(Ordering::SeqCst)
    }
}

thread_local! {
    static TEXT: Logger = writer(false);
    static JSON: Logger = writer(true);
}

/// A handle to the logger of this process.
#[derive(Clone)]
pub(in crate::cli::cluster) struct NodeLog(Arc<Published<Settings>>);

struct Settings {
    /// Decides what is logged. It never writes.
    filter: Logger,
    is_json: bool,
}

impl Settings {
    fn write(&self, record: &Record<'_>) {
        let own = if self.is_json { &JSON } else { &TEXT };
        // A thread may still log after its locals are destroyed.
        if own.try_with(|writer| writer.log(record)).is_err() {
            writer(self.is_json).log(record);
        }
    }
}

impl NodeLog {
    /// Installs the logger. Call it once.
    pub(in crate::cli::cluster) fn install(config: &Config, verbose: bool) -> Self {
        file_modes::restrict_log();
        let settings = settings(config, verbose);
        log::set_max_level(settings.filter.filter());
        let handle = Self(Arc::new(Published::new(settings)));
        log::set_boxed_logger(Box::new(handle.clone())).expect("a node has no other logger");
        if chosen_filters().is_none() {
            super::library_logs::log_only_warnings();
        }
        handle
    }

    /// Applies new settings.
    pub(super) fn configure(&self, config: &Config, verbose: bool) {
        let settings = settings(config, verbose);
        log::set_max_level(settings.filter.filter());
        self.0.set(settings);
    }
}

impl Log for NodeLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        self.0.get().filter.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        let settings = self.0.get();
        if !settings.filter.matches(record) || !LAST_LINE.admits(record.target()) {
            return;
        }
        let text = message_of(record);
        let turn = match record.level() {
            Level::Warn => WARNINGS.count(Instant::now(), &text),
            Level::Error | Level::Info | Level::Debug | Level::Trace => Turn::Log,
        };
        let text = match turn {
            Turn::Log => text,
            Turn::LogLast => {
                format!("{text} (repeats are left out for up to {} s)", WINDOW.as_secs())
            }
            Turn::Skip => return,
        };
        let mut line = Record::builder();
        settings
            .write(&line.metadata(record.metadata().clone()).args(format_args!("{text}")).build());
    }

    fn flush(&self) {}
}

/// A record's text. Secrets are removed first, because a cut or an escape could hide them. An error is
/// the reason for a halt, so it stays whole.
fn message_of(record: &Record<'_>) -> String {
    let text = redact(&record.args().to_string());
    if record.level() == Level::Error { text } else { shortened(&text).into_owned() }
}

/// Many containers pass an unset variable as an empty string.
fn chosen_filters() -> Option<String> {
    std::env::var("RUST_LOG").ok().filter(|filters| !filters.trim().is_empty())
}

fn settings(config: &Config, verbose: bool) -> Settings {
    let level = if verbose { "debug" } else { config.log.level.as_str() };
    let quiet = "actix_server=warn,actix_web=warn,actix_http=warn,tungstenite=warn";
    let env = chosen_filters().unwrap_or_else(|| format!("{quiet},{level}"));
    let mut builder = env_logger::Builder::new();
    // h2 logs every frame, and headers carry tokens.
    builder.parse_filters("h2=warn,tracing::span=warn");
    Settings { filter: builder.parse_filters(&env).build(), is_json: config.log.format == "json" }
}

fn writer(is_json: bool) -> Logger {
    let mut builder = env_logger::Builder::new();
    builder.filter_level(LevelFilter::Trace).format_timestamp_millis().format_target(false);
    builder.target(Target::Pipe(Box::new(Lines))).write_style(stderr::style());
    if is_json {
        builder.format(write_json);
    }
    builder.build()
}

/// Writes one record as a line of JSON.
fn write_json(out: &mut Formatter, record: &Record<'_>) -> io::Result<()> {
    let line = json!({
        "time": out.timestamp_millis().to_string(),
        "level": record.level().as_str().to_ascii_lowercase(),
        "target": record.target(),
        "message": record.args().to_string(),
    });
    writeln!(out, "{line}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_that_quotes_long_input_is_shortened() {
        let input = "x".repeat(100_000);
        let args = format_args!("refused {input} from n2");
        let text = message_of(&Record::builder().level(Level::Warn).args(args).build());
        assert!(text.len() < 3_000 && text.ends_with("x from n2"));
    }

    #[test]
    fn nothing_is_logged_after_the_reason_for_a_halt() {
        let last_line = LastLine(AtomicBool::new(false));
        let targets = ["actix_server::accept", HALT_TARGET, "actix_server::accept"];
        assert_eq!(targets.map(|target| last_line.admits(target)), [true, true, false]);
    }
}
