//! Types for the operations on work queues. `queue_keys.rs` has the keys in which they are stored.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{LeaseOp, Op};

/// A write to a queue. This type is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueOp {
    /// The queue's name.
    pub queue: String,
    /// What to do.
    pub action: QueueAction,
}

/// What a write does to a queue. This type is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueAction {
    /// `queue_put`: adds an item.
    #[serde(rename = "p")]
    Put {
        /// The item.
        value: Bytes,
        /// How long no worker gets it, in milliseconds.
        delay_ms: u64,
    },
    /// `queue_take`: claims the ready item with the lowest number.
    #[serde(rename = "t")]
    Take {
        /// How long the claim lasts without a renewal, in milliseconds.
        ttl_ms: u64,
        /// What happens to the items before it whose claims have expired.
        retries: Retries,
    },
    /// `queue_acknowledge`: removes an item that is done.
    #[serde(rename = "a")]
    Acknowledge {
        /// The item's number.
        number: u64,
        /// The claim's [fence](QueueItem::fence).
        fence: u64,
    },
    /// `queue_give_back`: ends a claim, and keeps its item.
    #[serde(rename = "g")]
    GiveBack {
        /// The item's number.
        number: u64,
        /// The claim's [fence](QueueItem::fence).
        fence: u64,
        /// Why the attempt has failed. `None` keeps the last error.
        error: Option<String>,
        /// Whether the claim counts as no attempt.
        untried: bool,
        /// What happens to the item.
        retries: Retries,
    },
    /// `queue_retry`: makes an item ready that is not taken.
    #[serde(rename = "r")]
    Retry {
        /// The item's number.
        number: u64,
        /// The queue in which it begins anew. With `None` it keeps its place and its attempts.
        to: Option<String>,
    },
    /// `queue_remove`: removes an item that is not done.
    #[serde(rename = "x")]
    Remove {
        /// The item's number.
        number: u64,
        /// Whether to remove it even if it is taken.
        force: bool,
    },
}

/// What happens to an item that fails. This type is part of the log format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retries {
    /// How long it waits, in milliseconds. With `None` it waits longer after each attempt.
    pub delay_ms: Option<u64>,
    /// After how many attempts it is dead. `None` is no limit.
    pub max_attempts: Option<u64>,
    /// The queue for dead items. `None` is the queue's own name, followed by `/dead`.
    pub dead: Option<String>,
}

impl QueueOp {
    /// How long a claim lasts without a renewal, unless the request says otherwise.
    pub const DEFAULT_TTL_MS: u64 = 10_000;

    /// Checks the arguments, apart from their lengths.
    ///
    /// # Errors
    /// A sentence that names the argument at fault.
    pub fn check(&self) -> Result<(), String> {
        check_name("queue", &self.queue)?;
        match &self.action {
            QueueAction::Put { delay_ms, .. } => check_delay("delay_ms", *delay_ms),
            QueueAction::Take { ttl_ms, retries } => {
                LeaseOp::check_ttl(*ttl_ms).and_then(|()| retries.check(&self.queue))
            }
            QueueAction::GiveBack { retries, .. } => retries.check(&self.queue),
            QueueAction::Retry { to: Some(to), .. } => check_name("to", to),
            QueueAction::Retry { to: None, .. }
            | QueueAction::Acknowledge { .. }
            | QueueAction::Remove { .. } => Ok(()),
        }
    }

    /// The queue to which the write may move items.
    #[must_use]
    pub fn destination(&self) -> Option<String> {
        match &self.action {
            QueueAction::Take { retries, .. } | QueueAction::GiveBack { retries, .. } => {
                retries.max_attempts.map(|_| retries.dead_letter_queue(&self.queue))
            }
            QueueAction::Retry { to, .. } => to.clone(),
            QueueAction::Put { .. }
            | QueueAction::Acknowledge { .. }
            | QueueAction::Remove { .. } => None,
        }
    }

    /// The total size of the names, the value and the error.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        let length = |text: &Option<String>| text.as_ref().map_or(0, String::len);
        let of_action = match &self.action {
            QueueAction::Put { value, .. } => value.len(),
            QueueAction::Take { retries, .. } => length(&retries.dead),
            QueueAction::GiveBack { error, retries, .. } => length(error) + length(&retries.dead),
            QueueAction::Retry { to, .. } => length(to),
            QueueAction::Acknowledge { .. } | QueueAction::Remove { .. } => 0,
        };
        self.queue.len() + of_action
    }
}

impl From<QueueOp> for Op {
    fn from(op: QueueOp) -> Self {
        Self::Queue(Box::new(op))
    }
}

