//! Collects and prints the findings of `doctor`, as text or JSON.

use std::fmt::Display;

use serde_json::{Value, json};

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, print_line};

/// The findings so far. Text is printed immediately; JSON is printed as one object at the end.
pub(super) struct Findings {
    json: bool,
    notes: Vec<String>,
    /// The problems found, each with advice.
    pub(super) problems: Vec<String>,
}

impl Findings {
    pub(super) fn new(common: &Common) -> Self {
        Self { json: common.json(), notes: vec![], problems: vec![] }
    }

    /// Records an observation, which need not be a problem.
    pub(super) fn note(&mut self, line: impl Display) -> Result<(), Failed> {
        if !self.json {
            return print_line(line);
        }
        self.notes.push(line.to_string());
        Ok(())
    }

    /// Prints the result, and fails with `code` if there are problems. `details` holds extra JSON
    /// fields.
    pub(super) fn finish(self, mut details: Value, fine: &str, code: i32) -> Result<(), Failed> {
        let ok = self.problems.is_empty();
        if self.json {
            details["ok"] = json!(ok);
            details["problems"] = json!(self.problems);
            details["notes"] = json!(self.notes);
            print_line(details)?;
        } else if ok {
            print_line(fine)?;
        }
        // Scripts split the message at semicolons, so each line ends in one.
        let separator = if self.json { "; " } else { ";\n" };
        if ok { Ok(()) } else { Err(Failed::new(code, "unhealthy", self.problems.join(separator))) }
    }
}
