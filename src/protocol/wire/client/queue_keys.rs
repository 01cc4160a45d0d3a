//! The keys in which a work queue is stored. Replicas must agree on them, so they must never change.
//!
//! | key | value |
//! |---|---|
//! | `queue/NAME` | the highest number given out |
//! | `queue/NAME/NUMBER` | an item that is ready or taken |
//! | `queue/NAME/NUMBER/taker` | the claim on it, which has a lease |
//! | `queue/NAME/NUMBER/due-MILLIS` | an item that is delayed until that time |
//! | `queue/NAME/NUMBER/note` | its earlier attempts and its last error |
//! | `queue/NAME/NUMBER/origin` | where a dead item came from, and its last error there |

use bytes::Bytes;

const START: &str = "queue/";
const NUMBER_DIGITS: usize = 19;
const DUE_DIGITS: usize = 15;

/// A key that belongs to one item of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueKey<'a> {
    /// The queue's name.
    pub queue: &'a str,
    /// The item's number.
    pub number: u64,
    /// What the key holds.
    pub part: QueuePart,
}

/// What a [`QueueKey`] holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueuePart {
    /// An item that is ready or taken.
    Item,
    /// The claim on an item.
    Claim,
    /// An item that is delayed until this time, in milliseconds since 1970. The time is never 0.
    Delayed(u64),
    /// An item's earlier attempts and its last error.
    Note,
    /// Where a dead item came from, and its last error there.
    Origin,
}

impl<'a> QueueKey<'a> {
    /// By how many bytes a key can be longer than its queue's name, also in the default dead-letter
    /// queue.
    pub const MOST_ADDED_BYTES: usize = "queue//dead//due-".len() + NUMBER_DIGITS + DUE_DIGITS;
    /// The latest time that a key can hold.
    pub const LATEST_MS: u64 = 999_999_999_999_999;

    /// Reads a key. `None` for a counter, and for a key that belongs to no queue.
    #[must_use]
    #[inline]
    pub fn parse(key: &'a [u8]) -> Option<Self> {
        Self::parse_path(key.strip_prefix(START.as_bytes())?)
    }

    fn parse_path(path: &'a [u8]) -> Option<Self> {
        let path = str::from_utf8(path).ok()?;
        let (item, part) = match path.rsplit_once('/')? {
            (item, "taker") => (item, QueuePart::Claim),
            (item, "note") => (item, QueuePart::Note),
            (item, "origin") => (item, QueuePart::Origin),
            (item, last) => match last.strip_prefix("due-") {
                Some(due) => {
                    (item, QueuePart::Delayed(decimal(due, DUE_DIGITS).filter(|it| *it > 0)?))
                }
                None => (path, QueuePart::Item),
            },
        };
        let (queue, number) = item.rsplit_once('/')?;
        Some(Self { queue, number: decimal(number, NUMBER_DIGITS)?, part })
    }

    /// The key.
    #[must_use]
    pub fn to_bytes(self) -> Bytes {
        use std::fmt::Write;
        let Self { queue, number, part } = self;
        let mut key = String::with_capacity(queue.len() + Self::MOST_ADDED_BYTES);
        // Writing to a string cannot fail.
        _ = write!(key, "{START}{queue}/{number:0NUMBER_DIGITS$}");
        match part {
            QueuePart::Item => {}
            QueuePart::Claim => key.push_str("/taker"),
            QueuePart::Delayed(due_ms) => _ = write!(key, "/due-{due_ms:0DUE_DIGITS$}"),
            QueuePart::Note => key.push_str("/note"),
            QueuePart::Origin => key.push_str("/origin"),
        }
        key.into()
    }

    /// Whether a key is that of a delayed item, a note or an origin. Version 0.8.0 has no such keys, so
    /// its grant of one queue does not cover them.
    #[must_use]
    pub fn is_since_0_9(key: &[u8]) -> bool {
        QueueKey::parse(key)
            .is_some_and(|it| !matches!(it.part, QueuePart::Item | QueuePart::Claim))
    }

    /// The key of a queue's counter.
    #[must_use]
    pub fn counter(queue: &str) -> Bytes {
        [START, queue].concat().into()
    }

    /// The prefix of all other keys of a queue. Queues with nested names have it too.
    #[must_use]
    pub fn folder(queue: &str) -> Bytes {
        [START, queue, "/"].concat().into()
    }
}

fn decimal(text: &str, digits: usize) -> Option<u64> {
    let is_number = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok()).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_keys_of_an_item_never_change_and_are_read_back() {
        for (part, end) in [
            (QueuePart::Item, ""),
            (QueuePart::Claim, "/taker"),
            (QueuePart::Delayed(1_800_000_000_000), "/due-001800000000000"),
            (QueuePart::Note, "/note"),
            (QueuePart::Origin, "/origin"),
        ] {
            let key = QueueKey { queue: "a/b", number: 7, part };
            assert_eq!(key.to_bytes(), format!("queue/a/b/0000000000000000007{end}"));
            assert_eq!(QueueKey::parse(&key.to_bytes()), Some(key));
        }
    }

    #[test]
    fn a_key_that_only_looks_like_one_of_an_item_is_ordinary() {
        for key in [
            "queue/a",
            "queue/0000000000000000007",
            "queue/a/7",
            "queue/a/+000000000000000007",
            "queue/a/taker",
            "queue/a/0000000000000000007/other",
            "queue/a/0000000000000000007/due-7",
            "queue/a/0000000000000000007/due-000000000000000",
            "queues/a/0000000000000000007",
        ] {
            assert_eq!(QueueKey::parse(key.as_bytes()), None, "{key}");
        }
    }
}
