//! Delivering a call's outcome, either to its future or to a shared queue.

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::Success;
use tokio::sync::{mpsc, oneshot};

use crate::error::{Error, result, stopped};
use crate::trace::{Attempts, Trace};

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

    pub(crate) fn reply(&self, tag: u64, has_effect: bool, trace: Trace) -> Reply {
        let attempts = trace.attempts();
        let entry = Entry { tag, has_effect, queue: self.sender.clone(), trace };
        Reply { to: Some(To::Queue(entry)), attempts }
    }
}

/// The destination of a call's outcome. If it is dropped unused, the caller gets an error.
#[derive(Debug)]
pub(crate) struct Reply {
    to: Option<To>,
    /// `None` unless the call is traced.
    attempts: Option<Attempts>,
}

#[derive(Debug)]
enum To {
    One(oneshot::Sender<Outcome>),
    Queue(Entry),
}

/// A call whose outcome goes to [`Outcomes`].
#[derive(Debug)]
struct Entry {
    tag: u64,
    has_effect: bool,
    queue: mpsc::UnboundedSender<Tagged>,
    trace: Trace,
}

impl Entry {
    fn deliver(mut self, result: Result<Success, Error>) {
        self.trace.end(&result);
        drop(self.queue.send((self.tag, result)));
    }
}

impl Reply {
    pub(crate) fn one(sender: oneshot::Sender<Outcome>, trace: &Trace) -> Self {
        Self { to: Some(To::One(sender)), attempts: trace.attempts() }
    }

    pub(crate) fn is_traced(&self) -> bool {
        self.attempts.is_some()
    }

    /// Notes that the call was sent to a node.
    pub(crate) fn count_attempt(&self) {
        if let Some(attempts) = &self.attempts {
            attempts.add_one();
        }
    }

    /// Delivers the outcome, or discards it if the caller has stopped waiting.
    pub(crate) fn send(mut self, outcome: Outcome) {
        match self.to.take() {
            Some(To::One(sender)) => drop(sender.send(outcome)),
            Some(To::Queue(entry)) => entry.deliver(result(outcome)),
            None => {}
        }
    }

    /// Reports why the call could not be submitted.
    pub(crate) fn refuse(mut self, error: Error) {
        if let Some(To::Queue(entry)) = self.to.take() {
            entry.deliver(Err(error));
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(To::Queue(entry)) = self.to.take() {
            let error = stopped(entry.has_effect);
            entry.deliver(Err(error));
        }
    }
}
