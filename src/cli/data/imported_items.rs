//! Compares the items of queues in a file with those in the store, so that `import` replaces none,
//! and lowers no counter.
//!
//! An item is known by its queue, its number and its value. Its key also shows whether it is delayed,
//! which may have changed since the export.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hasher};

use quorate_client::{Client, KeyRange, Range, Success, Txn};
use quorate_protocol::wire::client::{QueueKey, QueuePart, Relation, Target};
use quorate_tools::text::escape;

use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::records::{Record, is_item};

/// The number and the value's hash of each item, by queue.
#[derive(Default)]
pub(super) struct Items(BTreeMap<String, BTreeSet<(u64, u64)>>);

impl Items {
    /// Adds a key if it is an item.
    pub(super) fn add(&mut self, key: &[u8], value: &[u8]) {
        if let Some((queue, item)) = identify(key, value) {
            self.0.entry(queue.to_owned()).or_default().insert(item);
        }
    }

    pub(super) fn has(&self, Record { key, value, .. }: &Record) -> bool {
        identify(key, value).is_some_and(|(queue, item)| self.contains(queue, item))
    }

    fn contains(&self, queue: &str, item: (u64, u64)) -> bool {
        self.0.get(queue).is_some_and(|items| items.contains(&item))
    }

    /// The items that the store has in the same queues.
    pub(super) async fn stored(&self, client: &Client) -> Result<Self, Failed> {
        let mut stored = Self::default();
        for queue in self.0.keys() {
            // The colon follows the digits.
            let [start, end] = [b"0", b":"].map(|it| [&QueueKey::folder(queue)[..], it].concat());
            let mut pages = client.pages(Range::of(KeyRange::between(start, end))).await?;
            while let Some(entries) = pages.next().await? {
                entries.iter().for_each(|entry| stored.add(&entry.key, &entry.value));
            }
        }
        Ok(stored)
    }

    /// Fails if the store has another item under a number of this file.
    pub(super) fn require_free(&self, stored: &Self) -> Result<(), Failed> {
        for (queue, items) in &self.0 {
            let Some(others) = stored.0.get(queue) else { continue };
            let is_used = |number| others.range((number, 0)..=(number, u64::MAX)).next().is_some();
            if let Some((number, _)) = items.difference(others).find(|(it, _)| is_used(*it)) {
                let failed = clash(queue, *number);
                let message = format!("{}. Nothing was written", failed.message);
                return Err(Failed { message, ..failed });
            }
        }
        Ok(())
    }
}

/// Makes `writes` happen only if the item's number is free, since a producer may have used it.
pub(super) fn if_free(item: &Record, writes: Txn) -> Txn {
    let ready = QueueKey::parse(&item.key).map(|key| QueueKey { part: QueuePart::Item, ..key });
    let keys = [ready.map_or_else(|| item.key.clone(), |key| key.to_bytes()), item.key.clone()];
    keys.iter().fold(writes.otherwise(), |txn, key| txn.if_absent(key).get(key))
}

/// The number in a record that is a queue's counter.
pub(super) fn counter_in(Record { key, value, expiry }: &Record) -> Option<i64> {
    let is_counter = key.starts_with(&QueueKey::counter("")) && QueueKey::parse(key).is_none();
    let text = str::from_utf8(value).ok().filter(|_| is_counter && expiry.left_ms().is_none())?;
    text.parse().ok().filter(|number| *number >= 0)
}

/// Writes a counter unless the stored one is higher, so that no number is given out twice.
pub(super) fn unless_higher(counter: &Record, number: i64) -> Txn {
    // A text cannot be compared with a number. The colon follows the digits.
    Txn::new()
        .when(&counter.key, Relation::Greater, Target::Value("0".into()))
        .when(&counter.key, Relation::Less, Target::Value(":".into()))
        .if_number(&counter.key, Relation::Greater, number)
        .otherwise()
        .put(&counter.key, &counter.value)
}

/// Whether a reply shows that the store had the item already, or a higher counter.
pub(super) fn was_left_out(record: &Record, reply: &Success) -> bool {
    matches!(reply, Success::Transaction { succeeded, .. } if *succeeded != is_item(&record.key))
}

/// Fails if the reply to [`if_free`] shows another item.
pub(super) fn check_reply(item: &Record, reply: &Success) -> Result<(), Failed> {
    let (Success::Transaction { succeeded: false, results, .. }, Some(key)) =
        (reply, QueueKey::parse(&item.key))
    else {
        return Ok(());
    };
    let is_same =
        |it: &Success| matches!(it, Success::Get { entry: Some(it), .. } if it.value == item.value);
    if results.iter().any(is_same) { Ok(()) } else { Err(clash(key.queue, key.number)) }
}

fn clash(queue: &str, number: u64) -> Failed {
    let text = format!(
        "the queue \"{}\" already has another item {number}. Let its workers empty it first, or \
         give the queue a new name in the file and then move the items with `quorate queue retry \
         NEW --all --to NAME`",
        escape(queue.as_bytes())
    );
    Failed::new(exit::NO, "item_exists", text)
}

fn identify<'a>(key: &'a [u8], value: &[u8]) -> Option<(&'a str, (u64, u64))> {
    let QueueKey { queue, number, .. } = QueueKey::parse(key).filter(|_| is_item(key))?;
    let mut hasher = DefaultHasher::new();
    hasher.write(value);
    Some((queue, (number, hasher.finish())))
}
