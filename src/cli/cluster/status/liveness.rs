//! Finds out whether a node that gives no status is running. `/readyz` needs no token and no leader.

use std::time::Duration;

use quorate_tools::http::refusal::{Refusal, TAKEOVER};
use quorate_tools::text::escape;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::cli::shared::connect::http_get;

/// Fragments of the error messages that only a running node can cause.
const REFUSALS: [&str; 4] =
    ["its certificate", "asks for a certificate", "encrypted connections only", "speaks no TLS"];

/// Whether a node has answered, but TLS has failed.
pub(super) fn is_tls_failure(error: &str) -> bool {
    REFUSALS.iter().any(|sign| error.contains(sign))
}

/// A request that is sent only if the status is late or fails.
pub(super) struct LivenessProbe {
    /// Send on this to make the request at once. Drop it to cancel the request.
    hurry: oneshot::Sender<()>,
    task: JoinHandle<Option<Result<(), String>>>,
}

impl LivenessProbe {
    /// Prepares the request, so that it ends within `timeout`.
    pub(super) fn ask(address: &str, timeout: Duration) -> Self {
        let address = address.to_owned();
        let (hurry, hurried) = oneshot::channel();
        let task = tokio::spawn(async move {
            tokio::time::timeout(timeout / 4, hurried).await.unwrap_or(Ok(())).ok()?;
            tokio::task::spawn_blocking(move || readiness(&address, timeout / 2)).await.ok()?
        });
        Self { hurry, task }
    }

    /// Why the node gave `error` instead of its status; `None` if it does not seem to run.
    pub(super) async fn explain(self, error: &str) -> Option<String> {
        if is_tls_failure(error) {
            return Some(error.to_owned());
        }
        let _ = self.hurry.send(());
        Some(match self.task.await.ok()?? {
            Ok(()) => error.to_owned(),
            Err(why) if why.starts_with(TAKEOVER) => escape(why.as_bytes()),
            Err(_) => format!("it is not ready, and may have no leader: {error}"),
        })
    }
}

/// Whether the node is ready, or why not. `None` if no node answers.
fn readiness(address: &str, timeout: Duration) -> Option<Result<(), String>> {
    let request = http_get(address, "/readyz").config().timeout_global(Some(timeout));
    match request.build().call() {
        Ok(mut answer) => (answer.body_mut().read_to_string().ok()? == "ready\n").then_some(Ok(())),
        Err(error) => Refusal::of(&error)?.not_ready().map(|why| Err(why.to_owned())),
    }
}
