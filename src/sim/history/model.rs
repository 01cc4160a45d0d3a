//! The sequential model that the checks use: how each operation changes its key, and which
//! answers are valid. It deliberately shares no code with the real state machine.

use bytes::Bytes;
use quorate_protocol::wire::client::{CompareAndSwap, Expect, KeyValue, Op, Success};

/// A revision that is known to be between `low` and `high`, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) low: u64,
    high: u64,
}

impl Span {
    /// An exactly known revision.
    pub(super) fn exact(revision: u64) -> Self {
        Self { low: revision, high: revision }
    }

    /// One of `[low, high]`.
    pub(super) fn between(low: u64, high: u64) -> Self {
        Self { low, high }
    }

    fn allows(self, revision: u64) -> bool {
        (self.low..=self.high).contains(&revision)
    }

    /// Narrows the span to a reported revision, if the span contains it.
    fn learn(&mut self, revision: u64) {
        if self.allows(revision) {
            *self = Self::exact(revision);
        }
    }
}

/// An existing key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) value: Bytes,
    pub(super) version: u64,
    pub(super) created: Span,
    pub(super) modified: Span,
    pub(super) lease: u64,
}

impl Entry {
    /// The entry that an answer or an event shows.
    pub(super) fn of(shown: &KeyValue) -> Self {
        Self {
            value: shown.value.clone(),
            version: shown.version,
            created: Span::exact(shown.create_revision),
            modified: Span::exact(shown.mod_revision),
            lease: shown.lease,
        }
    }
}

/// The state of a key; `None` if it does not exist.
pub(super) type State = Option<Entry>;

/// What an operation does to its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    /// The operation succeeds without changing the key.
    Keep,
    /// The operation fails because of the key's value, and changes nothing.
    Refuse,
    /// The key is set to this value, and attached to this lease. With `None`, it keeps its lease.
    Write(Bytes, Option<u64>),
    /// The key is deleted if it exists.
    Remove,
}

impl Effect {
    /// Whether the effect raises the store's revision.
    pub(super) fn writes(&self, before: &State) -> bool {
        match self {
            Effect::Keep | Effect::Refuse => false,
            Effect::Write(..) => true,
            Effect::Remove => before.is_some(),
        }
    }

    /// The key's state after this effect, given that a write gets `revision`.
    pub(super) fn apply(self, before: &State, revision: Span) -> State {
        match self {
            Effect::Keep | Effect::Refuse => before.clone(),
            Effect::Write(value, lease) => {
                let version = before.as_ref().map_or(1, |entry| entry.version + 1);
                let created = before.as_ref().map_or(revision, |entry| entry.created);
                let lease = lease.or(before.as_ref().map(|entry| entry.lease)).unwrap_or(0);
                Some(Entry { value, version, created, modified: revision, lease })
            }
            Effect::Remove => None,
        }
    }
}

/// The effect of `op` on a key. If that depends on an unknown revision, the answer decides. Without
/// an answer, the operation is assumed to take effect.
pub(super) fn effect(op: &Op, reported: Option<&Success>, before: &State) -> Effect {
    match op {
        Op::Put(put) => Effect::Write(put.value.clone(), Some(put.lease)),
        Op::Append(append) => Effect::Write(joined(before, &append.value), None),
        Op::Delete(_) => Effect::Remove,
        Op::CompareAndSwap(swap) if is_expected(swap, reported, before) => match &swap.value {
            Some(value) => Effect::Write(value.clone(), None),
            None => Effect::Remove,
        },
        Op::Increment(increment) => sum(before, increment.by)
            .map_or(Effect::Refuse, |number| Effect::Write(Bytes::from(number.to_string()), None)),
        Op::Get(_)
        | Op::CompareAndSwap(_)
        | Op::Hello(_)
        | Op::Ping
        | Op::Bye
        | Op::Status
        | Op::Members
        | Op::Tokens
        | Op::Access(_)
        | Op::Admin(_)
        | Op::Range(_)
        | Op::DeleteRange(_)
        | Op::Transaction(_)
        | Op::Lease(_)
        | Op::Resolve { .. }
        | Op::Compact { .. }
        | Op::Queue(_)
        | Op::Queues(_)
        | Op::QueueItems(_)
        | Op::Expiring { .. }
        | Op::Touch { .. }
        | Op::Ttl { .. }
        | Op::Watch(_) => Effect::Keep,
    }
}

