//! A key's value. A large value can move to a file, even while copies of the state still use it.
//!
//! ```text
//!   written ──► in memory ── a checkpoint ──► in memory, and in a file
//!                   │                                  │
//!                   └──── replaced or deleted ─────────┴──► only in a file
//! ```
//!
//! So each old value costs only about a hundred bytes of memory in the history, in a snapshot that
//! is being sent, or in a list that is being read. A value's location changes no result, so
//! replicas need not agree on it. The versions that appends make share their bytes (`growth.rs`).
//!
//! A value that is only in a file may be [`Lost`]. No write reads a replaced value, so such a loss
//! changes no result either. Readers of the history, or of a copy of the state, must use
//! [`Value::read`]. A thread that must not wait for the disk takes a [`preload`] first.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use quorate_protocol::store::StoreError;
use quorate_sync::{Mutex, MutexGuard};
use xxhash_rust::xxh3::xxh3_64;

use super::key_map::small_bytes::Inline;

mod buffer;
pub(super) mod encoding;
pub(super) mod files;
mod growth;
pub(super) mod in_memory_store;
pub(super) mod preload;
mod repack;
pub(super) mod spill;
mod tentative;

use buffer::{Buffer, Held};
use encoding::Form;
use files::ValueLocation;
use growth::Link;
use preload::Lent;

/// Longer values are large. Replicas must agree on it, because the history's limits depend on it.
const SMALL_BYTES: usize = 256;
/// The estimated memory of a large value that is only in a file. It must never change.
const COLD_BYTES: usize = 96;

/// A value cannot be read, because its file is damaged or missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lost;

/// An immutable byte string that is cheap to clone.
#[derive(Clone, Debug)]
pub struct Value(Kind);

#[derive(Clone, Debug)]
enum Kind {
    /// This takes the 24 bytes that a pointer and a length need anyway. Any decimal `i64` fits
    /// inline.
    Small(Inline<22>),
    Large(Arc<Large>),
}

#[derive(Debug)]
pub(super) struct Large {
    length: usize,
    hash: u64,
    copies: Mutex<Copies>,
}

/// Where a large value is: in memory, in a file, or both. A lost value is in neither, and a prefix may
/// have only its link.
#[derive(Debug, Default)]
struct Copies {
    /// It begins with the value.
    bytes: Option<Buffer>,
    link: Link,
    place: Option<ValueLocation>,
    lent: Weak<Lent>,
    /// Whether the value has left the current state, so it must not be loaded permanently.
    is_replaced: bool,
    /// Whether the value is neither in memory nor in a file, or the latest read of its file failed.
    is_lost: bool,
}

impl Value {
    /// Copies `bytes`.
    pub(super) fn copied(bytes: &[u8]) -> Self {
        Self::of(Inline::copied(bytes))
    }

    /// Copies `head` followed by `tail`.
    fn joined(head: &[u8], tail: &[u8]) -> Self {
        Self::of(Inline::joined(head, tail))
    }

    fn of(bytes: Inline<22>) -> Self {
        match bytes {
            Inline::Long(bytes) if bytes.len() > SMALL_BYTES => {
                let length = bytes.len();
                let hash = xxh3_64(&bytes);
                Self::large(length, hash, Some(bytes), None)
            }
            small @ (Inline::Short(..) | Inline::Long(_)) => Self(Kind::Small(small)),
        }
    }

    fn large(
        length: usize,
        hash: u64,
        bytes: Option<Arc<[u8]>>,
        place: Option<ValueLocation>,
    ) -> Self {
        let is_lost = bytes.is_none() && place.is_none();
        let bytes = bytes.map(Buffer::Exact);
        let copies = Mutex::new(Copies { bytes, place, is_lost, ..Copies::default() });
        Self(Kind::Large(Arc::new(Large { length, hash, copies })))
    }

