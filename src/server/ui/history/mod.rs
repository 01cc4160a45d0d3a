//! Answers "what just happened?" from the events that the nodes remember.
//!
//! `timeline` puts all events on one clock, and `failover` finds each change of leader and its
//! cause. From them, `entries` builds the list of headlines, `roles` each node's roles over time,
//! and `replay` a replay. Events can be missing, because a node forgets them when it exits.
//! What the remaining events do not show is left unsaid.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_actors::node_status::NodeStatus;
use quorate_actors::runtime::clock::millis;
use quorate_protocol::types::NodeId;
use serde_json::{Value, json};

use super::collector::NodeState;

mod entries;
mod failover;
mod replay;
mod roles;
#[cfg(test)]
mod tests;
mod timeline;

pub(super) use quorate_actors::events::describe::sentence;
pub(super) use replay::Replay;
use timeline::{Timeline, silent_since};

/// A smaller change of the wall clock, in microseconds, is not worth sending all times again.
const CLOCK_STEP: u64 = 500_000;

/// The history for one page. It is rebuilt only when there is news.
#[derive(Default)]
pub(super) struct History {
    epoch: u64,
    /// Each node's newest event and last answer before a silence, when `built` was built.
    sources: Vec<(NodeId, Option<u64>, Option<u64>)>,
    built: Value,
}

impl History {
    /// The entries, the bands and the current time.
    pub(super) fn update(
        &mut self,
        states: &BTreeMap<NodeId, NodeState>,
        node_status: &NodeStatus,
    ) -> Value {
        let now = node_status.clock.now().0;
        if epoch(node_status).abs_diff(self.epoch) > CLOCK_STEP {
            *self = Self { epoch: epoch(node_status), ..Self::default() };
        }
        let source = |(id, state): (&NodeId, &NodeState)| {
            (*id, state.events.back().map(|event| event.number), silent_since(state, now))
        };
        let sources: Vec<_> = states.iter().map(source).collect();
        if sources != self.sources {
            self.sources = sources;
            self.built = build(&Timeline::new(states, self.epoch, now));
        }
        self.built["now"] = json!((self.epoch + now).div_ceil(1_000_000) * 1_000);
        self.built.clone()
    }
}

fn build(timeline: &Timeline) -> Value {
    let failovers = failover::find(timeline);
    json!({
        "entries": entries::entries(timeline, &failovers),
        "bands": roles::bands(timeline, &failovers),
    })
}

/// The replay of the election in `term`, or else of the last one.
pub(super) fn replay(
    states: &BTreeMap<NodeId, NodeState>,
    node_status: &NodeStatus,
    term: Option<u64>,
) -> Option<Replay> {
    replay::replay(&Timeline::new(states, epoch(node_status), node_status.clock.now().0), term)
}

/// The zero of this node's clock, in microseconds since 1970.
fn epoch(node_status: &NodeStatus) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis);
    (now * 1_000).saturating_sub(node_status.clock.now().0)
}
