//! Tracks damage to the files of large values: raises the alarm, and requests a checkpoint to save
//! what is left of a damaged file.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_state::kv::Damage;

use crate::applied_state::SharedState;
use crate::node_status::NodeStatus;

/// How long the alarm lasts after damage that lost no data.
const HARMLESS_ALARM: Duration = Duration::from_secs(60);

/// What the previous rounds have found.
#[derive(Default)]
pub(super) struct Values {
    damage: Damage,
    /// When the latest damage was found, unless values were lost by it.
    harmless_since: Option<Instant>,
}

impl Values {
    pub(super) fn examine(&mut self, node_status: &NodeStatus, state: &SharedState) {
        let damage = node_status.space.values.damage();
        if damage != self.damage {
            if damage.count > self.damage.count {
                self.harmless_since = Some(Instant::now());
            }
            self.damage = damage;
            let history = state.read().history().clone();
            history.review_losses();
        } else if damage.needs_checkpoint && !node_status.shared.is_directory_lost() {
            // Request the checkpoint one round after the damage, because the rest of the directory
            // may disappear too.
            node_status.space.is_checkpoint_damaged.store(true, Ordering::Relaxed);
        }
        let lost_before = state.read().history().lost_before();
        self.harmless_since.take_if(|at| lost_before.is_some() || at.elapsed() > HARMLESS_ALARM);
        node_status.findings.update(|found| found.values = self.alarm(lost_before));
    }

    fn alarm(&self, lost_before: Option<u64>) -> Option<String> {
        let cause = &self.damage.cause;
        let Some(first) = lost_before else {
            return self.harmless_since.map(|_| {
                format!("is rewriting a damaged file of values ({cause}): check its disk")
            });
        };
        let unknown = "found at startup or in a snapshot, or dropped because the disk was full";
        let cause = if cause.is_empty() { unknown } else { cause };
        Some(format!(
            "has damaged old values ({cause}). It has all keys, but its history begins at revision \
             {first}: check the disk. The alarm ends when the cluster's history has moved past that \
             revision, or with quorate compact {first}"
        ))
    }
}
