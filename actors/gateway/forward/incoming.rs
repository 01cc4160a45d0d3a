//! The accepting side of a connection on which another member forwards requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::prelude::*;
use actix_ws::{AggregatedMessageStream, Session};
use quorate_core::gateway::check_forwarded;
use quorate_core::wire::forward::{Answer, Decoder, Encoder, Request};
use quorate_protocol::types::NodeId;
use tokio::sync::mpsc;

use super::local::Local;
use super::return_address;
use crate::messages::reply::{Connection, Outcome, Reply};
use crate::messages::{Answered, Expedite};
use crate::runtime::sockets::next_frame;
use crate::runtime::tasks;
use crate::shared::node_status::level_exchange::draw;

/// No more requests are read from a connection while this many are unanswered.
const MOST_UNANSWERED: usize = 65_536;

/// Executes requests and sends back their answers. Returns why the connection ended.
pub(crate) async fn serve(
    local: &Local,
    window: u64,
    peer: NodeId,
    session: &mut Session,
    stream: &mut AggregatedMessageStream,
    is_member: impl AsyncFn() -> bool,
) -> String {
    let (sender, mut answered) = mpsc::unbounded_channel();
    let own = return_address(tasks::start(Mailbox(sender)).recipient());
    let window = window.max(own.window);
    let mut senders = Senders { own, window, relayed: BTreeMap::new() };
    let mut encoder = Encoder::default();
    let mut decoder = Decoder::default();
    let mut unanswered = 0;
    let mut judged = None;
    loop {
        tokio::select! {
            biased;
            Some(Answered(mut outcomes)) = answered.recv() => {
                while let Ok(Answered(more)) = answered.try_recv() {
                    outcomes.extend(more);
                }
                unanswered -= outcomes.len();
                let term = local.node_status.raft().term;
                for message in encoder.answers(term, outcomes.into_iter().map(answer)) {
                    if session.binary(message).await.is_err() {
                        return "closed".to_owned();
                    }
                }
            }
            frame = next_frame(session, stream), if unanswered < MOST_UNANSWERED => {
                let requests = match frame.and_then(|frame| decoder.requests(&frame)) {
                    Ok(requests) => requests,
                    Err(why) => return why,
                };
                let changed = local.node_status.leadership.members_changed();
                if judged.replace(changed) != Some(changed) && !is_member().await {
                    return "it is not a member".to_owned();
                }
                unanswered += requests.len();
                local.execute(requests.into_iter().filter_map(|request| senders.accept(request)));
                if local.node_status.peers.round_trips.is_distant(peer) {
                    local.raft.do_send(Expedite);
                }
            }
        }
    }
}

/// The return addresses of one lane. RaftActor keeps writes in order per return address.
struct Senders {
    /// For the other node's own requests.
    own: Arc<Connection>,
    /// One for each connection that the other node relays, by the connection's number on that node.
    relayed: BTreeMap<u64, Arc<Connection>>,
    window: u64,
}

impl Senders {
    /// Gives a request its reply handle, or refuses it.
    fn accept(&mut self, (tag, request): (u64, Request)) -> Option<(Request, Reply)> {
        let (to, checked) = match &request {
            Request::Ordered { connection, command, .. } => {
                let to = self.relayed.entry(*connection).or_insert_with(|| {
                    let answers = self.own.answers.clone();
                    Arc::new(Connection { number: draw(), window: self.window, answers })
                });
                (&*to, check_forwarded(command))
            }
            Request::Propose(command) => (&self.own, check_forwarded(command)),
            Request::Forget(connection) => {
                self.relayed.remove(connection);
                (&self.own, Ok(()))
            }
            Request::Renew(_) | Request::Admin(_) | Request::Status => (&self.own, Ok(())),
        };
        let reply = Reply::session(to, tag);
        if let Err(failure) = checked {
            reply.fail(failure);
            return None;
        }
        Some((request, reply))
    }
}

fn answer((tag, Outcome { index, result }): (u64, Outcome)) -> Answer {
    Answer { tag, index, result }
}

/// Passes answers to the connection's task. It stops when the last reply handle is gone.
struct Mailbox(mpsc::UnboundedSender<Answered>);

impl Actor for Mailbox {
    type Context = Context<Self>;
}

impl Handler<Answered> for Mailbox {
    type Result = ();
    fn handle(&mut self, answered: Answered, _: &mut Self::Context) {
        drop(self.0.send(answered));
    }
}