/// The key's state after `op`; `None` if the answer is impossible in the state `before`.
pub(super) fn step(op: &Op, reported: &Success, before: &State, revision: Span) -> Option<State> {
    if !is_length(op, reported, before) {
        return None;
    }
    let effect = effect(op, Some(reported), before);
    if effect == Effect::Refuse {
        return None;
    }
    let kept = effect == Effect::Keep;
    let after = effect.apply(before, revision);
    let fits = match op {
        Op::Put(put) => matches!(reported, Success::Put { previous, .. }
            if is_previous(op, put.return_previous, previous.as_ref(), before)),
        Op::Append(_) => true,
        Op::Get(_) => matches!(reported, Success::Get { entry, .. }
            if is_entry(op, entry.as_ref(), before)),
        Op::Delete(delete) => matches!(reported, Success::Delete { deleted, previous, .. }
            if *deleted == u64::from(before.is_some())
                && is_previous(op, delete.return_previous, previous.as_ref(), before)),
        Op::CompareAndSwap(_) => matches!(reported, Success::CompareAndSwap { swapped, entry, .. }
            if *swapped != kept && is_entry(op, entry.as_ref(), &after)),
        Op::Increment(_) => matches!(reported, Success::Increment { number, .. }
            if after.as_ref().is_some_and(|entry| parsed(&entry.value) == Some(*number))),
        _ => true,
    };
    fits.then_some(after)
}

/// Whether an append returned the right length; true for other operations. Checked first because it
/// does not copy the value.
fn is_length(op: &Op, reported: &Success, before: &State) -> bool {
    let Op::Append(append) = op else { return true };
    let found = before.as_ref().map_or(0, |entry| entry.value.len());
    matches!(reported, Success::Append { length, .. }
        if *length == (found + append.value.len()) as u64)
}

/// Whether the answer shows that the operation increased the revision.
pub(super) fn has_written(op: &Op, reported: &Success) -> bool {
    match op {
        Op::Put(_) | Op::Append(_) | Op::Increment(_) => true,
        Op::Delete(_) => matches!(reported, Success::Delete { deleted, .. } if *deleted > 0),
        Op::CompareAndSwap(swap) => {
            // Deleting a key that is expected to be absent succeeds and changes nothing.
            let found = !matches!(swap.expect, Expect::Absent | Expect::ModRevision(0));
            matches!(reported, Success::CompareAndSwap { swapped: true, .. })
                && (found || swap.value.is_some())
        }
        _ => false,
    }
}

/// Learns the key's revisions from an answer that shows the entry before the operation.
pub(super) fn learn_before(reported: &Success, before: &mut State) {
    if let Some(Some(shown)) = shown_before(reported) {
        learn(before, shown);
    }
}

fn shown_before(reported: &Success) -> Option<Option<&KeyValue>> {
    match reported {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.as_ref().map(Option::as_ref)
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { swapped: false, entry, .. } => {
            Some(entry.as_ref())
        }
        _ => None,
    }
}

/// Learns the key's revisions from an answer that shows the entry after the operation.
pub(super) fn learn_after(reported: &Success, after: &mut State) {
    if let Success::CompareAndSwap { swapped: true, entry: Some(shown), .. } = reported {
        learn(after, shown);
    }
}

fn learn(state: &mut State, shown: &KeyValue) {
    if let Some(entry) = state {
        entry.created.learn(shown.create_revision);
        entry.modified.learn(shown.mod_revision);
    }
}

/// Whether the answer has the correct previous entry, and has it only if it was requested.
fn is_previous(op: &Op, asked: bool, reported: Option<&Option<KeyValue>>, before: &State) -> bool {
    match reported {
        Some(shown) => asked && is_entry(op, shown.as_ref(), before),
        None => !asked,
    }
}

/// Whether the entry in an answer matches the key's state.
fn is_entry(op: &Op, shown: Option<&KeyValue>, state: &State) -> bool {
    match (shown, state) {
        (None, None) => true,
        (Some(shown), Some(entry)) => {
            shown.value == entry.value
                && shown.version == entry.version
                && entry.created.allows(shown.create_revision)
                && entry.modified.allows(shown.mod_revision)
                && shown.create_revision <= shown.mod_revision
                && shown.lease == entry.lease
                && op.key() == Some(&shown.key)
        }
        (Some(_), None) | (None, Some(_)) => false,
    }
}

fn is_expected(swap: &CompareAndSwap, reported: Option<&Success>, before: &State) -> bool {
    match &swap.expect {
        Expect::Absent | Expect::ModRevision(0) => before.is_none(),
        Expect::Value(value) => before.as_ref().is_some_and(|entry| entry.value == value),
        Expect::ModRevision(revision) => before.as_ref().is_some_and(|entry| {
            let known = entry.modified.low == entry.modified.high;
            let believed =
                !matches!(reported, Some(Success::CompareAndSwap { swapped: false, .. }));
            entry.modified.allows(*revision) && (known || believed)
        }),
    }
}

fn joined(before: &State, tail: &Bytes) -> Bytes {
    let Some(entry) = before else { return tail.clone() };
    [&entry.value[..], &tail[..]].concat().into()
}

fn sum(before: &State, by: i64) -> Option<i64> {
    let found = before.as_ref().map_or(Some(0), |entry| parsed(&entry.value))?;
    found.checked_add(by)
}

/// Parses a value as an integer: an optional `-` followed by digits only.
pub(super) fn parsed(value: &[u8]) -> Option<i64> {
    let digits = value.strip_prefix(b"-").unwrap_or(value);
    if !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    std::str::from_utf8(value).ok()?.parse().ok()
}
