//! The `tracing` span of a call.
//!
//! A span has no key, value or error message, because those can hold secrets and personal data. It
//! begins and ends in the caller's task, so the client's task only counts its attempts.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use quorate_protocol::wire::client::{ErrorCode, Success};
use tracing::field::Empty;
use tracing::level_filters::LevelFilter;
use tracing::{Level, Span};

use crate::Error;

/// How often a call has been sent to a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct Attempts(Arc<AtomicU32>);

impl Attempts {
    pub(crate) fn add_one(&self) {
        self.0.fetch_add(1, Relaxed);
    }
}

/// A call's open span, if a subscriber wants one. Dropping it reports the call as cancelled.
#[derive(Debug, Default)]
pub(crate) struct Trace(Option<Box<(Span, Attempts)>>);

impl Trace {
    /// Begins a child of the current span. Without a subscriber, this only reads one atomic number.
    pub(crate) fn begin(operation: &'static str) -> Self {
        // Without a subscriber, the macro would offer the span to the `log` crate instead.
        if LevelFilter::current() < Level::INFO {
            return Self(None);
        }
        let span = tracing::info_span!(
            target: "quorate_client",
            "quorate.call",
            otel.name = operation,
            otel.kind = "client",
            otel.status_code = Empty,
            db.system.name = "quorate",
            db.operation.name = operation,
            db.response.status_code = Empty,
            quorate.attempts = Empty,
            quorate.outcome = Empty,
        );
        Self((!span.is_disabled()).then(|| Box::new((span, Attempts::default()))))
    }

    pub(crate) fn attempts(&self) -> Option<Attempts> {
        self.0.as_ref().map(|open| open.1.clone())
    }

    /// Ends the span with the call's result.
    pub(crate) fn end(&mut self, result: &Result<Success, Error>) {
        let Some(open) = &self.0 else { return };
        let (outcome, code) = match result {
            Ok(_) => return self.close("done"),
            Err(Error::NotExecuted { code, .. }) => ("refused", Some(code.as_str())),
            Err(Error::Compacted { .. }) => ("refused", Some(ErrorCode::Compacted.as_str())),
            Err(Error::Unreachable { .. }) => ("refused", Some("unreachable")),
            Err(Error::Unknown { .. }) => ("unknown", None),
        };
        open.0.record("otel.status_code", "error").record("db.response.status_code", code);
        self.close(outcome);
    }

    fn close(&mut self, outcome: &'static str) {
        if let Some(open) = self.0.take() {
            let (span, Attempts(attempts)) = *open;
            span.record("quorate.attempts", i64::from(attempts.load(Relaxed)));
            span.record("quorate.outcome", outcome);
        }
    }
}

impl Drop for Trace {
    fn drop(&mut self) {
        self.close("cancelled");
    }
}
