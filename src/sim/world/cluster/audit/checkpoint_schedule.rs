//! I53: a model of when a node makes a checkpoint.
//!
//! | since the last checkpoint | one is due at |
//! |---|---|
//! | entries, and their bytes | the plan's limits |
//! | time spent on applying | 20 µs for each entry of the limit, and at least 2 s |
//! | the same, after a second with under 5 ms of work | a twentieth of that |
//!
//! During the rest after a checkpoint, each limit is three to five times as high.

use std::time::Duration;

use quorate_core::replica::{Conditions, Effects, Operation};
use quorate_protocol::types::{Entry, Index, Moment, NodeId};
use quorate_raft::{self as raft, Node};

use crate::coverage::Sometimes;
use crate::plan::Upkeep;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::{Host, Input};

/// Whether a checkpoint should begin.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Due {
    #[default]
    No,
    Perhaps,
    Yes,
}

/// What one process has done since its last checkpoint.
#[derive(Default)]
pub(crate) struct Schedule {
    limits: Upkeep,
    /// The last entry that was handed to the state machine.
    handed: Index,
    /// The last entry in the newest checkpoint that has begun.
    covered: Index,
    bytes: usize,
    work: Duration,
    /// When the node was last busy, and its work since then.
    busy: (Moment, Duration),
    rests_until: Moment,
    is_capturing: bool,
    is_installing: bool,
    by_request: Due,
    by_time: Due,
    /// Whether the checkpoint or the log is damaged, or the last checkpoint has failed. I56 checks that
    /// another follows.
    is_owed: bool,
}

impl Schedule {
    pub(crate) fn new(limits: &Upkeep, applied: Index) -> Self {
        Self { limits: limits.clone(), handed: applied, covered: applied, ..Self::default() }
    }

    /// Notes an input before the replica gets it.
    pub(crate) fn stepped(&mut self, now: Moment, input: &Input, node: &Node, host: &Conditions) {
        match *input {
            Input::Tick if !self.is_capturing => {
                let is_idle = now.since(self.busy.0) >= Duration::from_secs(1);
                let work = self.work * if is_idle { 20 } else { 1 };
                let times = work.as_micros() / self.time_limit().as_micros();
                self.by_time = self.by_time.max(self.due(now, times, node));
                self.is_owed |= host.is_checkpoint_damaged || host.log_damaged_through.is_some();
                if host.wants_checkpoint {
                    self.by_request = Due::Yes;
                }
            }
            // I51 checks that the operator gets an answer.
            Input::Operate(Operation::Checkpoint, _) => {
                self.by_request = self.by_request.max(Due::Perhaps);
            }
            Input::Applied(applied) if applied.position.index > self.covered => {
                self.work += applied.took;
                self.busy.1 += applied.took;
                if self.busy.1 >= Duration::from_millis(5) {
                    self.busy = (now, Duration::ZERO);
                }
            }
            Input::Raft(raft::Input::Captured { rest, .. }) => {
                self.is_capturing = false;
                self.rests_until = now + rest;
            }
            Input::Raft(raft::Input::CaptureFailed) => {
                self.is_capturing = false;
                self.is_owed = true;
            }
            Input::Installed { position, rest, .. } => {
                self.is_installing = false;
                self.rests_until = now + rest;
                self.handed = position.index;
                self.restart();
            }
            _ => {}
        }
    }

    /// Checks a drain, and returns the situation that it shows.
    pub(crate) fn drained(
        &mut self,
        now: Moment,
        effects: &Effects<Host>,
        node: &Node,
    ) -> Result<Option<Sometimes>, String> {
        let entries = effects.apply.as_ref().map_or(&[][..], |apply| &apply.entries);
        self.bytes += entries.iter().map(Entry::weight).sum::<usize>();
        self.handed = entries.last().map_or(self.handed, |last| last.index);
        self.is_installing |= effects.install.is_some_and(|install| install.accept);
        let count = self.handed.0.saturating_sub(self.covered.0);
        let by_count = u128::from(count / self.limits.snapshot_entries.max(1));
        let times = by_count.max((self.bytes / self.limits.snapshot_bytes.max(1)) as u128);
        let is_blocked = self.is_capturing || self.is_installing;
        let due = match is_blocked || count == 0 {
            true => Due::No,
            false => self.due(now, times, node).max(self.by_request).max(self.by_time),
        };
        let due = if self.is_owed && !is_blocked { due.max(Due::Perhaps) } else { due };
        self.is_owed &= !effects.capture;
        let is_missed = || due == Due::Yes && !node.status().lacks_state;
        let is_wrong = if effects.capture { due == Due::No } else { is_missed() };
        if is_wrong {
            let Self { bytes, work, .. } = self;
            let which = if effects.capture { "a needless" } else { "no" };
            return Err(format!(
                "makes {which} checkpoint after {count} entries, {bytes} bytes and {work:?}"
            ));
        }
        let is_timed = effects.capture && self.by_time > Due::No;
        let seen = match self.work < self.time_limit() {
            true => Sometimes::CheckpointWhileIdle,
            false => Sometimes::CheckpointByTime,
        };
        if effects.capture || count == 0 {
            // A request that finds no new entries may be dropped.
            let left = if effects.capture { Due::No } else { Due::Perhaps };
            self.by_request = self.by_request.min(left);
            self.by_time = self.by_time.min(left);
            self.is_capturing |= effects.capture;
            self.restart();
        }
        Ok(is_timed.then_some(seen))
    }

    /// Whether a checkpoint will be due before `end` without further input, which needs a tick.
    pub(crate) fn is_due_before(&self, end: Moment) -> bool {
        let is_idle = end.since(self.busy.0) > Duration::from_secs(1);
        self.by_time == Due::No && self.work * if is_idle { 20 } else { 1 } >= self.time_limit()
    }

    fn time_limit(&self) -> Duration {
        Duration::from_micros(20 * self.limits.snapshot_entries).max(Duration::from_secs(2))
    }

    /// The verdict on a figure that has reached its limit this many times.
    fn due(&self, now: Moment, times: u128, node: &Node) -> Due {
        let (least, most) = if now < self.rests_until { (3, 5) } else { (1, 1) };
        if times < least {
            return Due::No;
        }
        // A node that reads committed entries from its disk finishes that first.
        if times < most || self.handed < node.status().commit { Due::Perhaps } else { Due::Yes }
    }

    fn restart(&mut self) {
        self.covered = self.handed;
        self.bytes = 0;
        self.work = Duration::ZERO;
        self.busy.1 = Duration::ZERO;
    }
}

impl Cluster {
    /// Checks the answer to an operator who asked for a checkpoint when `applied` was applied.
    pub(crate) fn confirm_checkpoint(&mut self, node: NodeId, applied: Index) {
        let durable =
            self.machine(node).checkpoint.as_ref().map_or(Index(0), |it| it.position().index);
        if durable < applied {
            let what =
                format!("node {node} reports a checkpoint of {applied}, and has one of {durable}");
            self.observer.violated("I53", what);
        }
    }
}
