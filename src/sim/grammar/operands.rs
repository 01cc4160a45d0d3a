//! Draws the operands of commands and reads. Most are drawn from the oracle's state, or right
//! beside what it has.

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, KeyValue};

use crate::chance::Chance;
use crate::oracle::Oracle;
use crate::oracle::queue_items::{Item, items};

/// Keys that are prefixes and neighbours of each other. The last two have 38 and 39 bytes, and
/// only the first of them is stored inline.
const KEYS: [&[u8]; 12] = [
    b"\0",
    b"a",
    b"a\0",
    b"a/",
    b"a/b",
    b"a\xff",
    b"a\xff\xff",
    b"b",
    b"\xff",
    b"\xff\xff",
    b"a/long/key/that/has/thirty-eight/bytes",
    b"a/long/key/that/has/thirty-eight/bytes!",
];

/// Values that are numbers, or nearly.
const NUMBERS: [&[u8]; 16] = [
    b"0",
    b"1",
    b"2",
    b"9",
    b"10",
    b"-1",
    b"-0",
    b"007",
    b"9223372036854775806",
    b"9223372036854775807",
    b"-9223372036854775808",
    b"9223372036854775808",
    b"+1",
    b" 1",
    b"-",
    b"1\xff",
];

/// The lengths at which the code treats a value differently: inline, as a number, in a reply, and in
/// a file.
const LENGTHS: [u64; 5] = [1, 22, 38, 64, 256];

/// The same for large values, whose buffers are shared and grow in place. Two of the longest fill
/// an answer.
const LARGE_LENGTHS: [u64; 6] = [257, 4_096, 4_096, 5_000, 20_000, 33_000];

/// A limit that no run reaches.
pub(super) const AMPLE_BYTES: u64 = 1 << 30;

/// The wall clock at which a run begins.
const FIRST_UNIX_MS: u64 = 1_800_000_000_000;

/// What one run prefers, so that rare combinations are common in some runs.
pub(super) struct Profile {
    keys: Vec<Bytes>,
    large_percent: u64,
    number_percent: u64,
    pub(super) queue_percent: u64,
    pub(super) session_percent: u64,
    pub(super) has_tokens: bool,
    pub(super) has_quotas: bool,
    pub(super) has_many_keys: bool,
    /// It stays the same in a run: the oracle does not know the chunks of an earlier limit.
    pub(super) history_bytes: u64,
}

impl Profile {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        let count = chance.pick(&[2, 4, 12]);
        Self {
            keys: (0..count).map(|_| Bytes::from_static(chance.pick(&KEYS))).collect(),
            large_percent: chance.pick(&[0, 10, 70]),
            number_percent: chance.pick(&[10, 30, 90]),
            queue_percent: chance.pick(&[0, 15, 40, 70]),
            session_percent: chance.pick(&[10, 50, 90]),
            has_tokens: chance.percent(30),
            has_quotas: chance.percent(30),
            has_many_keys: chance.percent(8),
            history_bytes: chance.pick(&[
                4_000,
                20_000,
                200_000,
                AMPLE_BYTES,
                AMPLE_BYTES,
                AMPLE_BYTES,
            ]),
        }
    }

    pub(super) fn has_short_history(&self) -> bool {
        self.history_bytes < AMPLE_BYTES
    }
}

/// Draws one command, read or watch.
pub(super) struct Draw<'a> {
    pub(super) chance: &'a mut Chance,
    pub(super) profile: &'a Profile,
    pub(super) oracle: &'a Oracle,
    /// The key that most steps use, so that they meet.
    focus: Bytes,
    /// The items of queues that no earlier step has used.
    items: Option<Vec<Item>>,
}

impl<'a> Draw<'a> {
    pub(super) fn new(chance: &'a mut Chance, profile: &'a Profile, oracle: &'a Oracle) -> Self {
        let mut draw = Self { chance, profile, oracle, focus: Bytes::new(), items: None };
        draw.focus = draw.any_key();
        draw
    }

    /// One of some candidates, if there are any.
    pub(super) fn one_of<T>(&mut self, candidates: impl IntoIterator<Item = T>) -> Option<T> {
        let mut all: Vec<T> = candidates.into_iter().collect();
        let place = usize::try_from(self.chance.below(all.len() as u64)).ok()?;
        (place < all.len()).then(|| all.swap_remove(place))
    }

    pub(super) fn flag(&mut self) -> bool {
        self.chance.percent(40)
    }

    pub(super) fn maybe<T>(&mut self, draw: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.chance.percent(60).then(|| draw(self))
    }

