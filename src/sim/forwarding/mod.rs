//! Simulates a cluster in which every member serves clients: it forwards their writes
//! ([`quorate_core::forward`]) and speaks etcd's API ([`quorate_etcd`]).
//!
//! The replica, the state machine, the forwarder, the watches and the translation of etcd's API
//! are real.
//! Time passes in steps, and all clocks are exact, so bounds in time can be checked closely. Faults
//! of files and clocks are left to [`world`](crate::world).
//!
//! | File | Job |
//! |---|---|
//! | `server.rs`, `process.rs` | a node: its forwarder; its replica and state |
//! | `disk.rs`, `links.rs`, `faults.rs`, `saboteur.rs` | the surroundings, and what goes wrong in them |
//! | `checks.rs` | F1, F2 |
//! | `etcd/` | the clients of etcd's API, E1 and E2 |
//! | `timers.rs` | Raft's part of T1 |

use std::time::Duration;

use quorate_core::types::{Membership, Moment, NodeId};

use crate::chance::Chance;
use crate::coverage::Coverage;
use crate::invariants::Violation;
use crate::known::is_quorum;
use checks::Checks;
use etcd::Timeline;
use faults::Faults;
use links::Links;
use saboteur::Saboteur;
use server::Server;

mod checks;
mod disk;
mod etcd;
mod faults;
mod links;
mod process;
mod saboteur;
mod server;
mod timers;

/// The id and the sentence of each claim that only [`run`] checks.
pub const CLAIMS: [(&str, &str); 5] = [
    (
        "F1",
        "a forwarded write is executed at most once, its answer is true, and a failover or a \
         change of members only delays it",
    ),
    ("F2", "a read with a maximum age misses no write that is older than that"),
    ("E1", "one moment during each call of etcd's API explains its whole answer and its effect"),
    (
        "E2",
        "a stream of etcd's API gets each event once, in order and with its whole revision, and \
         its progress reports are true",
    ),
    ("T1", "a node's timers fire neither early nor late"),
];

const STEP: Duration = Duration::from_millis(10);
const CALLS_END: Moment = Moment(10_000_000);
/// By then every call has timed out, and every session has been idle for long enough. Calls take
/// longer once writes have been slow.
const END: Moment = Moment(23_000_000);

type Checked = Result<(), Violation>;

fn violated<T>(claim: &str, what: String) -> Result<T, Violation> {
    Err(Violation { invariant: claim.to_owned(), what })
}

/// Runs the simulation that a seed describes, and counts the situations that it reaches.
///
/// # Errors
/// The first claim that does not hold.
///
/// # Panics
/// If an assertion of the core fails.
pub fn run(seed: u64, coverage: &mut Coverage) -> Result<(), Violation> {
    let mut chance = Chance::stream(seed, "forwarding", 0, 0);
    let faults = Faults::draw(&mut chance);
    let voters = chance.pick(&[3, 3, 5]);
    let spares = faults.spares(&mut chance);
    let loss_percent = if faults == Faults::All { chance.pick(&[0, 2, 10]) } else { 0 };
    let mut saboteur = Saboteur::new(&mut chance);
    let server = |id| Server::first(NodeId(id), voters, faults, &mut chance);
    let mut servers: Vec<Server> = (1..=voters + spares).map(server).collect();
    let mut scene = Scene {
        now: Moment(0),
        faults,
        chance,
        links: Links::new(seed, loss_percent),
        checks: Checks::default(),
        timeline: Timeline::default(),
        memberships: vec![disk::founders(voters)],
        coverage,
    };
    while scene.now < END + scene.checks.write_delay * 8 {
        scene.now = scene.now + STEP;
        saboteur.step(&mut servers, &mut scene);
        scene.step(&mut servers).map_err(|Violation { invariant, what }| {
            let what = format!("at {} ms, with {voters} voters, {what}", scene.now.0 / 1_000);
            Violation { invariant, what }
        })?;
    }
    let states = servers.iter().map(|server| &server.process.state);
    let state = states.max_by_key(|state| state.applied()).expect("there are nodes");
    let busy = servers.iter().filter(|server| server.forwarder.pause().is_some());
    let busy: Vec<NodeId> = busy.map(|server| server.id).collect();
    scene.checks.at_end(state, &busy, faults)?;
    scene.timeline.at_end()?;
    servers.iter().try_for_each(|server| server.etcd.at_end(&server.process, &scene.timeline))
}

/// The client that waits for the forwarder, by the number of its call.
#[derive(Clone, Copy, Debug)]
enum Waiter {
    Counter(u64),
    Etcd(u64),
}

/// Everything outside the nodes.
struct Scene<'a> {
    now: Moment,
    faults: Faults,
    chance: Chance,
    links: Links,
    checks: Checks,
    timeline: Timeline,
    /// Each membership that a node has used.
    memberships: Vec<Membership>,
    coverage: &'a mut Coverage,
}

impl Scene<'_> {
    fn step(&mut self, servers: &mut [Server]) -> Checked {
        for place in 0..servers.len() {
            if self.now >= servers[place].frozen_until {
                servers[place].step(self)?;
                self.check_commits(servers)?;
            }
        }
        Ok(())
    }

    /// I5, for the entries that were just applied for the first time.
    fn check_commits(&mut self, servers: &[Server]) -> Checked {
        for position in self.timeline.take_newly_applied() {
            let holders = servers.iter().filter(|server| server.process.disk.holds(position));
            let holders: Vec<NodeId> = holders.map(|server| server.id).collect();
            let holds = |id| holders.contains(&id);
            if !self.memberships.iter().any(|members| is_quorum(members, holds)) {
                return violated("I5", format!("{position} is applied, but only on {holders:?}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coverage::Sometimes;

    #[test]
    fn the_claims_hold_in_runs_that_reach_each_of_their_situations() {
        let mut coverage = Coverage::default();
        let own = Sometimes::ForwardExecuted..=Sometimes::OldReportOfAPeer;
        let mut missing = Vec::new();
        for seed in 0..1_000 {
            assert_eq!(run(seed, &mut coverage), Ok(()), "sim --forwarding 1 --from {seed}");
            missing = coverage.missing();
            missing.retain(|what| own.contains(what));
            if missing.is_empty() {
                return;
            }
        }
        panic!("never reached: {missing:?}");
    }
}
