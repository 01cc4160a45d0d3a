//! One queue, lock or election as the subject of a grant.
//!
//! No prefix covers just one of these: the counter `queue/mail` is a prefix of `queue/mail-payroll`,
//! and `lock/mail/` is a prefix of the lock `mail/x`. A [`Grant`](crate::wire::client::Grant) has
//! only prefixes, so a resource is written as one: `queue/mail/(only)`, filled with spaces to one
//! byte more than any ordinary prefix may have. That form is safe:
//!
//! * no stored log has an ordinary prefix of that length;
//! * whoever takes it for an ordinary prefix sees a grant of keys that nobody uses.

use bytes::Bytes;

use crate::wire::client::{KeyRange, QueueKey, Token};

const MARK: &[u8] = b"/(only)";
const STORED_BYTES: usize = Token::PREFIX_BYTES + 1;

/// The most hexadecimal digits of a place in a lock. etcd's clients leave out leading zeros.
const PLACE_DIGITS: usize = 16;
/// The decimal digits of an item in a queue.
const ITEM_DIGITS: usize = 19;
/// What follows a queue's name in the name of its default dead-letter queue.
const DEAD: &[u8] = b"/dead";

/// What a [`Resource`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ResourceKind {
    /// A work queue, with its default dead-letter queue `NAME/dead`.
    Queue,
    /// A lock.
    Lock,
    /// An election.
    Election,
}

impl ResourceKind {
    /// The longest name that a grant can have, in bytes.
    pub const NAME_BYTES: usize = 200;

    pub(super) const ALL: [Self; 3] = [Self::Queue, Self::Lock, Self::Election];

    /// The word with which the keys of this kind begin.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Lock => "lock",
            Self::Election => "election",
        }
    }

    /// The entry for a grant's `prefixes` that covers just the resource with this name. `None` if
    /// the name is empty, or longer than [`Self::NAME_BYTES`].
    #[must_use]
    pub fn only(self, name: impl AsRef<[u8]>) -> Option<Bytes> {
        let name = name.as_ref();
        if !(1..=Self::NAME_BYTES).contains(&name.len()) {
            return None;
        }
        let mut stored = [self.as_str().as_bytes(), b"/", name, MARK].concat();
        stored.resize(STORED_BYTES, b' ');
        Some(stored.into())
    }
}

/// One queue, lock or election that a grant names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resource<'a> {
    kind: ResourceKind,
    name: &'a [u8],
    /// `KIND/NAME/`.
    folder: &'a [u8],
}

impl<'a> Resource<'a> {
    /// Reads an entry of a grant's `prefixes`. `None` for an ordinary prefix.
    #[must_use]
    pub fn parse(prefix: &'a [u8]) -> Option<Self> {
        if prefix.len() != STORED_BYTES {
            return None;
        }
        let marked = prefix.get(..=prefix.iter().rposition(|byte| *byte != b' ')?)?;
        let path = marked.strip_suffix(MARK)?;
        let folder = prefix.get(..=path.len())?;
        ResourceKind::ALL.into_iter().find_map(|kind| {
            let name = path.strip_prefix(kind.as_str().as_bytes())?.strip_prefix(b"/")?;
            Some(Self { kind, name, folder })
        })
    }

    /// What it is.
    #[must_use]
    pub fn kind(&self) -> ResourceKind {
        self.kind
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &'a [u8] {
        self.name
    }

