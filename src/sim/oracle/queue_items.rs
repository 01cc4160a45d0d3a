//! Reads the items of queues from their keys, as `src/state/README.md` describes those. It scans
//! the keys each time, and shares no code with the nodes.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    ItemState, KeyValue, Origin, QueueCounts, QueueItem, QueueItems, Queues,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::quotas::KEY_BYTES;

/// The prefix of all keys of queues.
pub(crate) const PREFIX: &str = "queue/";

const LOST_CLAIM: &str = "the claim ended without an acknowledgement";

/// A store's entries by their keys.
pub(crate) type Keys = BTreeMap<Bytes, KeyValue>;

/// An item of some queue.
#[derive(Clone, Debug)]
pub(crate) struct Item {
    pub(crate) queue: String,
    pub(crate) value: Bytes,
    /// What a reply says about it, apart from the value.
    pub(crate) reported: QueueItem,
    /// The key that has the value.
    pub(super) key: Bytes,
    /// How many claims in a row have simply ended.
    pub(super) lost_claims: u64,
}

impl Item {
    /// An item that was just put, for a check that needs no key.
    pub(crate) fn new(queue: &str, value: &Bytes, reported: &QueueItem) -> Self {
        let key = Bytes::new();
        Self {
            queue: queue.to_owned(),
            value: value.clone(),
            reported: reported.clone(),
            key,
            lost_claims: 0,
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Note {
    pub(super) attempts: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Death {
    #[serde(flatten)]
    pub(super) origin: Origin,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) error: Option<String>,
}

/// The room that is set aside for failures, less what notes and origins have taken of it.
pub(super) fn unused_room(keys: &Keys) -> u64 {
    let (mut all, mut taken) = (0, 0);
    for Item { queue, reported, .. } in items(keys) {
        let room = 688 + 2 * queue.len();
        let parts =
            ["/note", "/origin"].map(|part| keys.get(&key_of(&queue, reported.number, part)));
        let sizes = parts.into_iter().flatten().map(|it| it.key.len() + it.value.len() + KEY_BYTES);
        all += room;
        taken += sizes.map(|size| size.min(room)).sum::<usize>();
    }
    all.saturating_sub(taken) as u64
}

/// A key of an item. `part` is empty, or begins with a slash.
pub(super) fn key_of(queue: &str, number: u64, part: &str) -> Bytes {
    format!("{PREFIX}{queue}/{number:019}{part}").into()
}

/// The items of all queues, by queue and number. No workload gives an item a second key.
pub(crate) fn items(keys: &Keys) -> Vec<Item> {
    let entries = keys.range(Bytes::from(PREFIX)..).map(|(_, entry)| entry);
    let entries = entries.take_while(|entry| entry.key.starts_with(PREFIX.as_bytes()));
    entries.filter_map(|entry| item(keys, entry)).collect()
}

fn item(keys: &Keys, entry: &KeyValue) -> Option<Item> {
    let path = str::from_utf8(&entry.key).ok()?.strip_prefix(PREFIX)?;
    let (path, due) = path.split_once("/due-").unwrap_or((path, "0"));
    let (queue, digits) = path.rsplit_once('/').filter(|(_, digits)| digits.len() == 19)?;
    let number = digits.parse().ok()?;
    let due_ms = due.parse().ok()?;
    let part = |name| keys.get(&key_of(queue, number, name));
    let claim = part("/taker");
    let state = match claim {
        _ if due_ms > 0 => ItemState::Delayed,
        Some(_) => ItemState::Taken,
        None => ItemState::Ready,
    };
    let note: Note = json(part("/note")).unwrap_or_default();
    let death: Option<Death> = json(part("/origin"));
    let error = note.error.or_else(|| death.as_ref()?.error.clone());
    let claims = entry.version - 1;
    let lost_claims = claims.saturating_sub(claim.is_some().into());
    let reported = QueueItem {
        number,
        state,
        attempts: note.attempts + claims,
        due_ms,
        fence: claim.map_or(0, |claim| claim.create_revision),
        lease: claim.map_or(0, |claim| claim.lease),
        error: if lost_claims > 0 { Some(LOST_CLAIM.to_owned()) } else { error },
        origin: death.map(|death| death.origin),
        value: None,
    };
    let KeyValue { key, value, .. } = entry.clone();
    Some(Item { queue: queue.to_owned(), value, reported, key, lost_claims })
}

fn json<T: DeserializeOwned>(entry: Option<&KeyValue>) -> Option<T> {
    serde_json::from_slice(&entry?.value).ok()
}

/// The rows of `queues`, without the times since which items are ready. They fit in one page.
pub(super) fn counts(keys: &Keys, asked: &Queues) -> Vec<QueueCounts> {
    let all = items(keys);
    let mut names: Vec<&String> = match asked {
        Queues::Named(name) => vec![name],
        Queues::Page { prefix, after } => {
            let is_asked =
                |name: &&String| name.starts_with(prefix) && Some(*name) > after.as_ref();
            all.iter().map(|item| &item.queue).filter(is_asked).collect()
        }
    };
    names.sort();
    names.dedup();
    let row = |name: &String| {
        let count = |counts: &dyn Fn(&QueueItem) -> bool| {
            all.iter().filter(|item| item.queue == *name && counts(&item.reported)).count() as u64
        };
        QueueCounts {
            name: name.clone(),
            ready: count(&|it| it.state == ItemState::Ready),
            taken: count(&|it| it.state == ItemState::Taken),
            delayed: count(&|it| it.state == ItemState::Delayed),
            dead: count(&|it| name.ends_with("/dead") || it.origin.is_some()),
            ready_since_ms: 0,
        }
    };
    names.into_iter().map(row).collect()
}

/// The result of `queue_items`, and whether more follow.
pub(super) fn page(keys: &Keys, asked: &QueueItems) -> (Vec<QueueItem>, bool) {
    let is_asked = |item: &Item| {
        item.queue == asked.queue
            && item.reported.number > asked.after
            && asked.state.is_none_or(|state| state == item.reported.state)
    };
    let reported =
        |item: Item| QueueItem { value: asked.values.then_some(item.value), ..item.reported };
    let mut found: Vec<QueueItem> =
        items(keys).into_iter().filter(is_asked).map(reported).collect();
    let limit = usize::try_from(asked.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
    let more = found.len() > limit;
    found.truncate(limit);
    (found, more)
}
