//! The accepting side of a connection on which another member forwards requests.

use actix::prelude::*;
use actix_ws::{AggregatedMessageStream, Session};
use quorate_core::types::NodeId;
use quorate_core::wire::forward::{Answer, Decoder, Encoder};
use tokio::sync::mpsc;

use super::leader;
use crate::gateway::Shared;
use crate::messages::reply::Outcome;
use crate::messages::{Answered, Expedite};
use crate::runtime::tasks;
use crate::sockets::next_frame;

/// No more requests are read from a connection while this many are unanswered.
const MOST_UNANSWERED: usize = 65_536;

/// Executes requests and sends back their answers. Returns why the connection ended.
pub async fn serve(
    shared: &Shared,
    peer: NodeId,
    session: &mut Session,
    stream: &mut AggregatedMessageStream,
    is_member: impl Fn() -> bool,
) -> String {
    let (sender, mut answered) = mpsc::unbounded_channel();
    let from = leader::return_address(tasks::start(Mailbox(sender)).recipient());
    let mut encoder = Encoder::default();
    let mut decoder = Decoder::default();
    let mut relayed = leader::RelayedConnections::new();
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
                let term = shared.view.lock().term;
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
                let changed = shared.view.members_changed();
                if judged.replace(changed) != Some(changed) && !is_member() {
                    return "it is not a member".to_owned();
                }
                unanswered += requests.len();
                leader::execute_for(shared, &from, &mut relayed, requests);
                if shared.view.round_trips.is_distant(peer) {
                    shared.raft.do_send(Expedite);
                }
            }
        }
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
