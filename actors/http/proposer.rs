//! Hands the writes of HTTP requests to Raft. A busy node gathers them into batches, by the rule
//! in [`Gathering`].

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use actix::Addr;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::forward::gathering::{Gathering, LONGEST_WAIT};
use crate::messages::{Proposal, Propose};
use crate::raft::RaftActor;

/// The queue of writes that all connections share. `limits.http_requests` bounds it.
#[derive(Clone)]
pub(super) struct Proposer(Arc<Mutex<Batch>>);

/// Counts a write as unanswered until it is dropped.
pub(super) struct InFlight<'proposer>(&'proposer Proposer);

struct Batch {
    raft: Addr<RaftActor>,
    gathering: Gathering,
    proposals: Vec<Proposal>,
    /// Sends the proposals if no answer arrives first.
    timer: Option<JoinHandle<()>>,
}

impl Proposer {
    pub(super) fn new(raft: Addr<RaftActor>) -> Self {
        let batch = Batch { raft, gathering: Gathering::default(), proposals: vec![], timer: None };
        Self(Arc::new(Mutex::new(batch)))
    }

    pub(super) fn propose(&self, proposal: Proposal) -> InFlight<'_> {
        let mut batch = self.batch();
        batch.proposals.push(proposal);
        batch.gathering.arrived(1);
        if !batch.gathering.should_wait() {
            batch.send(0);
        } else if batch.timer.is_none() {
            batch.timer = Some(actix_rt::spawn(self.clone().send_later()));
        }
        InFlight(self)
    }

    async fn send_later(self) {
        sleep(LONGEST_WAIT).await;
        self.batch().send(0);
    }

    fn batch(&self) -> MutexGuard<'_, Batch> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.batch().send(1);
    }
}

impl Batch {
    fn send(&mut self, finished: usize) {
        self.gathering.drained(finished);
        if let Some(timer) = self.timer.take() {
            timer.abort();
        }
        if !self.proposals.is_empty() {
            self.raft.do_send(Propose(std::mem::take(&mut self.proposals)));
        }
    }
}
