//! Lets the program that runs a node see whether it is alive and ready.

use std::sync::{Arc, OnceLock};

use super::Running;
use crate::messages::CountWaiting;

/// A handle to the node that [`super::run`] starts.
#[derive(Clone, Default)]
pub struct Probe(pub(super) Arc<OnceLock<Running>>);

/// The state of a node whose Raft loop has just answered.
#[derive(Debug)]
pub struct Alive {
    /// Why the node is not ready, as `/readyz` reports it.
    pub not_ready: Option<String>,
    /// Whether the node leads.
    pub leads: bool,
    /// Whether the node knows a leader.
    pub has_leader: bool,
}

impl Probe {
    /// Waits for an answer from the Raft loop, so it never returns while that loop is stuck.
    /// Returns `None` if the actors are not running.
    pub async fn check(&self) -> Option<Alive> {
        let running = self.0.get()?;
        running.raft.send(CountWaiting).await.ok()?;
        let view = &running.parts.shared.view;
        Some(Alive {
            not_ready: view.not_ready(),
            leads: view.leads(),
            has_leader: view.leader().is_some(),
        })
    }
}
