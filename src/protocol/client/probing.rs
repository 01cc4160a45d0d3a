//! Probes: short second connections that send one sessionless `hello`. They show whether a silent
//! leader has been replaced, and whether a better node is available. They carry no calls.

use std::time::Duration;

use bytes::Bytes;

use super::link::{Leaving, Link};
use super::{Action, Dial, Session, Trouble};
use crate::types::Moment;
use crate::wire::client::{Hello, Op, Replies, Success, Welcome, decode_success};

/// The pause between probes while the node is silent.
const SILENT_INTERVAL: Duration = Duration::from_millis(150);
/// The first pause between searches for a better node. It doubles with each search.
const FIRST_SEARCH: Duration = Duration::from_secs(2);
/// How many times the pause between searches may double.
const MOST_DOUBLINGS: u32 = 4;

/// What a probe is to find out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// Whether the other nodes have a new leader.
    NewLeader,
    /// Whether a nearer node would serve the client.
    NearerNode,
    /// Whether the unreachable leader can be reached again.
    WayToLeader,
}

#[derive(Debug)]
struct Probe {
    purpose: Purpose,
    dial: Dial,
    began: Moment,
    /// The address that opened first, and how long that took.
    winner: Option<(String, Duration)>,
    /// Whether a keepalive has arrived, as it does from a follower that relays.
    has_signs: bool,
}

/// The current probe, and the schedule for the next.
#[derive(Debug, Default)]
pub(super) struct Probing {
    current: Option<Probe>,
    /// When the last probe or connection ended.
    ended: Moment,
    /// The number of probes so far, so that the nodes take turns.
    count: usize,
    /// The number of searches since the client last had no reason to look for a better node.
    searches: u32,
    /// Whether the last connection was left by choice.
    pub(super) has_moved: bool,
}

impl Session {
    /// Reports that the probe's connection to `address` is established.
    pub fn probe_connected(&mut self, now: Moment, address: &str) {
        self.now = self.now.max(now);
        let Some(probe) = &mut self.probing.current else { return };
        let opening = probe.dial.opening(address, self.now.since(probe.began));
        probe.winner = Some((address.to_owned(), opening));
        let asks_to_be_served = probe.purpose == Purpose::NearerNode;
        if self.link.address() == Some(address) {
            self.dialing.opening = opening;
            return self.end_probe();
        }
        let hello = self.hello(Some(0), self.wish().filter(|_| asks_to_be_served));
        self.actions.push_back(Action::SendProbe(hello));
    }

    /// Handles a binary message on the probe's connection.
    pub fn probe_frame(&mut self, now: Moment, frame: &Bytes) {
        self.now = self.now.max(now);
        let Some(probe) = &mut self.probing.current else { return };
        if frame.is_empty() {
            probe.has_signs = true;
            return;
        }
        if let Some(probe) = self.take_probe()
            && let Some(welcome) = welcome_in(frame)
        {
            self.conclude(probe, welcome);
        }
        self.advance(now);
    }

    /// Reports that the probe's connection was lost or could not be opened.
    pub fn probe_lost(&mut self, now: Moment) {
        self.now = self.now.max(now);
        self.end_probe();
    }

    /// Whether the last connection was left only because another node is better.
    #[must_use]
    pub fn has_moved(&self) -> bool {
        self.probing.has_moved
    }

    pub(super) fn end_probe(&mut self) {
        self.take_probe();
    }

    fn take_probe(&mut self) -> Option<Probe> {
        self.probing.ended = self.now;
        let probe = self.probing.current.take()?;
        self.actions.push_back(Action::EndProbe);
        Some(probe)
    }

    /// When [`Self::check_probe`] has something to do.
    pub(super) fn probe_at(&self) -> Option<Moment> {
        let Some(probe) = &self.probing.current else {
            let overdue = self.overdue_at().filter(|_| self.route.has_others())?;
            return Some(overdue.max(self.probing.ended + SILENT_INTERVAL));
        };
        // A search ends early if the node is overdue, because looking for a new leader is more
        // urgent.
        let overdue = self.overdue_at().filter(|_| probe.purpose != Purpose::NewLeader);
        let limit = self.config.silence.max(6 * self.time_limit.round_trip);
        overdue.into_iter().chain([probe.began + limit]).min()
    }

