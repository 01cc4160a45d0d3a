//! Builds the updates for a browser: the full state first, then only changes.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_actors::node_status::NodeStatus;
use quorate_actors::runtime::clock::millis;
use quorate_protocol::types::NodeId;
use serde_json::{Map, Value, json};

use super::collector::{Collector, NodeState, Viewer};
use super::health::add_health;
use super::history::{History, Replay, replay, sentence};
use super::report::Report;

/// The most events in one update.
const NEWEST: usize = 50;

/// Tracks what has been sent to one browser.
pub(crate) struct PageUpdates {
    collector: Collector,
    known: Value,
    last_sent: BTreeMap<NodeId, u64>,
    history: History,
    _viewer: Viewer,
}

impl PageUpdates {
    /// Opens a feed for a new page. Returns `None` if too many pages are open.
    pub(crate) fn open(collector: &Collector) -> Option<Self> {
        let viewer = collector.add_viewer()?;
        let collector = collector.clone();
        let last_sent = BTreeMap::new();
        Some(Self {
            collector,
            known: json!({}),
            last_sent,
            history: History::default(),
            _viewer: viewer,
        })
    }

    /// The changes since the last call, if any.
    pub(crate) fn changes(&mut self, node_status: &NodeStatus) -> Option<Value> {
        let states = self.collector.states();
        let nodes: Map<String, Value> =
            states.iter().map(|(id, state)| (id.to_string(), node(state))).collect();
        let proof = self.collector.proof();
        let mut now = json!({
            "cluster": node_status.cluster(),
            "here": node_status.node(),
            "timeout": self.collector.election_timeout(),
            "members": node_status.members(),
            "nodes": nodes,
            "story": self.history.update(&states, node_status),
            "proof": proof.as_ref().map(|proof| &proof.said),
            "playground": proof.as_ref().map(|proof| &proof.state),
            "holds": proof.as_ref().map(|proof| proof.ok),
        });
        add_health(&mut now, &states, node_status);
        let mut changed = difference(&self.known, &now).unwrap_or_else(|| json!({}));
        self.known = now;
        let events = self.events(&states, node_status);
        if !events.is_empty()
            && let Some(changed) = changed.as_object_mut()
        {
            changed.insert("events".into(), events.into());
        }
        changed.as_object().is_some_and(|fields| !fields.is_empty()).then_some(changed)
    }

    /// The replay of the election in `term`, or else of the last one.
    pub(crate) fn replay(&self, node_status: &NodeStatus, term: Option<u64>) -> Option<Replay> {
        replay(&self.collector.states(), node_status, term)
    }

    fn events(
        &mut self,
        states: &BTreeMap<NodeId, NodeState>,
        node_status: &NodeStatus,
    ) -> Vec<Value> {
        let mut new = Vec::new();
        for (id, state) in states {
            let last_sent = self.last_sent.entry(*id).or_default();
            let last = state.events.back().map_or(0, |event| event.number);
            if last < *last_sent {
                *last_sent = 0; // The node restarted, and numbers its events from 1 again.
            }
            for event in state.events.iter().filter(|event| event.number > *last_sent) {
                new.push((state.local_time(event.at), id.0, event));
            }
            *last_sent = last;
        }
        new.sort_by_key(|(at, node, event)| (*at, *node, event.number));
        let surplus = new.len().saturating_sub(NEWEST);
        let row = |(at, node, event): &(u64, u64, &quorate_actors::events::Event)| {
            let text = sentence(&[*node], event);
            json!([since_1970(*at, node_status), node, event.what, event.term, text, event.other])
        };
        new[surplus..].iter().map(row).collect()
    }
}

/// Converts a time on this node's clock to milliseconds since 1970.
fn since_1970(at: u64, node_status: &NodeStatus) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis);
    now.saturating_sub(node_status.clock.now().0.saturating_sub(at) / 1_000)
}

/// A node's fields for the page. Noisy values are rounded, so that they need fewer updates.
fn node(state: &NodeState) -> Value {
    let away = state.away.as_ref().map(|it| &it.why);
    let Some(report) = &state.report else { return json!({"away": away}) };
    let Report { status, terms, .. } = report;
    let peers: Map<String, Value> = status
        .peers
        .iter()
        .map(|peer| {
            let row = json!([peer.match_index, peer.state, peer.connected]);
            (peer.id.to_string(), row)
        })
        .collect();
    let trips: Map<String, Value> = status
        .round_trips
        .iter()
        .map(|trip| (trip.id.to_string(), json!(trip.micros.div_ceil(100) * 100)))
        .collect();
    json!({
        "away": away,
        "role": status.role,
        "term": status.term,
        "leader": status.leader.as_ref().map(|leader| leader.id),
        "commit": status.commit_index,
        "applied": status.applied_index,
        "last": status.last_index,
        "terms": terms,
        "heard": report.contact_ms.map(|ms| ms / 50 * 50),
        "receiving": report.receiving,
        "write": report.write_us.map(rounded),
        "sync": report.sync_us.map(rounded),
        "peers": peers,
        "trip": state.trip / 100 * 100,
        "trips": trips,
        "revision": status.revision,
        "keys": status.keys,
        "sessions": status.sessions,
        "watches": report.watches,
        "connections": report.connections,
        "memory": report.memory >> 20,
        "cpu": report.cpu_ms / 10 * 10,
        "state": status.state_bytes >> 10,
        "size": status.size_bytes >> 10,
        "parts": status.size_parts.iter().map(|(part, bytes)| (part.clone(), (bytes >> 10).into())).collect::<serde_json::Map<_, _>>(),
        "quota": status.quota_bytes >> 10,
        "log": status.log_bytes >> 20,
        "free": status.free_bytes >> 30,
        "snapshot": status.snapshot_index,
        "version": status.version,
        "backup": report.backup_ms,
        "archives": status.archives.iter().map(|it| json!([it.name, it.lag_ms / 1_000])).collect::<Value>(),
        "certificate": report.certificate_ends,
    })
}

/// Rounds times down to two significant digits.
fn rounded(times: [u64; 2]) -> [u64; 2] {
    times.map(|time| {
        let unit = 10_u64.pow(time.checked_ilog10().unwrap_or(0).saturating_sub(1));
        time / unit * unit
    })
}

/// The fields of `new` that differ from `old`. Removed fields are null.
fn difference(old: &Value, new: &Value) -> Option<Value> {
    let (Value::Object(known), Value::Object(fields)) = (old, new) else {
        return (old != new).then(|| new.clone());
    };
    let mut changed = Map::new();
    for (name, value) in fields {
        let old = known.get(name).unwrap_or(&Value::Null);
        if let Some(value) = difference(old, value) {
            changed.insert(name.clone(), value);
        }
    }
    for name in known.keys().filter(|name| !fields.contains_key(*name)) {
        changed.insert(name.clone(), Value::Null);
    }
    (!changed.is_empty()).then_some(Value::Object(changed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_has_changed_is_sent() {
        let old = json!({"a": 1, "b": {"c": [1, 2], "d": 4}, "gone": 5});
        let new = json!({"a": 1, "b": {"c": [1, 3], "d": 4}, "new": {"e": 6}});
        let changed = json!({"b": {"c": [1, 3]}, "new": {"e": 6}, "gone": null});
        assert_eq!(difference(&old, &new), Some(changed));
        assert_eq!(difference(&new, &new), None);
    }
}