    /// Up to `most` things.
    pub(super) fn some<T>(&mut self, most: u64, mut draw: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.chance.between(0, most)).map(|_| draw(self)).collect()
    }

    /// The number, or one of its neighbours.
    pub(super) fn near(&mut self, number: u64) -> u64 {
        number.saturating_add_signed(self.chance.pick(&[-1, 0, 0, 1]))
    }

    pub(super) fn key(&mut self) -> Bytes {
        if self.chance.percent(70) { self.focus.clone() } else { self.any_key() }
    }

    fn any_key(&mut self) -> Bytes {
        if self.profile.has_many_keys && self.chance.percent(30) {
            return numbered_key(self.chance.below(150));
        }
        self.one_of(&self.profile.keys).cloned().unwrap_or_default()
    }

    pub(super) fn entry(&self, key: &Bytes) -> Option<&'a KeyValue> {
        self.oracle.keys().get(key)
    }

    /// A range that has all keys of the queues, or none.
    pub(super) fn keys(&mut self) -> KeyRange {
        match self.chance.below(12) {
            0 => KeyRange::all(),
            1 => KeyRange::between(self.bound(), Bytes::new()),
            2..6 => KeyRange::Prefix(self.prefix()),
            6 => KeyRange::between(self.bound(), self.bound()),
            _ => {
                let (one, other) = (self.bound(), self.bound());
                KeyRange::between(one.clone().min(other.clone()), one.max(other))
            }
        }
    }

    pub(super) fn prefix(&mut self) -> Bytes {
        let key = self.key();
        if self.flag() { key.slice(..1) } else { key }
    }

    /// A key, or the place right after it.
    pub(super) fn bound(&mut self) -> Bytes {
        let key = self.key();
        if self.flag() { [&key[..], b"\0"].concat().into() } else { key }
    }

    pub(super) fn value(&mut self) -> Bytes {
        if self.chance.percent(self.profile.large_percent) {
            let length = self.chance.pick(&LARGE_LENGTHS);
            return self.filled(length);
        }
        if self.chance.percent(self.profile.number_percent) {
            return Bytes::from_static(self.chance.pick(&NUMBERS));
        }
        let length = self.chance.pick(&LENGTHS);
        self.filled(length)
    }

    /// A value of about this length. With leading zeros, even a large value is a number.
    fn filled(&mut self, length: u64) -> Bytes {
        let length = usize::try_from(self.near(length)).unwrap_or(0);
        let is_number = self.chance.percent(self.profile.number_percent);
        let mut value = vec![if is_number { b'0' } else { self.chance.pick(b"xy\0\xff") }; length];
        if let Some(last) = value.last_mut() {
            *last = self.chance.pick(b"0123456789");
        }
        value.into()
    }

    /// A value for this key: often its present one, or one that is easily mistaken for that.
    pub(super) fn value_for(&mut self, key: &Bytes) -> Bytes {
        let Some(present) = self.entry(key).map(|entry| &entry.value) else { return self.value() };
        let last = present.len().saturating_sub(1);
        match self.chance.below(10) {
            0 | 1 => present.clone(),
            2 | 3 => {
                let mut changed = present.to_vec();
                if let Some(byte) = changed.get_mut(self.chance.pick(&[0, last / 2, last])) {
                    *byte ^= 1;
                }
                changed.into()
            }
            4 => present.slice(..last),
            5 => [&present[..], b"0"].concat().into(),
            _ => self.value(),
        }
    }

    /// What an append adds. Most tails are short, because only those share a buffer.
    pub(super) fn tail(&mut self) -> Bytes {
        match self.chance.below(6) {
            0 => Bytes::new(),
            1 => self.value(),
            _ => self.filled(2),
        }
    }

    /// A revision from 1 on: the first, the oldest that is kept, the current one, one of a key's, or
    /// a neighbour of those.
    pub(super) fn revision(&mut self) -> u64 {
        let (oldest, now) = (self.oracle.oldest_readable(), self.oracle.revision());
        let key = self.key();
        let revision = match (self.chance.below(10), self.entry(&key)) {
            (0, _) => 1,
            (1 | 2, _) => oldest,
            (3 | 4, _) => now,
            (5, Some(entry)) => entry.create_revision,
            (6, Some(entry)) => entry.mod_revision,
            _ => self.chance.between(oldest, now),
        };
        self.near(revision).max(1)
    }

    /// A lease that mostly exists.
    pub(super) fn lease(&mut self) -> u64 {
        let existing = self.one_of(self.oracle.lease_ids()).filter(|_| self.chance.percent(90));
        existing.unwrap_or_else(|| self.lease_number())
    }

    pub(super) fn lease_number(&mut self) -> u64 {
        self.chance.pick(&[0, 1, 1, 2, 2, 3, u64::MAX])
    }

    /// The lease for a key: mostly none, or one that exists.
    pub(super) fn lease_or_none(&mut self) -> u64 {
        let percent = if self.oracle.lease_ids().next().is_some() { 45 } else { 3 };
        if self.chance.percent(percent) { self.lease() } else { 0 }
    }

    pub(super) fn ttl_ms(&mut self) -> u64 {
        self.chance.pick(&[1_000, 1_000, 1_001, 2_000, 9_000])
    }

    /// The wall clock. It stands still for a few entries, so that items are due at the same time.
    pub(super) fn unix_ms(&self) -> u64 {
        FIRST_UNIX_MS + self.oracle.executions().len() as u64 / 8 * 500
    }

    pub(super) fn queue(&mut self) -> String {
        self.chance.pick(&["q", "q", "q", "q", "q/dead", "q/2", "q2"]).to_owned()
    }

    pub(super) fn items(&mut self) -> &mut Vec<Item> {
        self.items.get_or_insert_with(|| items(self.oracle.keys()))
    }
}

/// One of the keys that fill several nodes of the map.
pub(super) fn numbered_key(number: u64) -> Bytes {
    format!("b{number:03}").into()
}
