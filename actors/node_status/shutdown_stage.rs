//! The stages of a planned stop.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::watch::Sender;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    #[default]
    Serving,
    Announced,
    Leaving,
}

/// How far a planned stop has come.
#[derive(Debug, Default)]
pub struct ShutdownStage {
    stage: Sender<Stage>,
    is_stopping: AtomicBool,
}

impl ShutdownStage {
    /// Makes the probes say that the node is not ready, so that load balancers avoid it.
    pub fn announce(&self) {
        self.stage.send_replace(Stage::Announced);
    }

    /// Asks the connected clients to go elsewhere.
    pub fn leave(&self) {
        self.stage.send_replace(Stage::Leaving);
    }

    /// Notes that the node takes no more requests.
    pub(crate) fn stop(&self) {
        self.is_stopping.store(true, Ordering::SeqCst);
    }

    /// Whether the node takes no more requests.
    #[must_use]
    pub fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::SeqCst)
    }

    /// Whether the stop has begun.
    #[must_use]
    pub fn is_announced(&self) -> bool {
        *self.stage.borrow() >= Stage::Announced
    }

    /// Whether clients must go elsewhere.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        *self.stage.borrow() == Stage::Leaving
    }

    /// Completes when clients must go elsewhere.
    pub async fn leaving(&self) {
        drop(self.stage.subscribe().wait_for(|stage| *stage == Stage::Leaving).await);
    }
}
