//! Hands committed entries to the state machine, and bounds how many bytes wait there.

use std::collections::VecDeque;

use crate::effects::Apply;
use crate::node::Node;
use crate::types::{Entry, Index, Moment};

/// Tracks the entries that were handed to the state machine.
#[derive(Clone, Debug)]
pub(crate) struct Applying {
    pub(crate) handed: Index,
    pub(crate) applied: Index,
    pub(crate) outstanding: VecDeque<(Index, usize)>,
    bytes: usize,
}

impl Applying {
    /// For a state that has applied everything up to `index`, from a checkpoint or a snapshot.
    pub(crate) fn at(index: Index) -> Self {
        Self { handed: index, applied: index, outstanding: VecDeque::new(), bytes: 0 }
    }
}

impl Node {
    /// Hands out the entries that are committed and locally durable, up to `apply_bytes`.
    pub(crate) fn apply(&mut self, now: Moment) -> Option<Apply> {
        let to = self.commit.min(self.log.durable());
        let room = self.config.apply_bytes.saturating_sub(self.applying.bytes);
        if self.applying.handed >= to || room == 0 || self.awaits_state() || self.expects_state(now)
        {
            return None;
        }
        let entries = self.next_to_apply(now, to, room);
        let last = entries.last()?.index;
        let bytes = entries.iter().map(Entry::weight).sum();
        self.applying.handed = last;
        self.applying.bytes += bytes;
        self.compaction.bytes += bytes;
        self.applying.outstanding.push_back((last, bytes));
        Some(Apply { entries, waiting: self.take_waiting(last) })
    }

    /// Records the applied index. This makes room for more entries and frees applied ones.
    pub(crate) fn applied(&mut self, index: Index) {
        assert!(index <= self.applying.handed, "applied {index} was never handed out");
        self.applying.applied = self.applying.applied.max(index);
        while self.applying.outstanding.front().is_some_and(|(last, _)| *last <= index) {
            let (_, bytes) = self.applying.outstanding.pop_front().expect("just looked at");
            self.applying.bytes -= bytes;
        }
        self.forget();
    }
}