    /// The longest prefix that all its keys share.
    pub(crate) fn common_prefix(&self) -> &'a [u8] {
        match self.kind {
            ResourceKind::Queue => self.folder.strip_suffix(b"/").unwrap_or(self.folder),
            ResourceKind::Lock | ResourceKind::Election => self.folder,
        }
    }

    /// Whether a key is a place in this lock or election, or one of this queue's keys. Replicas
    /// must agree on the answer, so it must never change.
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        let Some(rest) = key.strip_prefix(self.common_prefix()) else { return false };
        match self.kind {
            ResourceKind::Queue => is_of_queue(key, rest),
            ResourceKind::Lock | ResourceKind::Election => {
                let is_digit = |byte: &u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
                (1..=PLACE_DIGITS).contains(&rest.len()) && rest.iter().all(is_digit)
            }
        }
    }

    /// Like [`Self::has_key`], as version 0.8.0 answers.
    pub(crate) fn had_key_in_0_8(&self, key: &[u8]) -> bool {
        match self.kind {
            ResourceKind::Queue => {
                key.strip_prefix(self.common_prefix()).is_some_and(is_counter_item_or_claim)
            }
            ResourceKind::Lock | ResourceKind::Election => self.has_key(key),
        }
    }

    /// Whether this is the queue with that name, or has it as its default dead-letter queue.
    pub(crate) fn has_queue(&self, name: &str) -> bool {
        let rest = name.as_bytes().strip_prefix(self.name);
        self.kind == ResourceKind::Queue && rest.is_some_and(|rest| rest.is_empty() || rest == DEAD)
    }

    /// Whether a range consists of a single key of this resource, as etcd's API writes one.
    pub(crate) fn has(&self, keys: &KeyRange) -> bool {
        let KeyRange::Between { start, end } = keys else { return false };
        end.strip_suffix(b"\0") == Some(start) && self.has_key(start)
    }

    /// Whether a range is the one that clients read and watch to use this resource, or a later page
    /// of it, in either direction. See [`Listing`] for what that range shows.
    pub(crate) fn is_listed_by(&self, keys: &KeyRange) -> bool {
        let bounds = |first: &[u8], last: &[u8]| {
            KeyRange::between([self.folder, first].concat(), [self.folder, last].concat())
        };
        match self.kind {
            ResourceKind::Queue => {
                is_page_of(&bounds(b"0", b":"), keys)
                    || is_page_of(&bounds(b"dead/0", b"dead/:"), keys)
            }
            ResourceKind::Lock | ResourceKind::Election => {
                is_page_of(&KeyRange::prefix(self.folder.to_vec()), keys)
            }
        }
    }

    pub(crate) fn listing(&self) -> Listing {
        Listing { kind: self.kind, prefix_bytes: self.common_prefix().len() }
    }
}

/// Picks one resource's keys out of the range that lists it. The keys of resources with nested
/// names, such as the queue `mail/2` beside `mail`, sort into that range too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listing {
    kind: ResourceKind,
    /// The length of the prefix that all keys of the range share.
    prefix_bytes: usize,
}

impl Listing {
    /// Whether a key of the range is shown. Replicas must agree on the answer, so it must never
    /// change.
    #[must_use]
    pub fn shows(self, key: &[u8]) -> bool {
        let rest = key.get(self.prefix_bytes..).unwrap_or_default();
        match self.kind {
            ResourceKind::Queue => is_of_queue(key, rest),
            // A hidden contender would share the lock, and etcd's clients accept any form of place.
            ResourceKind::Lock | ResourceKind::Election => !rest.contains(&b'/'),
        }
    }
}

/// Whether a key belongs to a queue or to its dead-letter queue. `rest` is what follows
/// `queue/NAME` in it.
fn is_of_queue(key: &[u8], rest: &[u8]) -> bool {
    let item = rest.iter().rposition(|byte| *byte == b'/').and_then(|end| rest.get(..end));
    is_counter_item_or_claim(rest)
        || QueueKey::is_since_0_9(key) && item.is_some_and(is_counter_item_or_claim)
}

fn is_counter_item_or_claim(rest: &[u8]) -> bool {
    let rest = rest.strip_prefix(DEAD).unwrap_or(rest);
    match rest.strip_suffix(b"/taker").unwrap_or(rest) {
        [b'/', item @ ..] => item.len() == ITEM_DIGITS && item.iter().all(u8::is_ascii_digit),
        _ => rest.is_empty(),
    }
}

/// Whether `page` is within `whole`, and shares its start or its end.
fn is_page_of(whole: &KeyRange, page: &KeyRange) -> bool {
    let (Some(last), Some(end)) = (whole.end(), page.end()) else { return false };
    let (first, start) = (whole.start(), page.start());
    start == first && end <= last || start >= first && end == last
}
