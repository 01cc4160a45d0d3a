//! The appends of a transaction that may still be rolled back.
//!
//! A growing buffer cannot shrink, because readers may hold it. So such an append only notes its tail,
//! and the commit writes it. Otherwise each rollback would cost a new buffer, and the replies that hold
//! the old ones could exhaust the memory.

use std::sync::Arc;

use bytes::Bytes;
use quorate_sync::Mutex;
use xxhash_rust::xxh3::Xxh3Default;

use super::buffer::Held;
use super::growth::{Appended, Link};
use super::{Copies, Kind, Large, Value};
use crate::kv::Mismatch;

/// A value that is `head` followed by `tail`. Only its transaction sees it.
pub(super) struct Tentative {
    head: Arc<Large>,
    tail: Bytes,
    /// It has seen both. An empty tail may do without.
    pub(super) hasher: Option<Box<Xxh3Default>>,
}

impl Value {
    /// Like [`appended`](Self::appended), but leaves this value as it is until the result is
    /// [committed](Self::committed).
    pub(in crate::kv) fn tentatively_appended(&self, tail: &Bytes) -> Result<Appended, Mismatch> {
        let Some(head) = self.as_large() else { return self.appended(tail) };
        let saved = head.copies().link.hasher().cloned().map(Box::new);
        let (hasher, hash, touched) = head.hash_after(saved, tail)?;
        let tentative = Tentative { head: Arc::clone(head), tail: tail.clone(), hasher };
        let copies = Copies { link: Link::Tentative(Box::new(tentative)), ..Copies::default() };
        let large = Large { length: head.length + tail.len(), hash, copies: Mutex::new(copies) };
        Ok(Appended { value: Self(Kind::Large(Arc::new(large))), touched })
    }

    /// Makes the tentative appends of this value real; `None` if it has none.
    pub(in crate::kv) fn committed(&self) -> Option<Result<Appended, Mismatch>> {
        let (head, tails) = self.as_large()?.parts()?;
        Some(Self(Kind::Large(head)).appended(&tails.concat()))
    }
}

impl Large {
    /// A copy of a tentative value, for a later step that reads it.
    pub(super) fn assembled(&self) -> Option<Held> {
        let (head, tails) = self.parts()?;
        let head = head.read_or_exit();
        let parts: Vec<&[u8]> = [&*head].into_iter().chain(tails.iter().map(|it| &**it)).collect();
        Some(Held::exact(parts.concat().into()))
    }

    /// The last real version of a tentative value, and the tails that follow it.
    fn parts(&self) -> Option<(Arc<Self>, Vec<Bytes>)> {
        let mut tails = Vec::new();
        let mut step = |large: &Self| {
            let Link::Tentative(it) = &large.copies().link else { return None };
            tails.push(it.tail.clone());
            Some(Arc::clone(&it.head))
        };
        let mut head = step(self)?;
        while let Some(earlier) = step(&head) {
            head = earlier;
        }
        tails.reverse();
        Some((head, tails))
    }
}
