//! Shows the progress and the warnings of the libraries, and acts on the process for them.

use std::any::Any;
use std::io;
use std::path::PathBuf;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use quorate_backup::{Observer, Progress};
use quorate_tools::Frontend;

use crate::cli::args::Common;
use crate::cli::cluster::node::systemd;
use crate::cli::shared::output::warn;
use crate::cli::shared::signal_cleanup::RemoveOnSignal;
use crate::cli::shared::stderr::say;

impl Observer for Common {
    fn warn(&self, text: &str) {
        warn(self.json(), text);
    }

    fn note(&self, text: &str) {
        if !self.quiet && !self.json() {
            say(text);
        }
    }

    fn step(&self, doing: &'static str, total: u64) -> Box<dyn Progress> {
        Box::new(Bar(bytes_bar(self, doing, total)))
    }

    fn records(&self, total: u64) -> Box<dyn Progress> {
        Box::new(Bar(bar(self, total)))
    }
}

impl Frontend for Common {
    fn warn_at_start(&self, text: &str) {
        warn(false, text);
    }

    fn set_service_status(&self, text: &str) {
        systemd::status(text);
    }

    fn remove_on_signal(
        &self,
        create: &mut dyn FnMut() -> io::Result<PathBuf>,
    ) -> io::Result<Box<dyn Any>> {
        Ok(Box::new(RemoveOnSignal::make(create)?.1))
    }
}

struct Bar(ProgressBar);

impl Progress for Bar {
    fn set(&self, done: u64) {
        self.0.set_position(done);
    }

    fn add(&self, more: u64) {
        self.0.inc(more);
    }

    fn set_remaining(&self, remaining: u64) {
        self.0.set_length(self.0.position().saturating_add(remaining));
    }
}

/// A progress bar that disappears when it is dropped.
pub(crate) fn bytes_bar(common: &Common, doing: &'static str, bytes: u64) -> ProgressBar {
    let style = ProgressStyle::with_template("{msg:>12} {bar:30} {percent:>3} %");
    let bar = bar(common, bytes).with_message(doing);
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
}

fn bar(common: &Common, records: u64) -> ProgressBar {
    let bar = ProgressBar::new(records).with_finish(ProgressFinish::AndClear);
    if common.json() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}
