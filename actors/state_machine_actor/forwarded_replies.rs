//! The forwarded commands that this node answers as soon as it applies them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use quorate_core::forward;
use quorate_protocol::types::{Entry, Moment};
use quorate_protocol::wire::client::OpResult;
use tokio::sync::mpsc;

use crate::messages::reply::{Answers, Connection, Outcome, Reply};

/// The most bytes of commands that wait for the state machine. The leader answers any others.
const WAITING_BYTES: usize = 16 << 20;

type Waiter = (Arc<Connection>, u64);

/// Announces commands to the state machine, without waking its thread.
#[derive(Clone)]
pub(crate) struct Announcer {
    commands: mpsc::UnboundedSender<(Moment, Bytes, Waiter)>,
    waiting_bytes: Arc<AtomicUsize>,
}

impl Announcer {
    /// If this node applies the command successfully, `from` may get the result under `tag`. That
    /// can be before or after the leader's answer.
    pub(crate) fn expect(&self, now: Moment, command: &Bytes, from: &Arc<Connection>, tag: u64) {
        if self.waiting_bytes.load(Ordering::Relaxed) < WAITING_BYTES {
            self.waiting_bytes.fetch_add(command.len(), Ordering::Relaxed);
            drop(self.commands.send((now, command.clone(), (Arc::clone(from), tag))));
        }
    }
}

/// The state machine's side.
pub(super) struct Forwarded {
    pub(super) announcer: Announcer,
    announced: mpsc::UnboundedReceiver<(Moment, Bytes, Waiter)>,
    expected: forward::Forwarded<Waiter>,
}

impl Default for Forwarded {
    fn default() -> Self {
        let (commands, announced) = mpsc::unbounded_channel();
        let announcer = Announcer { commands, waiting_bytes: Arc::default() };
        Self { announcer, announced, expected: forward::Forwarded::default() }
    }
}

impl Forwarded {
    /// Whether the entries that are applied now need to be looked up.
    pub(super) fn are_expected(&mut self, now: Moment) -> bool {
        // `try_recv` alone would wait for a sender that is halfway through its send.
        while !self.announced.is_empty()
            && let Ok((sent, command, waiter)) = self.announced.try_recv()
        {
            self.announcer.waiting_bytes.fetch_sub(command.len(), Ordering::Relaxed);
            self.expected.expect(sent, &command, waiter);
        }
        self.expected.expire(now);
        !self.expected.is_empty()
    }

    /// Adds the entry's result to the answers, if it is expected.
    pub(super) fn applied(&mut self, entry: &Entry, result: OpResult, answers: &mut Answers) {
        if let Some((from, tag)) = self.expected.applied(entry, &result) {
            answers.add(Reply::session(&from, tag), Outcome { index: entry.index, result });
        }
    }
}
