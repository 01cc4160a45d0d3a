//! Delivering a call's outcome, either to its future or to a shared queue.

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::Success;
use tokio::sync::{mpsc, oneshot};

use crate::error::{Error, result, stopped};

/// The tag passed to [`Client::submit_to`](crate::Client::submit_to), and the call's result.
pub type Tagged = (u64, Result<Success, Error>);

/// A queue of outcomes, for programs with many calls in flight. A future costs an allocation and a
/// wake-up per call, whereas this queue needs one wake-up per batch of outcomes.
///
/// The queue has no limit of its own: it holds one outcome per submitted call until that is taken.
#[derive(Debug)]
pub struct Outcomes {
    sender: mpsc::UnboundedSender<Tagged>,
    receiver: mpsc::UnboundedReceiver<Tagged>,
}

impl Default for Outcomes {
    fn default() -> Self {
        let (sender, receiver) = mpsc::unbounded_channel();
        Self { sender, receiver }
    }
}

impl Outcomes {
    /// An empty queue.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Waits for outcomes, appends up to `most` of them to `into`, and returns their number. Waits
    /// forever if no call is in flight. Dropping the future loses no outcomes.
    pub async fn take(&mut self, into: &mut Vec<Tagged>, most: usize) -> usize {
        self.receiver.recv_many(into, most).await
    }

    pub(crate) fn reply(&self, tag: u64, has_effect: bool) -> Reply {
        Reply(Some(To::Queue { tag, has_effect, queue: self.sender.clone() }))
    }
}

/// The destination of a call's outcome. If it is dropped unused, the caller gets an error.
#[derive(Debug)]
pub(crate) struct Reply(Option<To>);

#[derive(Debug)]
enum To {
    One(oneshot::Sender<Outcome>),
    Queue { tag: u64, has_effect: bool, queue: mpsc::UnboundedSender<Tagged> },
}

impl Reply {
    pub(crate) fn one(sender: oneshot::Sender<Outcome>) -> Self {
        Self(Some(To::One(sender)))
    }

    /// Delivers the outcome, or discards it if the caller has stopped waiting.
    pub(crate) fn send(mut self, outcome: Outcome) {
        match self.0.take() {
            Some(To::One(sender)) => drop(sender.send(outcome)),
            Some(To::Queue { tag, queue, .. }) => drop(queue.send((tag, result(outcome)))),
            None => {}
        }
    }

    /// Reports why the call could not be submitted.
    pub(crate) fn refuse(mut self, error: Error) {
        if let Some(To::Queue { tag, queue, .. }) = self.0.take() {
            drop(queue.send((tag, Err(error))));
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(To::Queue { tag, has_effect, queue }) = self.0.take() {
            drop(queue.send((tag, Err(stopped(has_effect)))));
        }
    }
}