    /// The length in bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match &self.0 {
            Kind::Small(bytes) => bytes.len(),
            Kind::Large(large) => large.length,
        }
    }

    /// Whether the value has no bytes.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes, which are shared unless they are few. This reads a file if it must.
    ///
    /// # Errors
    /// If that file is damaged.
    pub fn read(&self) -> Result<Bytes, Lost> {
        match &self.0 {
            Kind::Small(bytes) => Ok(bytes.bytes()),
            Kind::Large(large) => large.read().map(Held::into_bytes),
        }
    }

    /// Checks that the value can be read.
    ///
    /// # Errors
    /// See [`read`](Self::read).
    pub fn verify(&self) -> Result<(), Lost> {
        self.as_large().map_or(Ok(()), |large| large.read().map(drop))
    }

    /// Whether the value is known to be lost. This reads no file.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.as_large().is_some_and(|large| large.copies().is_lost)
    }

    /// Like [`read`](Self::read), for a value that a write needs. If it is lost, the node ends.
    pub(super) fn read_or_exit(&self) -> Bytes {
        match &self.0 {
            Kind::Small(bytes) => bytes.bytes(),
            Kind::Large(large) => large.read_or_exit().into_bytes(),
        }
    }

    /// Whether [`read`](Self::read) would wait for the disk now, or copy the value.
    #[must_use]
    pub fn needs_file(&self) -> bool {
        self.as_large().is_some_and(|large| {
            let is_lent = large.copies().lent.strong_count() > 0;
            let is_somewhere = || large.held().is_some() || large.place().is_some();
            !is_lent && !self.is_in_memory() && is_somewhere()
        })
    }

    /// The bytes, if they [are in memory](Self::is_in_memory).
    pub(super) fn in_memory(&self) -> Option<Bytes> {
        match &self.0 {
            Kind::Small(bytes) => Some(bytes.bytes()),
            Kind::Large(large) => {
                large.held().filter(|held| !held.is_short()).map(Held::into_bytes)
            }
        }
    }

    /// Whether the value can be shared without a loan. A short prefix of a long value cannot: a reader
    /// gets a copy, which needs memory as a value from a file does.
    #[must_use]
    pub fn is_in_memory(&self) -> bool {
        self.as_large().is_none_or(|large| large.held().is_some_and(|held| !held.is_short()))
    }

    /// The memory of its bytes, unless `other` shares them.
    pub(super) fn bytes_beyond(&self, other: Option<&Self>) -> usize {
        match (&self.0, other.map(|other| &other.0)) {
            (Kind::Small(own), Some(Kind::Small(other))) => own.bytes_beyond(Some(other)),
            (Kind::Small(own), _) => own.bytes_beyond(None),
            (Kind::Large(own), Some(Kind::Large(other))) if Arc::ptr_eq(own, other) => 0,
            (Kind::Large(own), _) if self.is_in_memory() => COLD_BYTES + own.length,
            (Kind::Large(_), _) => COLD_BYTES,
        }
    }

    /// Calls `read` with the bytes, without the cost of sharing them.
    pub(super) fn with<T>(&self, read: impl FnOnce(&[u8]) -> T) -> T {
        match &self.0 {
            Kind::Small(bytes) => read(bytes),
            Kind::Large(large) => read(&large.read_or_exit()),
        }
    }

    /// The hash of the bytes. A large value remembers it.
    pub(super) fn hash(&self) -> u64 {
        self.as_large().map_or_else(|| self.with(xxh3_64), |large| large.hash)
    }

    /// Whether the bytes that a record of this form takes from memory match the remembered hash.
    pub(super) fn is_intact(&self, form: Form) -> bool {
        self.as_large().is_none_or(|large| match form {
            Form::Whole => large.is_intact(),
            Form::Placed => large.has_lasting_place() || large.is_intact(),
            Form::Prefix => true,
        })
    }

    /// A copy with other bytes, which remembers the same hash and place.
    pub(super) fn with_damage(&self, bytes: &[u8]) -> Self {
        let Some(large) = self.as_large() else { return Self::copied(bytes) };
        let place = large.copies().place.clone();
        Self::large(large.length, large.hash, Some(bytes.into()), place)
    }

    /// Whether the value has bytes of its own in memory, and no file has them.
    pub(super) fn is_only_in_memory(&self) -> bool {
        self.as_large()
            .map(|it| it.copies())
            .is_some_and(|it| it.bytes.is_some() && it.place.is_none())
    }

    /// Whether the value keeps a buffer alive, its own or that of a later version.
    pub(super) fn holds_buffer(&self) -> bool {
        self.as_large().is_some_and(|large| large.held().is_some())
    }

    /// Lets go of the buffer, which other handles of the value keep. It is lost unless a file has it
    /// and a checkpoint may refer to that, which `is_stored` says.
    pub(super) fn give_up_buffer(&mut self, is_stored: bool) {
        if let Some(large) = self.as_large().filter(|_| self.holds_buffer()) {
            let place = large.copies().place.clone().filter(|_| is_stored);
            *self = Self::large(large.length, large.hash, None, place);
        }
    }

    /// The bytes, if the value is small.
    pub(super) fn as_small(&self) -> Option<&[u8]> {
        if let Kind::Small(bytes) = &self.0 { Some(bytes) } else { None }
    }

    pub(super) fn as_large(&self) -> Option<&Arc<Large>> {
        if let Kind::Large(large) = &self.0 { Some(large) } else { None }
    }

    /// The estimated memory once the value is replaced.
    pub(super) fn cold_bytes(&self) -> usize {
        self.as_small().map_or(COLD_BYTES, <[u8]>::len)
    }
}

