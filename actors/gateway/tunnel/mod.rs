//! TunnelActor wraps [`Tunnels`], by which a follower serves clients' connections. It has links of
//! its own, so that closing one disturbs no forwarded call.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::forward::Finished;
use quorate_core::tunnel::Tunnels;
use quorate_core::wire::forward::{Answer, Request};
use quorate_protocol::types::Moment;

use crate::gateway::forward::link::{LOCAL, Links};
use crate::gateway::forward::local::Local;
use crate::gateway::forward::{APPLIED, return_address};
use crate::messages::reply::{Answers, Connection, Outcome, Reply};
use crate::messages::{Answered, Bind, CountWaiting, Drain, PassOn, Returned, Share, Unbound};
use crate::node_status::level_exchange::draw;
use crate::peer_actor::dial_address::Dialler;
use quorate_core::replica::refusals::leaving;

mod bind_clients;
mod distance;

/// How often the route is checked while something waits.
const PAUSE: Duration = Duration::from_millis(10);
/// How often the route and the distances are checked otherwise.
const REST: Duration = Duration::from_secs(1);
/// The tag of a request whose answer is not needed.
const UNTAGGED: u64 = 0;

/// The actor that carries relayed connections to the leader.
pub(crate) struct TunnelActor {
    tunnels: Tunnels<(Reply, Share)>,
    local: Local,
    links: Links,
    /// Receives the answers from this node's own state machine.
    connection: Arc<Connection>,
    /// See [`Tunnels::prepare`].
    salt: u64,
    /// The connections whose `hello` waits, each with its time of arrival.
    applicants: Vec<(Moment, Bind)>,
    /// The connections of the open tunnel, by number.
    bound: BTreeMap<u64, Bound>,
    is_drain_due: bool,
    has_timer: bool,
}

struct Bound {
    unbound: Recipient<Unbound>,
    /// Whether the client wants to stay even if the leader is close.
    is_demanded: bool,
}

impl TunnelActor {
    /// Creates the actor whose address is `own`.
    pub(crate) fn new(own: Addr<Self>, local: Local, dialler: Dialler) -> Self {
        Self {
            tunnels: Tunnels::default(),
            links: Links::new(dialler, own.clone()),
            connection: return_address(own.recipient()),
            local,
            salt: draw(),
            applicants: Vec::new(),
            bound: BTreeMap::new(),
            is_drain_due: false,
            has_timer: false,
        }
    }

    /// Schedules one drain for all input that arrives together. Returns the time.
    fn wake(&mut self, ctx: &mut Context<Self>) -> Moment {
        if !std::mem::replace(&mut self.is_drain_due, true) {
            ctx.notify(Drain);
        }
        self.local.node_status.clock.now()
    }

    fn act(&mut self, ctx: &mut Context<Self>) {
        let now = self.local.node_status.clock.now();
        self.follow_leader(now);
        self.admit(now);
        let mut answers = Answers::default();
        for Finished { waiter: (reply, _), index, result } in self.tunnels.drain() {
            answers.add(reply, Outcome::at(index, result));
        }
        answers.send();
        let is_busy = self.tunnels.waiting() > 0 || !self.applicants.is_empty();
        if is_busy && !std::mem::replace(&mut self.has_timer, true) {
            ctx.run_later(PAUSE, |actor, ctx| {
                actor.has_timer = false;
                actor.act(ctx);
            });
        }
    }

    fn follow_leader(&mut self, now: Moment) {
        let write_delay = self.local.node_status.raft().write_delay;
        let receives_snapshot = self.local.node_status.transfers.receiving.copy().is_some();
        if self.tunnels.review(now, write_delay, receives_snapshot) {
            log::warn!("forward: relayed requests take too long: redirecting their clients");
        }
        let is_fit = self.tunnels.may_relay(now, self.local.node_status.is_kept_up());
        let route = self.links.route(now, || false).filter(|it| is_fit && it.connection != LOCAL);
        let Some(ended) = self.tunnels.follow(route) else { return };
        // Closing the link makes the leader forget the connections that it carried.
        self.links.close(ended);
        for bound in std::mem::take(&mut self.bound).into_values() {
            bound.unbound.do_send(Unbound);
        }
        self.tunnels.follow(route.filter(|route| route.connection != ended.connection));
    }

    fn transmit(&self, requests: Vec<(u64, Request)>) {
        if let Some(route) = self.tunnels.route() {
            self.links.send(route.leader, requests);
        }
    }
}

impl Actor for TunnelActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.run_interval(REST, |actor, ctx| {
            let now = actor.wake(ctx);
            actor.review_distances(now);
        });
    }
}

impl Handler<PassOn> for TunnelActor {
    type Result = ();
    fn handle(&mut self, PassOn { tunnel, requests }: PassOn, ctx: &mut Self::Context) {
        if self.local.node_status.shutdown_stage.is_stopping() {
            return requests.into_iter().for_each(|(_, reply, _)| reply.fail(leaving()));
        }
        let now = self.wake(ctx);
        self.follow_leader(now);
        let mut expected = Vec::new();
        let tagged = requests.into_iter().filter_map(|(mut request, reply, share)| {
            let tag = self.tunnels.send(now, tunnel, &request, (reply, share))?;
            expected.extend(self.tunnels.prepare(tag, &mut request, self.salt).map(|it| (tag, it)));
            Some((tag, request))
        });
        let tagged = tagged.collect();
        self.local.announcer.expect(&self.connection, expected);
        self.transmit(tagged);
    }
}

impl Handler<Returned> for TunnelActor {
    type Result = ();
    fn handle(&mut self, Returned { term, answers }: Returned, ctx: &mut Self::Context) {
        let now = self.wake(ctx);
        let take = |answer| self.tunnels.answered(now, answer, Some(term));
        if let Some(committed) = answers.into_iter().filter_map(take).max() {
            self.local.apply_up_to(committed, Reply::session(&self.connection, APPLIED));
        }
    }
}

impl Handler<Answered> for TunnelActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        let now = self.wake(ctx);
        for (tag, Outcome { index, result }) in outcomes {
            match tag {
                APPLIED => {
                    self.local.recall_missed(&self.connection, self.tunnels.applied(now, index));
                }
                tag => drop(self.tunnels.answered(now, Answer { tag, index, result }, None)),
            }
        }
    }
}

impl Handler<CountWaiting> for TunnelActor {
    type Result = usize;
    fn handle(&mut self, _: CountWaiting, ctx: &mut Self::Context) -> usize {
        self.act(ctx);
        self.tunnels.waiting()
    }
}

impl Handler<Drain> for TunnelActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.is_drain_due = false;
        self.act(ctx);
    }
}
