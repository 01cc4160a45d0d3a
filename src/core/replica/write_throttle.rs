//! Slows all commands while memory is tight. Even a write that adds no data takes memory, until the
//! old value's page is [repacked](quorate_state::kv::Repack).
//!
//! Commands wait here before any other check, and leave in the order of their arrival. So for the
//! rest of the replica, they have only arrived later.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_protocol::types::Moment;

use super::Proposal;

/// What a command costs beyond its length: its change in the history, and its reply.
const COMMAND_BYTES: usize = 256;
/// The lowest rate, in bytes per second.
const LEAST_RATE: usize = 1 << 20;
/// Unused time counts for this long, which is more than the time between two ticks.
const BURST: Duration = Duration::from_millis(50);
/// No command waits longer. A resent write must pass well within the [order's
/// time limit](crate::write_order::HOLD_TIMEOUT), and a keep-alive before its session ends.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// A command of this length is never refused here. It may be the delete that makes room.
const SHORT_BYTES: usize = 512;

/// The commands that wait.
pub(super) struct WriteThrottle<R> {
    waiting: VecDeque<(Moment, Proposal<R>)>,
    bytes: usize,
    most_bytes: usize,
    /// In bytes per second; `None` while there is enough memory.
    rate: Option<usize>,
    /// When the commands that have left are paid for.
    paid_at: Moment,
}

/// A command that leaves the throttle.
pub(super) enum Released<R> {
    Due(Proposal<R>),
    /// Too many wait, so it must be refused.
    Surplus(Proposal<R>),
}

impl<R> WriteThrottle<R> {
    pub(super) fn new(most_bytes: usize) -> Self {
        Self { waiting: VecDeque::new(), bytes: 0, most_bytes, rate: None, paid_at: Moment(0) }
    }

    /// Lets a 32nd of this quota pass each second, which is under 2 % of a member's memory by
    /// default. `None` lets everything pass.
    pub(super) fn set(&mut self, quota_bytes: Option<u64>) {
        let rate = |quota: u64| usize::try_from(quota / 32).unwrap_or(usize::MAX);
        self.rate = quota_bytes.map(|quota| rate(quota).min(self.most_bytes).max(LEAST_RATE));
    }

    /// Whether new commands must be [held](Self::hold).
    pub(super) fn is_on(&self) -> bool {
        self.rate.is_some() || !self.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn hold(&mut self, now: Moment, proposals: Vec<Proposal<R>>) {
        self.bytes += proposals.iter().map(cost).sum::<usize>();
        self.waiting.extend(proposals.into_iter().map(|proposal| (now, proposal)));
    }

    /// Takes the oldest command, unless it must wait.
    pub(super) fn release(&mut self, now: Moment) -> Option<Released<R>> {
        let (arrived, oldest) = self.waiting.front()?;
        let bytes = cost(oldest);
        let is_due = self.rate.is_none() || self.paid_at <= now + BURST;
        if !is_due && now.since(*arrived) < LONGEST_WAIT && self.bytes - bytes <= self.most_bytes {
            return None;
        }
        let (_, proposal) = self.waiting.pop_front()?;
        self.bytes -= bytes;
        if !is_due && proposal.command.len() > SHORT_BYTES {
            return Some(Released::Surplus(proposal));
        }
        if let Some(rate) = self.rate.filter(|_| is_due) {
            let time = Duration::from_micros(bytes as u64 * 1_000_000 / rate as u64);
            self.paid_at = self.paid_at.max(now) + time;
        }
        Some(Released::Due(proposal))
    }
}

fn cost<R>(proposal: &Proposal<R>) -> usize {
    proposal.command.len() + COMMAND_BYTES
}
