//! Finds the nearest node that will serve the client, by dialing several addresses as a race.
//!
//! No address is left out of a race. Less promising ones start later, so a node that has vanished
//! costs only that delay, and a node that is merely slow still gets its chance.

use std::collections::BTreeSet;
use std::time::Duration;

use super::Session;
use super::link::Link;
use crate::types::Moment;
use crate::wire::client::{Leader, Relay, Welcome};

/// A node is near if a connection to it opens within this time.
const NEAR: Duration = Duration::from_millis(5);
/// Like `NEAR`, for a loopback address. There a few milliseconds only mean that the machine is
/// busy.
const NEAR_ON_LOOPBACK: Duration = Duration::from_millis(15);
/// The shortest delay before a fallback address is dialed.
const FALLBACK_DELAY: Duration = Duration::from_millis(500);
/// How many times the fallback delay may double.
const MOST_DOUBLINGS: u32 = 6;

/// When a client learns the members' addresses. It follows a redirect to the leader in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Learning {
    /// The client uses only the endpoints that it was given.
    Never,
    /// From the replies to `members`.
    WhenAsked,
    /// Also from each welcome, so that it hears of members that were added since.
    Always,
}

/// A race between addresses. The first connection that opens is used, and the rest are closed. The
/// race fails as soon as the preferred address does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Dial {
    /// The preferred address, which is dialed at once.
    pub address: String,
    /// Further addresses, each with the delay after which it is dialed. One may appear again, for a
    /// later attempt.
    pub others: Vec<(String, Duration)>,
}

impl Dial {
    /// A race in which the other addresses are dialed only if `address` is not near.
    #[must_use]
    pub fn race(address: String, others: &[String]) -> Self {
        let delay = near_within(&address);
        let others = others.iter().filter(|other| **other != address);
        let others = others.map(|other| (other.clone(), delay)).collect();
        Self { address, others }
    }

    /// How long the connection to `winner` took to open, if the whole race took `elapsed`.
    pub(super) fn opening(&self, winner: &str, elapsed: Duration) -> Duration {
        let other = self.others.iter().find(|(address, _)| address == winner);
        other.map_or(elapsed, |(_, delay)| elapsed.saturating_sub(*delay))
    }
}

fn near_within(address: &str) -> Duration {
    let is_loopback = ["127.", "[::1]:", "localhost:"].iter().any(|it| address.starts_with(it));
    if is_loopback { NEAR_ON_LOOPBACK } else { NEAR }
}

/// What the client has learned about the way to each node.
#[derive(Debug, Default)]
pub(super) struct Dialing {
    /// The latest race, and when it began.
    latest: (Dial, Moment),
    /// How long it takes to open a connection to the current node: about two round trips.
    pub(super) opening: Duration,
    /// The leader that was named last.
    pub(super) leader: Option<Leader>,
    /// Whether the client has failed to reach that leader.
    pub(super) is_unreachable: bool,
    /// Whether the nearest node has just declined to relay, so that only the leader is of use.
    is_redirected: bool,
    /// The addresses that failed or refused the client since it was last served.
    failed: BTreeSet<String>,
    /// How many races a fallback address has won since the client was last served.
    fallbacks: u32,
}

impl Dialing {
    pub(super) fn learn_leader(&mut self, leader: Leader) {
        self.is_unreachable &= self.leader.as_ref().is_some_and(|known| known.id == leader.id);
        self.leader = Some(leader);
    }

    pub(super) fn unreachable_leader(&self) -> Option<&Leader> {
        self.leader.as_ref().filter(|_| self.is_unreachable)
    }

    /// Notes that an address gave no answer.
    pub(super) fn missed(&mut self, address: &str) {
        self.is_unreachable |= self.leader.as_ref().is_some_and(|leader| leader.address == address);
        self.refused(address);
    }

    /// Notes that a node cannot serve the client, and knows of none that can.
    pub(super) fn refused(&mut self, address: &str) {
        self.failed.insert(address.to_owned());
    }

