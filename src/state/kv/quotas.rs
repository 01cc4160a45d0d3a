//! The quotas of prefixes. They are part of the replicated state, so every node refuses the same
//! writes. A key counts towards every quota whose prefix it has.

use bytes::Bytes;
use imbl::OrdMap;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use xxhash_rust::xxh3::xxh3_64;

use super::command::write::WriteOp;
use super::queues::failure_room::FailureRoom;
use super::record::{QuotaRecord, encode};
use super::space_accounting::{in_words, key_bytes, may_use_reserve, reserve_bytes};

/// The maximum number of quotas. Replicas must agree on this constant and the next, so they must
/// never change.
const MOST: usize = 1_000;

/// The longest prefix of a quota.
const PREFIX_BYTES: usize = 1_024;

/// The words around the prefix in a refusal. Sessions store them, so they must never change.
const BEFORE_PREFIX: &str = "the keys under ";
const AFTER_PREFIX: &str = " have a quota of ";

/// An increment writes at most this much, although its request has no value.
const NUMBER_BYTES: usize = 20;

/// The quota of one prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The limit.
    pub quota_bytes: u64,
    /// How many bytes the keys under the prefix take.
    pub size_bytes: u64,
    /// Only the writes of queues are judged by it. Replay needs other writes to ignore it.
    failure_room: FailureRoom,
    /// The size at which the reserve begins. This is the limit, unless the size was already above
    /// the limit: then it is the lowest such size.
    reserve_from: u64,
}

impl Quota {
    fn empty(quota_bytes: u64, reserve_from: u64) -> Self {
        Self { quota_bytes, size_bytes: 0, failure_room: FailureRoom::default(), reserve_from }
    }

    /// The size, with the room that items of queues need to fail.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.size_bytes + self.failure_room.unused_bytes()
    }

    /// Follows a key whose value had one length and has another. `None` is no key.
    fn count(&mut self, key: &[u8], before: Option<usize>, after: Option<usize>) {
        if let Some(length) = after {
            self.size_bytes += key_bytes(key, length);
            self.failure_room.add(FailureRoom::of(key, length));
        }
        if let Some(length) = before {
            self.size_bytes = self.size_bytes.saturating_sub(key_bytes(key, length));
            self.failure_room.remove(FailureRoom::of(key, length));
        }
    }

    /// Whether operators are warned: from four fifths of the limit on.
    #[must_use]
    pub fn is_nearly_full(&self) -> bool {
        self.used_bytes() >= self.quota_bytes / 5 * 4
    }

    /// Checks a write that was just counted. Returns the new `reserve_from`, or `None` to refuse it.
    fn admitting(&self, size_before: u64, is_overwrite: bool) -> Option<u64> {
        let added = self.size_bytes.saturating_sub(size_before);
        if self.size_bytes <= self.quota_bytes || added == 0 {
            return Some(self.reserve_from);
        }
        let from = self.reserve_from.min(size_before).max(self.quota_bytes);
        let end = from.saturating_add(reserve_bytes(self.quota_bytes));
        (may_use_reserve(added, is_overwrite) && self.size_bytes <= end).then_some(from)
    }
}

/// All quotas, by prefix. A clone is cheap.
#[derive(Clone, Debug, Default)]
pub(super) struct Quotas {
    map: OrdMap<Bytes, Quota>,
    nearly_full: u64,
    /// Their part of the state hash. Stored hashes need it to be 0 without a quota.
    digest: u64,
}

impl Quotas {
    /// Loads stored quotas. Their keys must be counted afterwards.
    pub(super) fn of_records(records: Vec<QuotaRecord>) -> Self {
        let mut quotas = Self::default();
        for QuotaRecord { prefix, quota_bytes, reserve_from } in records {
            quotas.map.insert(prefix, Quota::empty(quota_bytes, reserve_from));
        }
        quotas.derive();
        quotas
    }

    pub(super) fn records(&self) -> Vec<QuotaRecord> {
        let record = |(prefix, quota): (&Bytes, &Quota)| {
            let Quota { quota_bytes, reserve_from, .. } = *quota;
            QuotaRecord { prefix: prefix.clone(), quota_bytes, reserve_from }
        };
        self.map.iter().map(record).collect()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Bytes, &Quota)> {
        self.map.iter()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.map.is_empty()
    }

