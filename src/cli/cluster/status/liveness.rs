//! Finds out whether a node that gives no status is running. `/readyz` needs no token and no leader.

use std::time::Duration;

use quorate_client::http::refusal::{Refusal, RefusalKind};
use quorate_tools::text::escape;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::no_status::{Cause, NoStatus};
use crate::cli::shared::connect::http_get;

/// What a running node says of itself.
enum Readiness {
    Ready,
    /// It has not yet taken over etcd's directory, and says why.
    Takeover(String),
    NotReady,
}

/// Why a running node has given no status.
pub(super) enum Explanation {
    /// The node is taking over from etcd. This says more than the error of the request.
    Takeover(String),
    Other(String),
}

/// A request that is sent only if the status is late or fails.
pub(super) struct LivenessProbe {
    /// Send on this to make the request at once. Drop it to cancel the request.
    hurry: oneshot::Sender<()>,
    task: JoinHandle<Option<Readiness>>,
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
    pub(super) async fn explain(self, error: &NoStatus) -> Option<Explanation> {
        if error.has(Cause::Tls) {
            return Some(Explanation::Other(error.to_string()));
        }
        let _ = self.hurry.send(());
        Some(match self.task.await.ok()?? {
            Readiness::Ready => Explanation::Other(error.to_string()),
            Readiness::Takeover(why) => Explanation::Takeover(escape(why.as_bytes())),
            Readiness::NotReady => {
                Explanation::Other(format!("it is not ready, and may have no leader: {error}"))
            }
        })
    }
}

/// Asks `/readyz`. `None` if no node answers.
fn readiness(address: &str, timeout: Duration) -> Option<Readiness> {
    let request = http_get(address, "/readyz").config().timeout_global(Some(timeout));
    match request.build().call() {
        Ok(mut answer) => {
            (answer.body_mut().read_to_string().ok()? == "ready\n").then_some(Readiness::Ready)
        }
        Err(error) => {
            let refusal = Refusal::of(&error)?;
            match refusal.kind() {
                RefusalKind::Takeover => Some(Readiness::Takeover(refusal.not_ready()?.to_owned())),
                RefusalKind::NotReady => Some(Readiness::NotReady),
                RefusalKind::Other => None,
            }
        }
    }
}
