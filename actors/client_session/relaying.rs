//! The session's part in a connection that this node relays ([`quorate_core::relay`]).

use std::time::Duration;

use actix::prelude::*;
use quorate_core::types::Moment;
use quorate_core::wire::client::{Admin, Relay};
use quorate_core::wire::forward::Request;

use super::batch::Batch;
use super::{ClientSessionActor, Greeting, Phase};
use crate::forward::Call;
use crate::messages::reply::Reply;
use crate::messages::{Bind, Command, PassOn, Proposal, Question, Unbind, Unbound};

const CLOSE_CODE: u16 = 1012;
const CLOSE_REASON: &str = "the way to the leader has changed: connect again";
/// How long the last answers may take. A read may wait for entries that no longer arrive.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// Whether and how a connection is relayed.
pub(super) struct Relaying {
    opened: Moment,
    /// The time from the websocket's upgrade to the first `hello`.
    round_trip: Option<Duration>,
    pub(super) wish: Option<Relay>,
    pub(super) tunnel: Option<u64>,
}

impl Relaying {
    pub(super) fn new(opened: Moment) -> Self {
        Self { opened, round_trip: None, wish: None, tunnel: None }
    }

    pub(super) fn note_hello(&mut self, now: Moment, wish: Option<Relay>) {
        self.round_trip.get_or_insert(now.since(self.opened));
        self.wish = wish;
    }
}

impl ClientSessionActor {
    pub(super) fn is_relayed(&self) -> bool {
        self.relaying.tunnel.is_some()
    }

    /// Whether this connection's commands get to the leader.
    pub(super) fn reaches_leader(&self) -> bool {
        self.is_relayed() || self.shared.view.leads()
    }

    pub(super) fn bind(&mut self, wish: Relay, ctx: &mut Context<Self>) {
        let reply = self.reply(0, ctx);
        self.shared.tunnel.do_send(Bind {
            connection: self.connection,
            wish,
            from: self.from,
            round_trip: self.relaying.round_trip.unwrap_or_default(),
            unbound: ctx.address().recipient(),
            reply,
        });
    }

    pub(super) fn unbind(&mut self) {
        let is_binding = matches!(self.phase, Phase::Greeting(Greeting::Binds(_)));
        if self.relaying.tunnel.take().is_some() || is_binding {
            self.shared.tunnel.do_send(Unbind(self.connection));
        }
    }

    /// Sends a batch to the actors, and what needs the leader through the tunnel if there is one.
    pub(super) fn dispatch(&self, mut batch: Batch) {
        if let Some(tunnel) = self.relaying.tunnel {
            let connection = self.connection;
            let relayed = |Proposal { command, reply, place }| {
                (Request::Relay { connection, place, command }, reply)
            };
            let commands = batch.take_proposals().into_iter().map(relayed);
            let renewals =
                batch.renewals.drain(..).map(|(lease, reply)| (Request::Renew(lease), reply));
            self.pass_on(tunnel, commands.chain(renewals));
        }
        batch.send(&self.shared);
    }

    /// Asks for the status that the client would get if it had followed the leader.
    pub(super) fn status(&mut self, id: u64, batch: &mut Batch, ctx: &mut Context<Self>) {
        let reply = self.reply(id, ctx);
        match self.relaying.tunnel {
            Some(tunnel) => self.pass_on(tunnel, [(Request::Status, reply)]),
            None => batch.queries.push(Question::Status { reply }),
        }
    }

    pub(super) fn administer(&mut self, id: u64, admin: Admin, ctx: &mut Context<Self>) {
        let reply = self.reply(id, ctx);
        if self.is_relayed() {
            // The command may change the leader, which would end the tunnel before its answer.
            self.shared.submit(vec![(Call::Admin(admin), reply)]);
        } else {
            self.shared.raft.do_send(Command { what: admin.into(), reply });
        }
    }

    fn pass_on(&self, tunnel: u64, requests: impl IntoIterator<Item = (Request, Reply)>) {
        let counted = requests.into_iter().map(|(request, reply)| {
            let share = self.shared.relayed.add(request.command_bytes());
            (request, reply, share)
        });
        let requests: Vec<_> = counted.collect();
        if !requests.is_empty() {
            self.shared.tunnel.do_send(PassOn { tunnel, requests });
        }
    }
}

impl Handler<Unbound> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Unbound, ctx: &mut Self::Context) {
        self.end(CLOSE_CODE, CLOSE_REASON.to_owned());
        self.close_when_answered(ctx);
        ctx.run_later(LAST_ANSWERS, |session, ctx| {
            session.close(CLOSE_CODE, CLOSE_REASON);
            ctx.stop();
        });
    }
}
