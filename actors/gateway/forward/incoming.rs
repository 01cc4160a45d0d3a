//! The accepting side of a connection on which another member forwards requests.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_core::gateway::check_forwarded;
use quorate_core::wire::forward::{Decoder, Request};
use quorate_protocol::types::NodeId;

use super::WINDOW;
use super::local::Local;
use super::unsent_answers::UnsentAnswers;
use crate::messages::Expedite;
use crate::messages::reply::{Connection, Reply};
use crate::node_status::level_exchange::draw;
use crate::runtime::sockets::websocket::WebSocket;

/// No more requests are read from a connection while this many are unanswered.
const MOST_UNANSWERED: usize = 65_536;

/// Executes requests and sends back their answers. No request is read while an answer waits for
/// the socket. Returns why the connection ended.
pub(crate) async fn serve(
    local: &Local,
    window: u64,
    peer: NodeId,
    socket: &mut WebSocket,
    is_member: impl AsyncFn() -> bool,
) -> String {
    let (mut unsent, answers) = UnsentAnswers::new(local.node_status.pool());
    let own =
        Arc::new(Connection { number: draw(), window: WINDOW, answers, takes_short_answers: true });
    let window = window.max(WINDOW);
    let mut senders = Senders { own, window, relayed: BTreeMap::new() };
    let mut decoder = Decoder::default();
    let mut unanswered = 0;
    let mut judged = None;
    loop {
        tokio::select! {
            biased;
            batch = unsent.next() => {
                let term = local.node_status.raft().term;
                match unsent.send(batch, term, &socket.sender).await {
                    Ok(count) => unanswered -= count,
                    Err(why) => return why.to_owned(),
                }
            }
            frame = socket.next_binary(), if unanswered < MOST_UNANSWERED => {
                let requests = match frame.map(|frame| decoder.requests(&frame)) {
                    Ok(Ok(requests)) => requests,
                    Ok(Err(error)) => return error.to_string(),
                    Err(ended) => return ended.to_string(),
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
                    Arc::new(Connection {
                        number: draw(),
                        window: self.window,
                        answers,
                        ..*self.own
                    })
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
