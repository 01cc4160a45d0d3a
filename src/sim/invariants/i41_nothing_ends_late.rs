//! I41: while a leader works, a lease or session that nobody renews ends on time.
//!
//! It may be late by a fifth of the clock's interval, and by a few of the leader's longest recent
//! delays: a commit, or the time between two ticks. This catches a clock that does not count the time
//! of its own commits, and a leader that notices an expiry only at the next periodic advance.

use std::collections::{BTreeMap, VecDeque};

use quorate_protocol::types::{Index, NodeId, Term};

use super::Invariant;
use super::renewals::{Expiring, renewed_by};
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// How many delays may add up: the grant's commit, plus two rounds of three delays (an advance in
/// flight, a tick, and the commit of the next advance).
const DELAYS: u64 = 7;

/// A stretch of time in which one leader has worked without a long delay.
#[derive(Debug)]
struct Stretch {
    leader: (NodeId, Term),
    last_tick: u64,
    longest_delay: u64,
    /// The arrival time of the first proposal after the leader's last drain.
    asked: Option<u64>,
    /// The last index of each batch that the leader has not applied, and when it was proposed.
    staged: VecDeque<(Index, u64)>,
    /// When each lease and session was last renewed, if that was in this stretch.
    renewed: BTreeMap<Expiring, u64>,
}

/// Leases and sessions end on time.
#[derive(Debug, Default)]
pub(super) struct NothingEndsLate {
    /// The rate of each node's clock, in parts per million.
    rates: BTreeMap<NodeId, u64>,
    /// The newest batch that each node has not applied, and when it was staged. A stretch may begin
    /// while such a batch waits.
    unapplied: BTreeMap<NodeId, (Index, u64)>,
    stretch: Option<Stretch>,
}

impl NothingEndsLate {
    fn ticked(
        &mut self,
        known: &GlobalState,
        leader: (NodeId, Term),
        interval_ms: u64,
    ) -> Result<(), String> {
        let now = known.now;
        let rate = self.rates.get(&leader.0).copied().unwrap_or(1_000_000);
        let true_us = |ms: u64| ms * 1_000 * 1_000_000 / rate;
        if self.stretch.as_ref().is_none_or(|stretch| stretch.leader != leader) {
            self.stretch = Some(Stretch::new(leader, now, self.unapplied.get(&leader.0).copied()));
        }
        let Some(stretch) = &mut self.stretch else { return Ok(()) };
        let oldest = stretch.staged.front().map(|(_, at)| *at).or(stretch.asked).unwrap_or(now);
        stretch.delayed(now - oldest.min(stretch.last_tick));
        stretch.last_tick = now;
        // The cluster's clock deliberately leaves time uncounted if commits take very long.
        if stretch.longest_delay > true_us(interval_ms) / 4 {
            stretch.longest_delay = 0;
            stretch.renewed.clear();
        }
        let allowance = true_us(interval_ms / 5) + DELAYS * stretch.longest_delay;
        stretch.renewed.retain(|what, _| what.ttl_ms(&known.oracle).is_some());
        for (what, renewed) in &stretch.renewed {
            let ttl_ms = what.ttl_ms(&known.oracle).unwrap_or(0);
            let lasted = now - renewed;
            if lasted > true_us(ttl_ms) + allowance {
                return Err(format!("{what:?} of {ttl_ms} ms still exists after {lasted} us"));
            }
        }
        Ok(())
    }

    fn stretch_of(&mut self, node: NodeId) -> Option<&mut Stretch> {
        self.stretch.as_mut().filter(|stretch| stretch.leader.0 == node)
    }
}

impl Stretch {
    fn new(leader: (NodeId, Term), now: u64, waiting: Option<(Index, u64)>) -> Self {
        let staged = waiting.into_iter().collect();
        Self {
            leader,
            last_tick: now,
            longest_delay: 0,
            asked: None,
            staged,
            renewed: BTreeMap::new(),
        }
    }

    fn delayed(&mut self, us: u64) {
        self.longest_delay = self.longest_delay.max(us);
    }
}

impl Invariant for NothingEndsLate {
    fn id(&self) -> &'static str {
        "I41"
    }

    fn claim(&self) -> &'static str {
        "while a leader works, a lease or session that nobody renews ends on time"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Clock { node, rate, .. } => {
                self.rates.insert(*node, *rate);
                self.stretch.iter_mut().for_each(|stretch| stretch.renewed.clear());
            }
            Fact::Ticked { node, term, interval_ms } => {
                return self.ticked(known, (*node, *term), *interval_ms);
            }
            // A leader that is overloaded or hands over also refuses to advance the cluster's
            // clock.
            Fact::Refused { node, .. } => {
                self.stretch_of(*node).into_iter().for_each(|stretch| stretch.renewed.clear());
            }
            Fact::Asked { node, command: Some(_), .. } => {
                if let Some(stretch) = self.stretch_of(*node) {
                    stretch.asked.get_or_insert(known.now);
                }
            }
            Fact::Drained { node, .. } => {
                self.stretch_of(*node).into_iter().for_each(|stretch| stretch.asked = None);
            }
            Fact::Staged { node, persist } => {
                self.unapplied
                    .extend(persist.entries.last().map(|last| (*node, (last.index, known.now))));
                if let Some((stretch, last)) = self.stretch_of(*node).zip(persist.entries.last()) {
                    stretch.staged.push_back((last.index, stretch.asked.unwrap_or(known.now)));
                }
            }
            Fact::Applied { node, entry, .. } => {
                self.unapplied.retain(|id, (last, _)| id != node || *last > entry.index);
                if known.newly_executed.is_some()
                    && let Some(stretch) = &mut self.stretch
                {
                    let renewed = renewed_by(entry, &known.oracle).into_iter();
                    stretch.renewed.extend(renewed.map(|what| (what, known.now)));
                }
                if let Some(stretch) = self.stretch_of(*node)
                    && let Some(&(last, at)) = stretch.staged.front()
                    && last <= entry.index
                {
                    stretch.staged.pop_front();
                    stretch.delayed(known.now - at);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
