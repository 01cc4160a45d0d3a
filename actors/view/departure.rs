//! The first stages of a planned stop, in which the node still serves.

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
pub struct Departure(Sender<Stage>);

impl Departure {
    /// Makes the probes say that the node is not ready, so that load balancers avoid it.
    pub fn announce(&self) {
        self.0.send_replace(Stage::Announced);
    }

    /// Asks the connected clients to go elsewhere.
    pub fn leave(&self) {
        self.0.send_replace(Stage::Leaving);
    }

    /// Whether the stop has begun.
    #[must_use]
    pub fn is_announced(&self) -> bool {
        *self.0.borrow() >= Stage::Announced
    }

    /// Whether clients must go elsewhere.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        *self.0.borrow() == Stage::Leaving
    }

    /// Completes when clients must go elsewhere.
    pub async fn leaving(&self) {
        drop(self.0.subscribe().wait_for(|stage| *stage == Stage::Leaving).await);
    }
}
