//! Passes commands that the forwarder has no call for to the leader: a web page's opening and
//! closing of its own session. A command is sent again only after a refusal.

use std::collections::BTreeMap;
use std::time::Duration;

use actix::Handler;
use bytes::Bytes;
use quorate_core::forward::TIMEOUT;
use quorate_core::wire::client::{ErrorCode, Failure};
use quorate_core::wire::forward::{Answer, Request};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::{ForwardActor, link};
use crate::gateway::Shared;
use crate::messages::reply::{Outcome, Reply};
use crate::messages::{Proposal, Propose, Relay};

/// The pause after a refusal.
const PAUSE: Duration = Duration::from_millis(20);

impl Shared {
    /// Has the leader propose an encoded command.
    pub async fn relay(&self, command: Bytes) -> Result<Outcome, Failure> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let (reply, outcome) = oneshot::channel();
            self.forward.do_send(Relay { command: command.clone(), reply });
            let Ok(Ok(outcome)) = timeout(TIMEOUT, outcome).await else {
                let text = "the leader did not answer: the request may or may not take effect";
                return Err(Failure::new(ErrorCode::Timeout, text));
            };
            let code = outcome.result.as_ref().err().map(|failure| failure.code);
            let is_refused = matches!(code, Some(ErrorCode::NotLeader | ErrorCode::NoLeader));
            if !is_refused || Instant::now() >= deadline {
                return Ok(outcome);
            }
            sleep(PAUSE).await;
        }
    }
}

/// The relayed commands that wait for an answer.
#[derive(Default)]
pub(super) struct Relayed {
    count: u64,
    waiting: BTreeMap<u64, oneshot::Sender<Outcome>>,
}

impl Relayed {
    /// Returns the command's tag. Tags count down, so that they never meet the forwarder's.
    fn add(&mut self, reply: oneshot::Sender<Outcome>) -> u64 {
        self.waiting.retain(|_, reply| !reply.is_closed());
        self.count += 1;
        let tag = u64::MAX - self.count;
        self.waiting.insert(tag, reply);
        tag
    }

    /// Delivers the answer to a relayed command. Returns any other answer.
    pub(super) fn deliver(&mut self, answer: Answer) -> Option<Answer> {
        let Some(reply) = self.waiting.remove(&answer.tag) else { return Some(answer) };
        drop(reply.send(Outcome { index: answer.index, result: answer.result }));
        None
    }
}

impl Handler<Relay> for ForwardActor {
    type Result = ();
    fn handle(&mut self, Relay { command, reply }: Relay, _: &mut Self::Context) {
        let Some(route) = self.links.route(self.shared.view.clock.now(), || true) else {
            let text = "no leader could be reached: nothing was done";
            return Reply::once(reply).fail(Failure::new(ErrorCode::NoLeader, text));
        };
        if route.connection == link::LOCAL {
            let proposal = Proposal { command, reply: Reply::once(reply), place: None };
            return self.shared.raft.do_send(Propose(vec![proposal]));
        }
        let tag = self.relayed.add(reply);
        self.links.send(route.leader, vec![(tag, Request::Propose(command))]);
    }
}
