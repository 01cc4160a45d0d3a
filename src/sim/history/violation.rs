//! Violations of linearizability.

use std::fmt;

use super::{Operation, text_diagram};

/// The rules that a history must satisfy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Each answer follows from the writes before it.
    Answer,
    /// An operation that ended before a call has a lower index, or the same if the call is a read.
    RealTime,
    /// No two writes have the same index, and each answer has the type of its operation.
    Index,
    /// Each write raises the revision by one, and nothing else does.
    Revision,
    /// Each executed write was requested, ran once and agrees with the outcome that was reported.
    Execution,
    /// The check could not be finished within its budget. It counts as a failure.
    Decidable,
}

/// A broken rule, and the operations that show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The broken rule.
    pub rule: Rule,
    /// What is wrong, in one sentence.
    pub message: String,
    /// The operations involved, with the offending one last.
    pub operations: Vec<Operation>,
}

impl Violation {
    pub(super) fn new<'a>(
        rule: Rule,
        operations: impl IntoIterator<Item = &'a Operation>,
        message: impl Into<String>,
    ) -> Self {
        let operations = operations.into_iter().cloned().collect();
        Self { rule, message: message.into(), operations }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:?}: {}", self.rule, self.message)?;
        for operation in &self.operations {
            let key = operation.op.key().map_or(String::new(), text_diagram::text);
            writeln!(f, "  key {key}  {}", text_diagram::line(operation))?;
        }
        Ok(())
    }
}

impl std::error::Error for Violation {}
