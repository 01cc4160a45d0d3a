//! Simulates three nodes that forward their clients' writes ([`quorate_core::forward`]).
//!
//! Raft, the state machine and the forwarder are real. Links lose, delay and reorder messages;
//! nodes crash, freeze and are cut off; sessions expire, a token is revoked, and leaders refuse
//! writes. Disks and membership changes are left to [`world`](crate::world).

use std::time::Duration;

use quorate_core::forward::Call;
use quorate_core::kv::{Command, WriteOp};
use quorate_core::types::{Moment, NodeId};
use quorate_core::wire::client::AccessOp;

use crate::chance::Chance;
use checks::Checks;
use links::Links;
use server::{SESSION_TTL_MS, Server, TOKENS};

mod checks;
mod links;
mod server;

/// The short name of the claim.
pub const ID: &str = "F1";

/// What [`run`] checks.
pub const CLAIM: &str =
    "a forwarded write is executed at most once, its answer is true, and a failover only delays it";

const STEP: Duration = Duration::from_millis(10);
const FAILOVER_AT: Moment = Moment(3_000_000);
const CALLS_END: Moment = Moment(10_000_000);
/// By then every call has timed out, and every session has been idle for long enough.
const END: Moment = Moment(23_000_000);

/// The faults of a run. The fewer there are, the more is claimed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Faults {
    None,
    /// The leader crashes or freezes once.
    Failover,
    All,
}

/// How many calls got each kind of answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Answered with their result.
    pub executed: u64,
    /// Answered as not executed.
    pub refused: u64,
    /// Answered as unknown.
    pub unknown: u64,
}

/// Runs the simulation that a seed describes.
///
/// # Errors
/// A description of how [`CLAIM`] was violated.
pub fn run(seed: u64) -> Result<Tally, String> {
    let mut chance = Chance::stream(seed, "forwarding", 0, 0);
    let faults =
        chance.pick(&[Faults::None, Faults::Failover, Faults::All, Faults::All, Faults::All]);
    let mut cluster = Cluster {
        servers: (1..=3).map(|id| Server::new(NodeId(id), faults, &mut chance)).collect(),
        links: Links::new(seed, if faults == Faults::All { chance.pick(&[0, 2, 10]) } else { 0 }),
        checks: Checks::default(),
        now: Moment(0),
        chance,
        faults,
    };
    while cluster.now < END {
        cluster.step().map_err(|what| format!("at {} ms, {what}", cluster.now.0 / 1_000))?;
    }
    cluster.checks.at_end(&cluster.servers, faults)
}

struct Cluster {
    servers: Vec<Server>,
    links: Links,
    checks: Checks,
    now: Moment,
    chance: Chance,
    faults: Faults,
}

impl Cluster {
    fn step(&mut self) -> Result<(), String> {
        self.now = self.now + STEP;
        let now = self.now;
        match self.faults {
            Faults::Failover if now == FAILOVER_AT => self.strike(2, 100),
            Faults::All if now >= CALLS_END => self.links.heal(),
            Faults::All if self.chance.percent(1) => self.strike(9, 70),
            Faults::None | Faults::Failover | Faults::All => {}
        }
        for server in self.servers.iter_mut().filter(|server| now >= server.frozen_until) {
            while now < CALLS_END && self.chance.percent(6) {
                let number = self.checks.called(now, server.id);
                let op = WriteOp::Increment { key: checks::key(number), by: 1 };
                let token = self.chance.pick(&TOKENS);
                server.forwarder.submit(now, Call::Write { token, op }, number);
            }
            server.step(now, &mut self.links, &mut self.checks, &mut self.chance)?;
            self.checks.nothing_is_late(now, server)?;
        }
        Ok(())
    }

    /// Injects one of the first `kinds` faults, at the leader with the given probability.
    fn strike(&mut self, kinds: u64, leader_percent: u64) {
        let leader = self.servers.iter().position(Server::leads);
        let leader = leader.filter(|_| self.chance.percent(leader_percent));
        let place = leader.unwrap_or_else(|| self.chance.pick(&[0, 1, 2]));
        let Some(server) = self.servers.get_mut(place) else { return };
        let until = self.now + Duration::from_millis(self.chance.pick(&[300, 1_500, 3_000, 6_000]));
        server.is_spared = false;
        match self.chance.below(kinds) {
            0 => {
                self.checks.crashed(server.id);
                server.restart(until, &mut self.chance);
            }
            1 => server.frozen_until = until,
            2 => self.links.cut(server.id, until),
            3 => server.overloaded_until = until,
            4 => server.full_until = until,
            5 => self.servers.iter_mut().for_each(|server| server.connection += 1),
            6 => {
                let revoke = AccessOp::Revoke(server::token_name(TOKENS[2]));
                server.propose_itself(self.now, &server::access(revoke));
            }
            _ => {
                let expire = Command::Clock { advance_ms: SESSION_TTL_MS, renewed: Vec::new() };
                server.propose_itself(self.now, &expire);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forwarded_writes_get_true_answers_of_every_kind() {
        let run = |seed| run(seed).unwrap_or_else(|what| panic!("seed {seed}: {what}"));
        let tallies: Vec<Tally> = (0..30).map(run).collect();
        assert!(tallies.iter().any(|it| it.executed > 0 && it.refused > 0 && it.unknown > 0));
    }
}
