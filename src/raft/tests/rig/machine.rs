//! One machine of the test cluster: its disk and other state that survives a restart.

use std::collections::VecDeque;

use super::Solo;
use crate::types::{Entry, HardState, Index, Term};
use crate::{Config, Node, Persist};

/// A machine's durable data and its pending writes.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) hard_state: HardState,
    /// The durable log, from index 1.
    pub(crate) log: Vec<Entry>,
    /// The pending writes, each with its completion time.
    pub(crate) queue: VecDeque<(u64, Persist)>,
    /// How long a sync takes, in milliseconds; `None`: it hangs.
    pub(crate) delay: Option<u64>,
}

impl Disk {
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        match index.0.checked_sub(1) {
            None => Some(Term(0)),
            Some(offset) => self.log.get(usize::try_from(offset).unwrap()).map(|e| e.term),
        }
    }

    pub(crate) fn write(&mut self, persist: &Persist) {
        if let Some(from) = persist.truncate_from {
            assert!(from.0 >= 1 && from.0 <= self.log.len() as u64, "a truncation of nothing");
            self.log.truncate(usize::try_from(from.0 - 1).unwrap());
        }
        for entry in &persist.entries {
            assert_eq!(entry.index.0, self.log.len() as u64 + 1, "a gap on the disk");
            self.log.push(entry.clone());
        }
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
    }
}

/// One member: its disk outlives its node.
#[derive(Debug)]
pub(crate) struct Machine {
    pub(crate) config: Config,
    /// `None` while the node is down.
    pub(crate) solo: Option<Solo>,
    pub(crate) disk: Disk,
    pub(crate) incarnation: u64,
    /// The entries this incarnation applied.
    pub(crate) applied: u64,
    pub(crate) applies: VecDeque<(u64, Index)>,
    /// How long applying takes, in milliseconds.
    pub(crate) apply_delay: u64,
    pub(crate) paused_until: u64,
    /// The node has had an input since its last drain.
    pub(crate) dirty: bool,
}

impl Machine {
    pub(crate) fn node(&self) -> Option<&Node> {
        self.solo.as_ref().map(|solo| &solo.node)
    }

    /// The running node, with its clock set to `now`.
    pub(crate) fn solo_at(&mut self, now: u64) -> Option<&mut Solo> {
        let solo = self.solo.as_mut()?;
        solo.now = now;
        Some(solo)
    }
}
