//! Decides whether a node has caught up: it has applied every entry that it knew to be committed
//! one heartbeat ago.
//!
//! The current commit index would be too strict a test. Under load there are always entries that
//! have just arrived, so a healthy node would often report that it is behind.

use std::time::Duration;

use crate::types::{Index, Moment};

/// Recent samples of the known commit index.
#[derive(Clone, Debug, Default)]
pub(super) struct CaughtUp {
    /// The highest commit index seen. A follower's own commit index is lower if it lacks entries.
    heard: Index,
    /// The last two samples of `heard`, newest first.
    then: [Option<Index>; 2],
    next_sample: Moment,
}

impl CaughtUp {
    /// Records a leader's commit index.
    pub(super) fn hear(&mut self, commit: Index) {
        self.heard = self.heard.max(commit);
    }

    /// Takes at most one sample per `interval`. `commit` is the node's own commit index.
    pub(super) fn sample(&mut self, now: Moment, interval: Duration, commit: Index) {
        self.hear(commit);
        if now >= self.next_sample {
            self.next_sample = now + interval;
            self.then = [Some(self.heard), self.then[0]];
        }
    }

    /// The highest commit index that the node knows of.
    pub(super) fn known(&self) -> Index {
        self.heard
    }

    /// Whether a node with this applied index has caught up. False during the first interval.
    pub(super) fn is_reached_by(&self, applied: Index) -> bool {
        self.then[1].is_some_and(|known| known <= applied)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_keeps_pace_with_a_growing_log_has_caught_up() {
        let mut it = CaughtUp::default();
        let interval = Duration::from_micros(100);
        assert!(!it.is_reached_by(Index(0)), "it knows nothing yet");
        for now in 0..1_000 {
            it.sample(Moment(now), interval, Index(now));
            let applied = Index(now.saturating_sub(50));
            assert_eq!(it.is_reached_by(applied), now >= 100, "at {now}");
            assert!(now < 300 || !it.is_reached_by(Index(now - 201)), "at {now}");
        }
    }

    #[test]
    fn what_a_leader_has_committed_counts_though_it_is_not_here_yet() {
        let mut it = CaughtUp::default();
        let interval = Duration::from_micros(100);
        it.hear(Index(1_000));
        for now in 0..500 {
            it.sample(Moment(now), interval, Index(7));
        }
        assert!(!it.is_reached_by(Index(7)));
        assert!(it.is_reached_by(it.known()));
    }
}
