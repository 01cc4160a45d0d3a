//! Appends to a large value without copying it.
//!
//! An append *moves* the bytes to the new version, and writes its tail into the buffer's spare room.
//! The old version is a prefix of the new one, so it keeps only its length, its hash and a link:
//!
//! ```text
//!   version 1 ─┐
//!   version 2 ─┴─► chain ──► version 3: [ 1 1 1 1 2 2 3 3 . . ]
//! ```
//!
//! So applying an entry needs little more memory than the entry has, and so do the replies that hold its
//! versions. The bytes are copied only if the buffer is full. Which versions share a buffer
//! changes no result.

use std::sync::{Arc, Weak};

use quorate_sync::{Mutex, Published};
use xxhash_rust::xxh3::Xxh3Default;

use super::buffer::Appender;
use super::tentative::Tentative;
use super::{Copies, Kind, Large, Value};
use crate::kv::Mismatch;

/// A shorter value is hashed again at each append, because a saved hasher takes about 400 bytes.
const LEAST_SAVED_BYTES: usize = 4 << 10;

/// Leads to the longest version of a value.
pub(super) type Chain = Published<Arc<Large>>;

/// How a value is related to its other versions.
#[derive(Default)]
pub(super) enum Link {
    #[default]
    None,
    /// It has the bytes of all versions.
    Longest(Box<Growth>),
    Prefix(Arc<Chain>),
    Tentative(Box<Tentative>),
}

/// A hasher has no `Debug`.
impl std::fmt::Debug for Link {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::mem::discriminant(self).fmt(out)
    }
}

/// What the next append needs.
pub(super) struct Growth {
    /// It ends with the last prefix.
    chain: Weak<Chain>,
    saved: Saved,
}

/// What spares the next append a pass over the old bytes.
#[derive(Default)]
struct Saved {
    appender: Option<Appender>,
    /// It has seen all bytes.
    hasher: Option<Box<Xxh3Default>>,
}

/// The result of [`Value::appended`].
pub(in crate::kv) struct Appended {
    pub(in crate::kv) value: Value,
    /// How many of the old bytes were hashed or copied.
    pub(in crate::kv) touched: usize,
}

impl Value {
    /// This value followed by `tail`. Fails if the old bytes that it hashes are damaged, since the new
    /// hash would hide that.
    pub(in crate::kv) fn appended(&self, tail: &[u8]) -> Result<Appended, Mismatch> {
        match &self.0 {
            Kind::Small(head) => Ok(Appended { value: Self::joined(head, tail), touched: 0 }),
            Kind::Large(head) => head.appended(tail),
        }
    }

    /// Gives loaded prefixes the bytes of their later version. Returns whether all fit in it.
    pub(in crate::kv) fn adopt_prefixes(&self, prefixes: &[&Self]) -> bool {
        let fits = |prefix: &&Self| prefix.len() <= self.len();
        let Some(longest) = self.as_large().filter(|_| prefixes.iter().all(fits)) else {
            return false;
        };
        let chain = Arc::new(Chain::new(Arc::clone(longest)));
        longest.copies().link = Link::longest_of(&chain, Saved::default());
        for prefix in prefixes.iter().filter_map(|prefix| prefix.as_large()) {
            let mut copies = prefix.copies();
            copies.link = Link::Prefix(Arc::clone(&chain));
            copies.is_lost = false;
        }
        true
    }
}

impl Large {
    fn appended(self: &Arc<Self>, tail: &[u8]) -> Result<Appended, Mismatch> {
        let head = self.read_or_exit();
        let mut saved = self.copies().link.take_saved();
        let (hasher, hash, mut touched) = self.hash_after(saved.hasher.take(), tail)?;
        let length = self.length + tail.len();
        saved.hasher = hasher.filter(|_| length >= LEAST_SAVED_BYTES);
        let mut copies = Copies::default();
        if tail.is_empty() {
            copies.place.clone_from(&self.copies().place);
            copies.bytes = Some(head.fitted().buffer);
        } else {
            saved.appender.take_if(|appender| !appender.has_room_for(tail.len()));
            let appender = saved.appender.get_or_insert_with(|| {
                touched += head.len();
                Appender::after(&head, tail.len())
            });
            copies.bytes = Some(appender.push(tail));
        }
        Ok(Appended { value: self.pass_on(length, hash, copies, saved), touched })
    }

