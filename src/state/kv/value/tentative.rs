//! The appends of a transaction that may still be rolled back.
//!
//! A growing buffer cannot shrink, because readers may hold it. So such an append only notes its tail,
//! and the commit writes it. Otherwise each rollback would cost a new buffer, and the replies that hold
//! the old ones could exhaust the memory.

use std::cmp::Ordering;
use std::sync::Arc;

use quorate_sync::Mutex;
use xxhash_rust::xxh3::Xxh3Default;

use super::buffer::{Appender, Buffer, Held};
use super::growth::{Appended, Link};
use super::{Copies, Kind, Large, Value};
use crate::kv::Mismatch;

/// A value that is `head` followed by `tails`. Only its transaction sees it.
pub(super) struct Tentative {
    /// The last real version.
    head: Arc<Large>,
    tails: Buffer,
    /// It passes to the next tentative version.
    appender: Option<Appender>,
    /// It has seen the whole value. Empty tails may do without.
    pub(super) hasher: Option<Box<Xxh3Default>>,
}

impl Value {
    /// Like [`appended`](Self::appended), but leaves this value as it is until the result is
    /// [committed](Self::committed).
    pub(in crate::kv) fn tentatively_appended(&self, tail: &[u8]) -> Result<Appended, Mismatch> {
        let Some(last) = self.as_large() else { return self.appended(tail) };
        let saved = last.copies().link.hasher().cloned().map(Box::new);
        let (hasher, hash, touched) = last.hash_after(saved, tail)?;
        let (head, earlier, appender) = match &mut last.copies().link {
            Link::Tentative(it) => {
                (Arc::clone(&it.head), Some(it.tails.clone()), it.appender.take())
            }
            Link::None | Link::Longest(_) | Link::Prefix(_) => (Arc::clone(last), None, None),
        };
        let mut appender = appender
            .filter(|appender| appender.has_room_for(tail.len()))
            .unwrap_or_else(|| Appender::after(earlier.as_deref().unwrap_or_default(), tail.len()));
        let tails = appender.push(tail);
        let tentative = Tentative { head, tails, appender: Some(appender), hasher };
        let copies = Copies { link: Link::Tentative(Box::new(tentative)), ..Copies::default() };
        let large = Large { length: last.length + tail.len(), hash, copies: Mutex::new(copies) };
        Ok(Appended { value: Self(Kind::Large(Arc::new(large))), touched })
    }

    /// Makes the tentative appends of this value real; `None` if it has none.
    pub(in crate::kv) fn committed(&self) -> Option<Result<Appended, Mismatch>> {
        let (head, tails) = self.as_large()?.parts()?;
        Some(Self(Kind::Large(head)).appended(&tails))
    }

    /// Compares the bytes with `other`, and copies none of a tentative value for that.
    pub(in crate::kv) fn compare(&self, other: &[u8]) -> Ordering {
        let Some((head, tails)) = self.as_large().and_then(|large| large.parts()) else {
            return self.with(|bytes| bytes.cmp(other));
        };
        let (start, rest) = other.split_at(head.length.min(other.len()));
        (*head.read_or_exit()).cmp(start).then_with(|| (*tails).cmp(rest))
    }
}

impl Large {
    /// A copy of a tentative value, for a later step that reads it.
    pub(super) fn assembled(&self) -> Option<Held> {
        let (head, tails) = self.parts()?;
        let buffer = Appender::after(&head.read_or_exit(), tails.len()).push(&tails);
        Some(Held { buffer, length: self.length })
    }

    /// The last real version of a tentative value, and the bytes that follow it.
    fn parts(&self) -> Option<(Arc<Self>, Buffer)> {
        let Link::Tentative(it) = &self.copies().link else { return None };
        Some((Arc::clone(&it.head), it.tails.clone()))
    }
}