    /// Notes that a node has answered `hello` by pointing to the leader.
    pub(super) fn redirected(&mut self, address: &str, leader: Leader) {
        let has_failed = self.failed.contains(&leader.address);
        self.learn_leader(leader);
        if has_failed || self.is_unreachable {
            self.refused(address);
        }
        self.is_redirected = true;
    }

    /// Notes that the client stays at `address`.
    pub(super) fn welcomed(&mut self, address: &str, welcome: &Welcome) {
        self.is_redirected = false;
        let Some(mut leader) = welcome.leader.clone() else { return };
        if leader.id == welcome.node {
            address.clone_into(&mut leader.address);
            self.is_unreachable = false;
        }
        self.learn_leader(leader);
        self.failed.clear();
        self.fallbacks = 0;
    }

    /// Notes the winner of the latest race.
    pub(super) fn opened(&mut self, now: Moment, winner: &str) {
        let (dial, began) = std::mem::take(&mut self.latest);
        self.opening = dial.opening(winner, now.since(began));
        let delay =
            dial.others.iter().find(|(address, _)| address == winner).map(|(_, delay)| delay);
        if delay.is_some_and(|delay| *delay >= FALLBACK_DELAY) {
            // An address that failed before has won, so all better ones have been tried.
            if self.failed.contains(winner) {
                self.failed.clear();
            }
            self.missed(&dial.address);
            self.fallbacks = (self.fallbacks + 1).min(MOST_DOUBLINGS);
        }
    }

    /// How long an address waits in a race for each reason to prefer another.
    fn fallback(&self) -> Duration {
        FALLBACK_DELAY.max(4 * self.opening) * (1 << self.fallbacks)
    }

    /// Delays the less promising addresses of a race, and adds `further` attempts.
    fn begin(&mut self, now: Moment, mut dial: Dial, further: Vec<(String, Duration)>) -> Dial {
        let fallback = self.fallback();
        let is_redirected = std::mem::take(&mut self.is_redirected);
        for (address, delay) in &mut dial.others {
            let demerits = u32::from(is_redirected) + u32::from(self.failed.contains(address));
            *delay += fallback * demerits;
        }
        for (address, at) in further {
            match dial.others.iter_mut().find(|(other, _)| *other == address) {
                Some((_, first)) if *first >= at => *first = at,
                Some(_) | None => dial.others.push((address, at)),
            }
        }
        self.latest = (dial.clone(), now);
        dial
    }
}

impl Session {
    /// Whether the connection is ready for requests.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.link, Link::Open { leaving: None, .. })
    }

    /// Whether the connection took so long to open that another node may be nearer.
    #[must_use]
    pub fn is_far(&self) -> bool {
        self.link.address().is_some_and(|address| self.dialing.opening > near_within(address))
    }

    /// The relay option to send in `hello`. With `None`, the client neither races nor probes.
    pub(super) fn wish(&self) -> Option<Relay> {
        let wish = self.config.relay.filter(|_| !self.config.pinned)?;
        // Stay on this node: a second handshake as slow as this one could use up the deadline.
        if self.dialing.opening > self.config.silence {
            return Some(Relay::Always);
        }
        let unreachable = self.dialing.unreachable_leader().filter(|_| wish == Relay::Near);
        Some(unreachable.map_or(wish, |leader| Relay::Unreachable(leader.id)))
    }

    /// Chooses the addresses for the next connection.
    pub(super) fn next_dial(&mut self) -> Dial {
        if self.route.endpoints().iter().all(|address| self.dialing.failed.contains(address)) {
            self.dialing.failed.clear();
        }
        let address = self.route.next_except(&self.dialing.failed);
        if self.wish().is_none() {
            return self.dialing.begin(self.now, Dial::race(address, &[]), Vec::new());
        }
        // A node that has just pointed to the leader would only do so again.
        let earliest =
            if self.dialing.is_redirected { self.dialing.fallback() } else { Duration::ZERO };
        let further = self.route.attempts_beside(&address, earliest, &self.config);
        let dial = Dial::race(address, self.route.endpoints());
        self.dialing.begin(self.now, dial, further)
    }
}
