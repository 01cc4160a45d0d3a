//! Lets the program that runs a node see whether it is alive and ready.

use std::sync::{Arc, OnceLock};

use quorate_core::wire::client::{Admin, Failure};

use super::Running;
use crate::forward::Call;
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

    /// Gives the cluster this node's addresses, if it has others on record.
    ///
    /// # Errors
    /// If the cluster refuses the change, or cannot commit it.
    pub async fn record_addresses(&self) -> Result<(), Failure> {
        let Some(Running { parts, .. }) = self.0.get() else { return Ok(()) };
        let id = parts.settings.id;
        let peer = parts.settings.peer_advertise.clone();
        let client = parts.settings.client_advertise.clone();
        let members = parts.shared.view.members();
        if members.iter().any(|it| it.id == id && it.peer == peer && it.client == client) {
            return Ok(());
        }
        let admin = Admin::MoveMember { id, peer: Some(peer), client: Some(client) };
        parts.shared.execute(Call::Admin(admin)).await.result.map(drop)
    }
}
