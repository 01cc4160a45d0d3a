//! The metrics of work queues.
//!
//! Clients choose the number of queues and their names. So only some queues get series of their own.
//! All others are summed under the empty name, where alerts still see them.

use std::sync::atomic::AtomicU64;
use std::time::{Duration, UNIX_EPOCH};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use quorate_protocol::wire::client::QueueCounts;
use quorate_protocol::wire::client::rights::ResourceKind;

/// The most queues with series of their own.
const MOST_NAMED: usize = 200;
/// The most queues that a scrape looks at, since it holds the state's lock meanwhile.
const MOST_COUNTED: usize = 10_000;
/// What a label cannot hold as it is.
const ESCAPED: &AsciiSet = &CONTROLS.add(b'"').add(b'\\').add(b'%');

type Gauges = Family<Vec<(&'static str, String)>, Gauge<f64, AtomicU64>>;

/// Adds the series. `may_name` says whether the scraper may learn a queue's name.
pub(super) fn register(
    registry: &mut Registry,
    mut queues: impl Iterator<Item = QueueCounts>,
    may_name: impl Fn(&str) -> bool,
) {
    let [items, dead, ages] = [(); 3].map(|()| Gauges::default());
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    for row in rows(queues.by_ref().take(MOST_COUNTED), may_name) {
        let queue = ("queue", utf8_percent_encode(&row.name, ESCAPED).to_string());
        for (state, count) in [("ready", row.ready), ("taken", row.taken), ("delayed", row.delayed)]
        {
            items
                .get_or_create(&vec![queue.clone(), ("state", state.to_owned())])
                .set(count as f64);
        }
        dead.get_or_create(&vec![queue.clone()]).set(row.dead as f64);
        let since =
            Some(row.ready_since_ms).filter(|ms| *ms != 0).map_or(now, Duration::from_millis);
        ages.get_or_create(&vec![queue]).set(now.saturating_sub(since).as_secs_f64());
    }
    registry.register("quorate_queue_items", "The items of a work queue, by state", items);
    registry.register("quorate_queue_dead_items", "Those that have used up their attempts", dead);
    let help = "How long the oldest ready item has waited; 0 in a queue of dead items";
    registry.register("quorate_queue_oldest_item_age_seconds", help, ages);
    let is_cut = ConstGauge::new(u64::from(queues.next().is_some()));
    registry.register(
        "quorate_queues_uncounted",
        "1 if there are too many queues to count",
        is_cut,
    );
}

/// The queues with series of their own, and last the sum of all others.
fn rows(
    queues: impl Iterator<Item = QueueCounts>,
    may_name: impl Fn(&str) -> bool,
) -> Vec<QueueCounts> {
    let mut named = Vec::new();
    let mut others = QueueCounts::default();
    for mut queue in queues {
        // Dead items wait for an operator, and have an alert of their own.
        if queue.ready <= queue.dead {
            queue.ready_since_ms = 0;
        }
        let is_short = queue.name.len() <= ResourceKind::NAME_BYTES;
        if named.len() < MOST_NAMED && is_short && may_name(&queue.name) {
            named.push(queue);
            continue;
        }
        others.ready += queue.ready;
        others.taken += queue.taken;
        others.delayed += queue.delayed;
        others.dead += queue.dead;
        let known = [others.ready_since_ms, queue.ready_since_ms].into_iter().filter(|ms| *ms != 0);
        others.ready_since_ms = known.min().unwrap_or(0);
    }
    named.push(others);
    named
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hidden_and_surplus_queues_are_summed_without_a_name() {
        let queue = |name: String, dead, ready_since_ms| QueueCounts {
            name,
            ready: 1,
            dead,
            ready_since_ms,
            ..QueueCounts::default()
        };
        let hidden = [queue("secret".into(), 0, 7), queue("secret/dead".into(), 1, 3)];
        let many = (0..MOST_NAMED + 5).map(|number| queue(format!("open {number}"), 0, 9));
        let rows = rows(hidden.into_iter().chain(many), |name| name.starts_with("open"));
        let (others, named) = rows.split_last().unwrap();
        assert!(named.len() == MOST_NAMED && named.iter().all(|it| it.name.starts_with("open")));
        assert_eq!((&others.name[..], others.ready, others.dead), ("", 7, 1));
        assert_eq!(others.ready_since_ms, 7, "a dead item's age does not count");
    }
}
