//! The log of every command except `node`.

use log::{Level, Log, Metadata, Record};
use quorate_client::{OTHER_CLUSTER_LOG, TOKEN_LOG};

use crate::cli::args::Common;
use crate::cli::shared::{output, stderr};

/// The targets of the client's warnings that are shown like the command's own.
const WARNINGS: [&str; 2] = [OTHER_CLUSTER_LOG, TOKEN_LOG];

struct ClientLog {
    rest: env_logger::Logger,
    json: bool,
}

pub(crate) fn start(common: &Common) {
    let level = if common.verbose { "debug" } else { "error" };
    let lines = env_logger::Target::Pipe(Box::new(stderr::Lines));
    let mut builder = env_logger::Builder::new();
    let rest = builder.parse_filters(level).target(lines).write_style(stderr::style()).build();
    log::set_max_level(rest.filter().max(Level::Warn.to_level_filter()));
    let logger = ClientLog { rest, json: common.json() };
    log::set_logger(Box::leak(Box::new(logger))).expect("a process runs one command");
}

impl Log for ClientLog {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        WARNINGS.contains(&metadata.target()) || self.rest.enabled(metadata)
    }

    fn log(&self, record: &Record<'_>) {
        if WARNINGS.contains(&record.target()) {
            return output::warn(self.json, &record.args().to_string());
        }
        self.rest.log(record);
    }

    fn flush(&self) {
        self.rest.flush();
    }
}
