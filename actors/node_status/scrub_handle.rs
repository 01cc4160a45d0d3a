//! How other threads report a damaged or wrong state to the scrub's thread, which rebuilds it.

use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use quorate_core::replica::Shared;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_state::kv::{Mismatch, StateMachine};

use crate::runtime::tasks;

/// A handle to the scrub's thread.
#[derive(Clone, Debug)]
pub struct ScrubHandle {
    shared: Arc<Shared>,
    thread: Arc<OnceLock<Thread>>,
}

impl ScrubHandle {
    pub(super) fn new(shared: &Arc<Shared>) -> Self {
        Self { shared: Arc::clone(shared), thread: Arc::default() }
    }

    /// The scrub's thread calls this when it starts.
    pub(crate) fn register_this_thread(&self) {
        self.thread.get_or_init(std::thread::current);
    }

    /// Wakes the scrub's thread, so that it saves a change of the quarantine without delay.
    pub(crate) fn wake(&self) {
        if let Some(thread) = self.thread.get() {
            thread.unpark();
        }
    }

    /// Takes the state out of service, and wakes the scrub's thread to rebuild it.
    pub(crate) fn note_damage(&self, cause: Mismatch) {
        self.shared.comparison.note_damage(cause);
        self.wake();
    }

    /// Checks a copy of the state that leaves the node as a snapshot or a backup. Call it once all
    /// of the copy is encoded, and before the last piece is sent. Damage takes the node's state out
    /// of service.
    ///
    /// # Errors
    /// If the copy is damaged or lacks a value. The last piece must then be left out.
    pub async fn verify(&self, copy: StateMachine) -> Result<(), Failure> {
        let scrub = self.clone();
        let verified = tasks::spawn_blocking(move || {
            if let Err(cause) = copy.verify() {
                scrub.note_damage(cause);
                return Err(cause);
            }
            if copy.has_lost_value() { Err("a value cannot be read from its file") } else { Ok(()) }
        });
        verified.await.unwrap_or(Err("it is stopping")).map_err(|cause| {
            let node = self.shared.node();
            let text = format!("node {node} cannot give a whole copy of its state: {cause}");
            Failure::new(ErrorCode::NoLeader, text)
        })
    }
}