impl Large {
    fn copies(&self) -> MutexGuard<'_, Copies> {
        self.copies.lock()
    }

    fn held(&self) -> Option<Held> {
        let buffer = self.at_longest(|copies| copies.bytes.clone());
        buffer.map(|buffer| Held { buffer, length: self.length }).or_else(|| self.assembled())
    }

    /// Its own place, or else its part of the place of a later version.
    fn place(&self) -> Option<ValueLocation> {
        let own = self.copies().place.clone();
        own.or_else(|| self.at_longest(|copies| Some(copies.place.as_ref()?.prefix(self.length))))
    }

    fn read(&self) -> Result<Held, Lost> {
        let held = self.held();
        if let Some(held) = held.as_ref().filter(|held| !held.is_short()) {
            return Ok(held.clone());
        }
        let lent = self.copies().lent.upgrade();
        lent.map(|lent| lent.0.clone()).or(held.map(Ok)).unwrap_or_else(|| {
            self.read_from(&self.place().ok_or(Lost)?).map(Held::exact).map_err(|_| Lost)
        })
    }

    fn read_from(&self, place: &ValueLocation) -> Result<Arc<[u8]>, StoreError> {
        let read = place.read(self.hash);
        let was_lost = std::mem::replace(&mut self.copies().is_lost, read.is_err());
        read.inspect_err(|error| {
            if !was_lost {
                place.note_damage(error);
            }
        })
    }

    fn read_or_exit(&self) -> Held {
        self.read().unwrap_or_else(|Lost| {
            let place = self.place().expect("a value that is needed is missing from its file");
            // The failure may come from another reader's loan, so try the file again.
            Held::exact(self.read_from(&place).unwrap_or_else(|_| place.fail()))
        })
    }

    fn is_intact(&self) -> bool {
        self.held().is_none_or(|held| xxh3_64(&held) == self.hash)
    }

    fn has_lasting_place(&self) -> bool {
        self.copies().place.as_ref().is_some_and(ValueLocation::lasts)
    }

    fn unwritten_bytes(&self) -> u64 {
        let copies = self.copies();
        let is_gone = copies.is_lost && copies.place.is_none();
        let has_place = copies.place.as_ref().is_some_and(ValueLocation::lasts);
        if has_place || is_gone { 0 } else { self.length as u64 }
    }

    /// Drops the bytes from memory. The value must have a place, unless it was loaded as lost.
    fn release(&self, is_replaced: bool) {
        let mut copies = self.copies();
        let is_only_copy = copies.bytes.is_some() && copies.place.is_none();
        assert!(!is_only_copy, "a value leaves memory before it is in a file");
        copies.is_replaced |= is_replaced;
        copies.bytes = None;
        copies.link.drop_saved();
    }
}

/// The bytes that differ from these in one bit, and that fit.
pub(super) fn find_flipped_bit(
    bytes: &[u8],
    mut fits: impl FnMut(&[u8]) -> bool,
) -> Option<Vec<u8>> {
    let mut bytes = bytes.to_vec();
    for bit in 0..bytes.len() * 8 {
        *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
        if fits(&bytes) {
            return Some(bytes);
        }
        *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
    }
    None
}