    /// Ends a probe that takes too long, or asks the other nodes if this one is silent.
    pub(super) fn check_probe(&mut self) {
        if self.probe_at().is_none_or(|at| at > self.now) || self.take_probe().is_some() {
            return;
        }
        let mut others = self.route.endpoints().to_vec();
        others.retain(|address| self.link.address() != Some(address));
        if let Some(first) = others.get(self.probing.count % others.len().max(1)) {
            self.begin_probe(Purpose::NewLeader, Dial::race(first.clone(), &others));
        }
    }

    /// Looks for a better node from time to time. This follows a successful call, so that an idle
    /// client opens no connections.
    pub(super) fn search(&mut self) {
        let pause = FIRST_SEARCH * (1 << self.probing.searches.min(MOST_DOUBLINGS));
        let is_due = self.probing.ended + pause <= self.now && self.probing.current.is_none();
        if !is_due || !self.is_open() || self.wish().is_none() {
            return;
        }
        let is_far = self.is_far() && self.route.has_others();
        let is_leaders_turn = !is_far || self.probing.searches.is_multiple_of(2);
        self.probing.searches = self.probing.searches.wrapping_add(1);
        if let Some(leader) = self.dialing.unreachable_leader().filter(|_| is_leaders_turn) {
            self.begin_probe(Purpose::WayToLeader, Dial::race(leader.address.clone(), &[]));
        } else if is_far {
            // The race includes the current node: it may have seemed far only because it was busy.
            let dial = Dial::race(self.here(), self.route.endpoints());
            self.begin_probe(Purpose::NearerNode, dial);
        } else {
            self.probing.searches = 0;
            self.probing.ended = self.now;
        }
    }

    fn begin_probe(&mut self, purpose: Purpose, dial: Dial) {
        self.actions.push_back(Action::Probe(dial.clone()));
        self.probing.count = self.probing.count.wrapping_add(1);
        self.probing.current =
            Some(Probe { purpose, dial, began: self.now, winner: None, has_signs: false });
    }

    fn conclude(&mut self, probe: Probe, welcome: Welcome) {
        let Some(((address, opening), leader)) = probe.winner.zip(welcome.leader) else { return };
        if self.welcome.as_ref().is_some_and(|own| own.store != welcome.store && own.store != 0) {
            return;
        }
        let leads = leader.id == welcome.node;
        match probe.purpose {
            Purpose::NewLeader => {
                let is_new = self.dialing.leader.as_ref().is_none_or(|old| old.id != leader.id);
                let here = self.here();
                if is_new && leader.address != here && self.is_overdue() {
                    let reason = format!("{here}: no answer, and node {} leads", leader.id);
                    self.trouble = Some(Trouble::Lost(reason));
                    self.dialing.missed(&here);
                    self.dialing.learn_leader(leader.clone());
                    // The probed node wins the race if it is clearly nearer than the leader.
                    self.depart(Some(leader.address));
                }
            }
            Purpose::NearerNode => {
                if (leads || probe.has_signs) && opening < self.dialing.opening / 2 {
                    self.plan_move(address);
                }
            }
            Purpose::WayToLeader => {
                if leads {
                    self.dialing.is_unreachable = false;
                    self.plan_move(address);
                }
            }
        }
    }

    /// Moves to `address` once all calls in flight are answered, or stays if that takes too long.
    fn plan_move(&mut self, address: String) {
        let until = self.now + self.config.silence;
        if let Link::Open { leaving: leaving @ None, .. } = &mut self.link {
            let next = Some(address);
            *leaving = Some(Leaving { until, next, expired: false, is_optional: true });
        }
    }
}

fn welcome_in(frame: &Bytes) -> Option<Welcome> {
    let body = Replies::new(frame).next()?.ok()?.result.ok()?;
    let Ok(Success::Hello(welcome)) = decode_success(&Op::Hello(Hello::default()), &body) else {
        return None;
    };
    Some(welcome)
}
