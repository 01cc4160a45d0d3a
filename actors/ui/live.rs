//! What a browser draws: first all of it, then what has changed.

use std::collections::BTreeMap;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_core::types::NodeId;
use serde_json::{Map, Value, json};

use super::film::{Film, film, sentence};
use super::gallery::{Frame, Gallery, Visitor};
use super::health::headline;
use super::portrait::Portrait;
use crate::shared::view::{View, millis};

/// At most so many events are sent at first.
const NEWEST: usize = 50;

/// The scene as one browser knows it.
pub(crate) struct Scene {
    gallery: Gallery,
    known: Value,
    told: BTreeMap<NodeId, u64>,
    _visitor: Visitor,
}

impl Scene {
    /// For somebody who has seen nothing yet; `None` where too many look already.
    pub(crate) fn open(gallery: &Gallery) -> Option<Self> {
        let visitor = gallery.enter()?;
        let gallery = gallery.clone();
        let told = BTreeMap::new();
        Some(Self { gallery, known: json!({}), told, _visitor: visitor })
    }

    /// What has changed since the last time, if anything.
    pub(crate) fn changes(&mut self, view: &View) -> Option<Value> {
        let frames = self.gallery.frames();
        let nodes: Map<String, Value> =
            frames.iter().map(|(id, frame)| (id.to_string(), node(frame))).collect();
        let now = json!({
            "cluster": view.cluster(),
            "here": view.node(),
            "timeout": self.gallery.election_timeout(),
            "members": view.members(),
            "health": headline(&frames, view),
            "nodes": nodes,
            "proof": self.gallery.proof(),
        });
        let mut changed = difference(&self.known, &now).unwrap_or_else(|| json!({}));
        self.known = now;
        let events = self.events(&frames, view);
        if !events.is_empty()
            && let Some(changed) = changed.as_object_mut()
        {
            changed.insert("events".into(), events.into());
        }
        changed.as_object().is_some_and(|fields| !fields.is_empty()).then_some(changed)
    }

    /// The last failover, if there was one.
    pub(crate) fn film(&self, view: &View) -> Option<Film> {
        let mut film = film(&self.gallery.frames())?;
        film.began_ms = since_1970(film.from, view);
        Some(film)
    }

    fn events(&mut self, frames: &BTreeMap<NodeId, Frame>, view: &View) -> Vec<Value> {
        let mut new = Vec::new();
        for (id, frame) in frames {
            let told = self.told.entry(*id).or_default();
            let last = frame.events.back().map_or(0, |event| event.number);
            if last < *told {
                *told = 0; // It was started anew, and counts anew.
            }
            for event in frame.events.iter().filter(|event| event.number > *told) {
                new.push((frame.here(event.at), id.0, event));
            }
            *told = last;
        }
        new.sort_by_key(|(at, node, event)| (*at, *node, event.number));
        let surplus = new.len().saturating_sub(NEWEST);
        let row = |(at, node, event): &(u64, u64, &crate::shared::chronicle::Event)| {
            let text = sentence(&[*node], event);
            json!([since_1970(*at, view), node, event.what, event.term, text, event.other])
        };
        new[surplus..].iter().map(row).collect()
    }
}

/// A moment of this node's clock, in milliseconds since 1970.
fn since_1970(at: u64, view: &View) -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, millis);
    now.saturating_sub(view.clock.now().0.saturating_sub(at) / 1_000)
}

/// A node as the page draws it. What changes all the time and says little is rounded: it costs bytes.
fn node(frame: &Frame) -> Value {
    let Some(portrait) = &frame.portrait else { return json!({"away": frame.away}) };
    let Portrait { status, terms, .. } = portrait;
    let peers: Map<String, Value> = status
        .peers
        .iter()
        .map(|peer| {
            let row = json!([peer.match_index, peer.state, peer.connected]);
            (peer.id.to_string(), row)
        })
        .collect();
    json!({
        "away": frame.away,
        "role": status.role,
        "term": status.term,
        "leader": status.leader.as_ref().map(|leader| leader.id),
        "commit": status.commit_index,
        "applied": status.applied_index,
        "last": status.last_index,
        "terms": terms,
        "heard": portrait.contact_ms.map(|ms| ms / 50 * 50),
        "receiving": portrait.receiving,
        "write": portrait.write_us.map(rounded),
        "sync": portrait.sync_us.map(rounded),
        "peers": peers,
        "trip": frame.trip / 100 * 100,
        "revision": status.revision,
        "keys": status.keys,
        "sessions": status.sessions,
        "watches": portrait.watches,
        "connections": portrait.connections,
        "memory": portrait.memory >> 20,
        "cpu": portrait.cpu_ms / 10 * 10,
        "state": status.state_bytes >> 10,
        "log": status.log_bytes >> 20,
        "free": status.free_bytes >> 30,
        "snapshot": status.snapshot_index,
        "version": status.version,
        "alarms": status.alarms,
    })
}

/// Times with two digits that count.
fn rounded(times: [u64; 2]) -> [u64; 2] {
    times.map(|time| {
        let unit = 10_u64.pow(time.checked_ilog10().unwrap_or(0).saturating_sub(1));
        time / unit * unit
    })
}

/// The fields of `new` that are others than in `old`; those that are gone are null.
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
