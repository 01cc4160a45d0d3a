//! L5: after healing, an idle client keeps its connection and its session.

use quorate_protocol::types::{NodeId, SessionId, Term};

use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::world::World;

/// A client that connects at the end of the run and makes no calls.
const NEWCOMER: u64 = 1_000_001;

/// A client that has no reason to leave its node.
struct Settled {
    client: u64,
    conn: u64,
    /// 0 for a client that only watches.
    session: u64,
}

impl World {
    /// Lets the plan's idle time pass. `well` lists the healed members.
    pub(crate) fn idle(&mut self, leader: NodeId, well: &[NodeId]) {
        let term = self.term_led_by(leader);
        let chance = Chance::stream(self.cluster.plan.seed, "newcomer", 0, 0);
        self.clients.add_client_of(&mut self.cluster, NEWCOMER, vec![format!("n{leader}")], chance);
        // First let clients recover from the faults, for example from an answer that never arrives.
        self.until(
            self.cluster.now + (self.cluster.plan.workload.silence_ms + 500) * 1_000,
            |_| false,
        );
        let settled: Vec<Settled> = self
            .clients
            .ends
            .keys()
            .filter_map(|client| self.settled(*client, leader, well))
            .collect();
        self.until(self.cluster.now + self.cluster.plan.idle_ms * 1_000, |_| false);
        // A change of members that was still under way may have brought another leader.
        if term.is_none() || self.term_led_by(leader) != term {
            return;
        }
        if !settled.iter().any(|settled| settled.client == NEWCOMER) {
            return self
                .cluster
                .observer
                .violated("L5", "a new client has no session at the leader");
        }
        for Settled { client, conn, session } in settled {
            // A watch on quiet keys may still be looking for a node that has its revision.
            let has_left = self.clients.ends.get(&client).and_then(|end| end.conn) != Some(conn);
            if has_left && !self.cluster.compacted_on.contains(&conn) {
                self.cluster
                    .observer
                    .violated("L5", format!("idle client {client} lost its connection"));
            }
            if session != 0 && !self.has_session(leader, session) {
                self.cluster
                    .observer
                    .violated("L5", format!("idle client {client} lost its session"));
            }
            self.cluster.observer.sometimes(Sometimes::IdleClientStayed);
        }
    }

    fn settled(&self, client: u64, leader: NodeId, well: &[NodeId]) -> Option<Settled> {
        let conn = self.clients.ends.get(&client)?.conn?;
        let known = self.cluster.conns.get(&conn).filter(|known| !known.mute && !known.deaf)?;
        let session = SessionId::or_zero(known.connection.as_ref()?.session()?);
        let is_served = match session {
            0 => well.contains(&known.node),
            _ => known.node == leader && self.has_session(leader, session),
        };
        is_served.then_some(Settled { client, conn, session })
    }

    fn has_session(&self, node: NodeId, session: u64) -> bool {
        let process = self.cluster.machine(node).process.as_ref();
        process.is_some_and(|process| process.state.session_exists(session))
    }

    fn term_led_by(&self, node: NodeId) -> Option<Term> {
        self.cluster.machine(node).term().filter(|_| self.cluster.machine(node).leads())
    }
}