    /// Hashes this value and `tail`, with a `saved` hasher that has seen this value. Returns the hasher,
    /// the hash, and how many old bytes had to be hashed.
    pub(super) fn hash_after(
        &self,
        saved: Option<Box<Xxh3Default>>,
        tail: &[u8],
    ) -> Result<(Option<Box<Xxh3Default>>, u64, usize), Mismatch> {
        if tail.is_empty() {
            return Ok((saved, self.hash, 0));
        }
        let hashed = if saved.is_some() { 0 } else { self.length };
        let mut hasher = saved.unwrap_or_else(|| {
            let mut hasher = Box::<Xxh3Default>::default();
            hasher.update(&self.read_or_exit());
            hasher
        });
        if hasher.digest() != self.hash {
            return Err("a large value in memory does not match its hash");
        }
        hasher.update(tail);
        let hash = hasher.digest();
        Ok((Some(hasher), hash, hashed))
    }

    /// Creates the next version, and turns this one into its prefix.
    fn pass_on(
        self: &Arc<Self>,
        length: usize,
        hash: u64,
        mut copies: Copies,
        saved: Saved,
    ) -> Value {
        // Readers of this version must find either its bytes or its link, so the lock stays held.
        let mut own = self.copies();
        // A clone of the state may have appended first. The two values then go separate ways.
        let chain =
            own.link.to_longer().is_none().then(|| {
                own.link.chain().unwrap_or_else(|| Arc::new(Chain::new(Arc::clone(self))))
            });
        copies.link = chain.as_ref().map_or(Link::None, |chain| Link::longest_of(chain, saved));
        let next = Arc::new(Self { length, hash, copies: Mutex::new(copies) });
        if let Some(chain) = chain {
            chain.set(Arc::clone(&next));
            own.link = Link::Prefix(chain);
            own.bytes = None;
        }
        Value(Kind::Large(next))
    }

    /// Calls `look` with the copies of the version that has this one's bytes, which may be itself.
    pub(super) fn at_longest<T>(&self, look: impl FnOnce(&Copies) -> T) -> T {
        let mut longer: Option<Arc<Self>> = None;
        loop {
            let copies = longer.as_deref().unwrap_or(self).copies();
            // An append may move the bytes on at any time.
            let Some(next) = copies.link.to_longer().map(|chain| chain.copy()) else {
                return look(&copies);
            };
            drop(copies);
            longer = Some(next);
        }
    }

    pub(super) fn is_prefix(&self) -> bool {
        self.copies().link.to_longer().is_some()
    }

    /// Equal for all versions in one buffer, as long as it is held.
    pub(super) fn chain(&self) -> Option<Arc<Chain>> {
        self.copies().link.chain()
    }
}

impl Link {
    fn longest_of(chain: &Arc<Chain>, saved: Saved) -> Self {
        Self::Longest(Box::new(Growth { chain: Arc::downgrade(chain), saved }))
    }

    pub(super) fn to_longer(&self) -> Option<&Arc<Chain>> {
        if let Self::Prefix(chain) = self { Some(chain) } else { None }
    }

    fn chain(&self) -> Option<Arc<Chain>> {
        match self {
            Self::None | Self::Tentative(_) => None,
            Self::Longest(growth) => growth.chain.upgrade(),
            Self::Prefix(chain) => Some(Arc::clone(chain)),
        }
    }

    pub(super) fn hasher(&self) -> Option<&Xxh3Default> {
        match self {
            Self::None | Self::Prefix(_) => None,
            Self::Longest(growth) => growth.saved.hasher.as_deref(),
            Self::Tentative(tentative) => tentative.hasher.as_deref(),
        }
    }

    fn take_saved(&mut self) -> Saved {
        let Self::Longest(growth) = self else { return Saved::default() };
        std::mem::take(&mut growth.saved)
    }

    /// Call it when the bytes leave memory.
    pub(super) fn drop_saved(&mut self) {
        self.take_saved();
    }
}