    /// How many prefixes are [nearly full](Quota::is_nearly_full).
    pub(super) fn nearly_full(&self) -> u64 {
        self.nearly_full
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// Sets a limit. `lengths` has the keys under the prefix, and is read if that has no quota yet.
    pub(super) fn set<'k>(
        &mut self,
        prefix: &[u8],
        quota_bytes: u64,
        lengths: impl Iterator<Item = (&'k [u8], usize)>,
    ) -> Result<(), Failure> {
        let known = self.map.get(prefix).copied();
        if prefix.is_empty() || prefix.len() > PREFIX_BYTES {
            let text = format!("the prefix of a quota must have from 1 to {PREFIX_BYTES} bytes");
            return Err(Failure::new(ErrorCode::BadRequest, text));
        }
        if known.is_none() && self.map.len() >= MOST {
            let text = format!("the limit of {MOST} quotas is reached: remove some");
            return Err(Failure::new(ErrorCode::BadRequest, text));
        }
        let counted = known.unwrap_or_else(|| {
            let mut quota = Quota::empty(0, 0);
            lengths.for_each(|(key, length)| quota.count(key, None, Some(length)));
            quota
        });
        let quota =
            Quota { quota_bytes, reserve_from: quota_bytes.max(counted.size_bytes), ..counted };
        self.map.insert(Bytes::copy_from_slice(prefix), quota);
        self.derive();
        Ok(())
    }

    /// Removes a quota if there is one, so that the request can be repeated.
    pub(super) fn remove(&mut self, prefix: &[u8]) {
        self.map.remove(prefix);
        self.derive();
    }

    fn derive(&mut self) {
        self.nearly_full = self.map.values().filter(|it| it.is_nearly_full()).count() as u64;
        self.digest = if self.is_empty() { 0 } else { xxh3_64(&encode(&self.records())) };
    }

    /// Changes the size of each quota that `key` counts towards, by the lengths of its value.
    pub(super) fn count(&mut self, key: &[u8], before: Option<usize>, after: Option<usize>) {
        let mut rest = key;
        while let Some((prefix, _)) = self.longest(rest)
            && let Some(quota) = self.map.get_mut(prefix)
        {
            self.nearly_full -= u64::from(quota.is_nearly_full());
            quota.count(key, before, after);
            self.nearly_full += u64::from(quota.is_nearly_full());
            rest = shortened(prefix);
        }
    }

    /// The quota with the longest prefix that `key` has, and that prefix.
    fn longest<'a>(&self, mut key: &'a [u8]) -> Option<(&'a [u8], &Quota)> {
        loop {
            let (prefix, quota) = self.map.get_prev(key)?;
            let shared = prefix.iter().zip(key).take_while(|(one, other)| one == other).count();
            // Only the shared part can match: a longer prefix of the key would sort after the
            // prefix just found.
            key = key.get(..shared)?;
            if shared == prefix.len() {
                return Some((key, quota));
            }
        }
    }

    /// The quotas that `key` counts towards, the longest prefix first.
    fn of<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = (&'a [u8], &'a Quota)> {
        std::iter::successors(self.longest(key), |(prefix, _)| self.longest(shortened(prefix)))
    }

    /// Whether a single write could exceed a quota.
    pub(super) fn may_refuse(&self, op: &WriteOp) -> bool {
        let Some(key) = op.key().filter(|_| !self.is_empty()) else { return false };
        let most = key_bytes(key, op.payload_bytes() + NUMBER_BYTES);
        self.of(key).any(|(_, quota)| quota.size_bytes + most > quota.quota_bytes)
    }

    /// Checks that the quotas of `key` have room for `bytes` more, if they may use their reserves.
    pub(super) fn check_reserve(&self, key: &[u8], bytes: u64) -> Result<(), Failure> {
        let end = |it: &Quota| it.reserve_from.saturating_add(reserve_bytes(it.quota_bytes));
        let full = self.of(key).find(|(_, quota)| quota.used_bytes() + bytes > end(quota));
        full.map_or(Ok(()), |(prefix, quota)| Err(exceeded(prefix, quota)))
    }

    /// Whether the quotas of `key` have room for `bytes` more.
    pub(super) fn have_room(&self, key: &[u8], bytes: u64) -> bool {
        self.of(key).all(|(_, quota)| quota.used_bytes() + bytes <= quota.quota_bytes)
    }

    /// Checks that an item that was just stored has room to fail, unless it replaces another.
    pub(super) fn check_item(
        &self,
        key: &[u8],
        before: &Self,
        may_use_reserve: bool,
    ) -> Result<(), Failure> {
        let is_exceeded = |(prefix, now): &(&[u8], &Quota)| {
            let before = before.map.get(*prefix).map_or(now.failure_room, |it| it.failure_room);
            let reserve = if may_use_reserve { reserve_bytes(now.quota_bytes) } else { 0 };
            now.failure_room.has_more_items_than(before)
                && now.used_bytes() > now.quota_bytes.saturating_add(reserve)
        };
        self.of(key).find(is_exceeded).map_or(Ok(()), |(prefix, it)| Err(exceeded(prefix, it)))
    }

    /// Checks the quotas of a key that was just written. `before` has the sizes before the write.
    pub(super) fn check(
        &mut self,
        key: &[u8],
        before: &Self,
        is_overwrite: bool,
    ) -> Result<(), Failure> {
        for (prefix, before) in before.of(key) {
            let Some(now) = self.map.get(prefix).copied() else { continue };
            let reserve_from = now.admitting(before.size_bytes, is_overwrite);
            let reserve_from = reserve_from.ok_or_else(|| exceeded(prefix, &now))?;
            if reserve_from != now.reserve_from {
                self.map.insert(Bytes::copy_from_slice(prefix), Quota { reserve_from, ..now });
                self.derive();
            }
        }
        Ok(())
    }
}

fn shortened(prefix: &[u8]) -> &[u8] {
    prefix.split_last().map_or(&[], |(_, rest)| rest)
}

impl Quota {
    /// The quoted prefix whose quota has caused this failure, if one has.
    #[must_use]
    pub fn exceeded_in(failure: &Failure) -> Option<&str> {
        let (_, rest) = failure.message.split_once(BEFORE_PREFIX)?;
        failure.is_out_of_space().then_some(rest.rsplit_once(AFTER_PREFIX)?.0)
    }
}

/// The error for an exceeded quota. It omits the size: the writer may have no right to some keys.
fn exceeded(prefix: &[u8], quota: &Quota) -> Failure {
    Failure::out_of_space(&format!(
        "{BEFORE_PREFIX}\"{}\"{AFTER_PREFIX}{}, which this write would exceed: nothing was done. \
         Delete keys there (see quorate du PREFIX), or raise it with quorate quota set",
        prefix.escape_ascii(),
        in_words(quota.quota_bytes)
    ))
}
