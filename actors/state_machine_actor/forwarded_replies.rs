//! The forwarded commands that this node answers with its
//! [own results](quorate_core::forward::own_results).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use actix::Handler;
use quorate_core::forward::{self, Expected, recall_missed};
use quorate_protocol::types::{Entry, Moment};
use quorate_protocol::wire::client::OpResult;
use tokio::sync::mpsc;

use super::StateMachineActor;
use crate::messages::RecallMissed;
use crate::messages::reply::{Answers, Connection, Outcome, Reply};

/// Commands with their tags, and the return address of all.
type Announcement = (Arc<Connection>, Vec<(u64, Expected)>);

/// Announces commands to the state machine, without waking its thread.
#[derive(Clone)]
pub(crate) struct Announcer {
    commands: mpsc::UnboundedSender<Announcement>,
    /// Set after each announcement.
    has_news: Arc<AtomicBool>,
}

impl Announcer {
    /// If this node applies one of the commands successfully, `from` gets the result under its tag.
    /// That can be before or after the leader's answer. Call this before the commands are sent.
    pub(crate) fn expect(&self, from: &Arc<Connection>, commands: Vec<(u64, Expected)>) {
        if !commands.is_empty() {
            drop(self.commands.send((Arc::clone(from), commands)));
            self.has_news.fetch_or(true, Ordering::AcqRel);
        }
    }
}

/// The state machine's side.
pub(super) struct Forwarded {
    pub(super) announcer: Announcer,
    announced: mpsc::UnboundedReceiver<Announcement>,
    expected: forward::Forwarded<(Arc<Connection>, u64)>,
}

impl Default for Forwarded {
    fn default() -> Self {
        let (commands, announced) = mpsc::unbounded_channel();
        let announcer = Announcer { commands, has_news: Arc::default() };
        Self { announcer, announced, expected: forward::Forwarded::default() }
    }
}

impl Forwarded {
    /// Whether the entries that are applied now need to be looked up.
    pub(super) fn are_expected(&mut self, now: Moment) -> bool {
        // `try_recv` waits for a sender that is halfway through its send. With news it has to,
        // because a complete announcement may be queued behind that one.
        let has_news = self.announcer.has_news.swap(false, Ordering::AcqRel);
        while has_news && let Ok((from, commands)) = self.announced.try_recv() {
            for (tag, command) in commands {
                self.expected.expect(command, (Arc::clone(&from), tag));
            }
        }
        self.expected.sweep(now);
        !self.expected.is_empty()
    }

    /// Adds the entry's result to the answers, if it is expected.
    pub(super) fn applied(&mut self, entry: &Entry, result: &OpResult, answers: &mut Answers) {
        self.expected.applied(entry, result, |(from, tag)| {
            let outcome = Outcome::at(entry.index, result.clone());
            answers.add(Reply::session(&from, tag), outcome);
        });
    }
}

impl Handler<RecallMissed> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, RecallMissed(commands): RecallMissed, _: &mut Self::Context) {
        let mut answers = Answers::default();
        let state = self.state.read();
        for (command, reply) in commands {
            answers.add(reply, recall_missed(&self.parts.shared, &state, &command));
        }
        drop(state);
        answers.send();
    }
}
