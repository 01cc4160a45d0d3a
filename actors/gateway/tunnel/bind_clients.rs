//! Binds clients' connections to the tunnel, and releases them.

use std::time::Duration;

use actix::prelude::*;
use quorate_core::tunnel::{Admission, Situation};
use quorate_core::wire::forward::Request;
use quorate_protocol::types::Moment;
use quorate_raft::Status;

use super::{Bound, TunnelActor, UNTAGGED, distance};
use crate::messages::{Bind, HelloAnswer, Unbind, Unbound};

impl TunnelActor {
    /// Decides on the connections that wait.
    pub(super) fn admit(&mut self, now: Moment) {
        if self.applicants.is_empty() {
            return;
        }
        let status = self.local.node_status.raft();
        let situation = self.situation(now, &status);
        for (since, bind) in std::mem::take(&mut self.applicants) {
            let is_beside = |ip| distance::is_beside(&status.membership, status.id, ip);
            let round_trip =
                if bind.from.is_some_and(is_beside) { Duration::ZERO } else { bind.round_trip };
            match situation.admit(bind.wish, round_trip, now.since(since)) {
                _ if !bind.unbound.connected() => {}
                Admission::Wait => self.applicants.push((since, bind)),
                Admission::Redirect => bind.reply.send(Err(self.local.node_status.not_leader())),
                Admission::Direct => bind.reply.send(Ok(HelloAnswer::Direct)),
                Admission::Through(tunnel) => {
                    log::debug!("client: connection {} is relayed to the leader", bind.connection);
                    let is_demanded = situation.is_demanded(bind.wish);
                    self.bound
                        .insert(bind.connection, Bound { unbound: bind.unbound, is_demanded });
                    bind.reply.send(Ok(HelloAnswer::Relayed { tunnel }));
                }
            }
        }
        if let Some(leader) = status.leader.filter(|_| !self.applicants.is_empty()) {
            self.links.prepare(now, leader);
        }
    }

    fn situation(&self, now: Moment, status: &Status) -> Situation {
        let node_status = &self.local.node_status;
        let has_store = node_status.store().is_known();
        Situation {
            node: status.id,
            leader: status.leader,
            distance: distance::to_leader(node_status, &status.membership, status.leader),
            is_possible: has_store && self.tunnels.may_relay(now, status.is_kept_up(now)),
            tunnel: self.tunnels.open().filter(|_| node_status.not_ready().is_none()),
        }
    }

    /// Keeps links to the distant voters ready, and sends clients to a leader that is close.
    pub(super) fn review_distances(&mut self, now: Moment) {
        let node_status = &self.local.node_status;
        let Status { membership, leader, .. } = Status::clone(&node_status.raft());
        for (peer, _) in distance::far_voters(node_status, &membership) {
            self.links.prepare(now, peer);
        }
        if distance::is_close(node_status, &membership, leader) {
            let needless = self.bound.values().filter(|bound| !bound.is_demanded);
            needless.for_each(|bound| bound.unbound.do_send(Unbound));
        }
    }
}

impl Handler<Bind> for TunnelActor {
    type Result = ();
    fn handle(&mut self, bind: Bind, ctx: &mut Self::Context) {
        let now = self.wake(ctx);
        self.applicants.push((now, bind));
    }
}

impl Handler<Unbind> for TunnelActor {
    type Result = ();
    fn handle(&mut self, Unbind(connection): Unbind, _: &mut Self::Context) {
        if self.bound.remove(&connection).is_some() {
            self.transmit(vec![(UNTAGGED, Request::Forget(connection))]);
        }
    }
}