impl Retries {
    /// What follows a queue's name in the name of its default dead-letter queue.
    pub const DEAD_SUFFIX: &str = "/dead";

    /// The name of the queue for the dead items of `queue`.
    #[must_use]
    pub fn dead_letter_queue(&self, queue: &str) -> String {
        self.dead.clone().unwrap_or_else(|| [queue, Self::DEAD_SUFFIX].concat())
    }

    fn check(&self, queue: &str) -> Result<(), String> {
        check_delay("retry_delay_ms", self.delay_ms.unwrap_or(0))?;
        let mistake = match (self.max_attempts, &self.dead) {
            (Some(0), _) => "`max_attempts` must be at least 1",
            (None, Some(_)) => "no item would ever move to `dead`: set `max_attempts` too",
            (_, Some(dead)) if dead == queue => "`dead` must name another queue",
            (_, Some(dead)) => return check_name("dead", dead),
            (_, None) => return Ok(()),
        };
        Err(mistake.to_owned())
    }
}

fn check_name(argument: &str, name: &str) -> Result<(), String> {
    if name.is_empty() { Err(format!("`{argument}` is missing or empty")) } else { Ok(()) }
}

fn check_delay(argument: &str, delay_ms: u64) -> Result<(), String> {
    let longest = LeaseOp::LONGEST_MS;
    if delay_ms <= longest {
        return Ok(());
    }
    Err(format!("`{argument}` is {delay_ms}, and must be at most {longest}"))
}

/// Arguments of `queues`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Queues {
    /// The queue with this name, even if it has no items.
    Named(String),
    /// One page of the queues that have items, in the order of their names.
    Page {
        /// How the names begin.
        prefix: String,
        /// The last name of the previous page.
        after: Option<String>,
    },
}

/// Arguments of `queue_items`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueItems {
    /// The queue's name.
    pub queue: String,
    /// The state of the items to list; `None` for all.
    pub state: Option<ItemState>,
    /// The last number of the previous page; 0 for the first page.
    pub after: u64,
    /// The maximum number of items; 0 means a full page.
    pub limit: u64,
    /// Whether the items have their values.
    pub values: bool,
}

/// Where an item is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ItemState {
    /// A worker may take it.
    #[default]
    Ready,
    /// A worker has a claim on it.
    Taken,
    /// It waits until it is due.
    Delayed,
    /// The write has moved it to the queue for dead items.
    Dead,
    /// The write has removed it.
    Removed,
}

impl ItemState {
    /// The states that an item can have while it is in a queue.
    pub const STORED: [Self; 3] = [Self::Ready, Self::Taken, Self::Delayed];

    /// The name used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ready => "ready",
            Self::Taken => "taken",
            Self::Delayed => "delayed",
            Self::Dead => "dead",
            Self::Removed => "removed",
        }
    }

    /// Parses the name of a state.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let mut all = Self::STORED.into_iter().chain([Self::Dead, Self::Removed]);
        all.find(|known| known.as_str() == text)
    }
}

/// An item, as replies describe it. Fields that have their default are left out on the wire.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueItem {
    /// Its number in its queue.
    pub number: u64,
    /// Where it is.
    pub state: ItemState,
    /// How often it was taken, including the present claim.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub attempts: u64,
    /// When a delayed item becomes ready, in milliseconds since 1970. It is 0 if a lease delays it.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub due_ms: u64,
    /// The revision that created the claim of a taken item.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub fence: u64,
    /// The lease of that claim.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub lease: u64,
    /// Why its last attempt has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Where a dead item came from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Origin>,
    /// The item itself. It is the last field, so that a node can send it without a copy.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<Bytes>,
}

impl QueueItem {
    /// The total size of its value, its error and its origin's name.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        self.value.as_ref().map_or(0, Bytes::len)
            + self.error.as_ref().map_or(0, String::len)
            + self.origin.as_ref().map_or(0, |origin| origin.queue.len())
    }
}

/// What a dead item was before. This type is part of the stored format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The queue in which it has failed.
    pub queue: String,
    /// Its number there.
    pub number: u64,
    /// How often it was taken there.
    pub attempts: u64,
}

/// How many items a queue has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueCounts {
    /// The queue's name.
    pub name: String,
    /// The items that a worker may take.
    pub ready: u64,
    /// The items that have a claim.
    pub taken: u64,
    /// The items that wait until they are due.
    pub delayed: u64,
    /// How many of all these have failed in another queue.
    pub dead: u64,
    /// About when the longest wait of a ready item began, in milliseconds since 1970. It is 0 if no
    /// item is ready, or if the time is unknown.
    pub ready_since_ms: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u64) -> bool {
    *number == 0
}
