//! Shows the progress and the warnings of work on a backup.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use quorate_backup::{Observer, Progress};

use crate::cli::args::Common;
use crate::cli::shared::output::warn;
use crate::cli::shared::say::say;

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

struct Bar(ProgressBar);

impl Progress for Bar {
    fn set(&self, done: u64) {
        self.0.set_position(done);
    }

    fn add(&self, more: u64) {
        self.0.inc(more);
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
