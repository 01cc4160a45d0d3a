//! The memory of a large value. A buffer that grows keeps its address, so an append need not wait for
//! readers or copy what they hold.

use std::ops::Deref;
use std::sync::Arc;

use append_only_bytes::{AppendOnlyBytes, BytesSlice};
use bytes::Bytes;

/// A full buffer grows by one part in this many. The quota counts only the lengths of values.
const SPARE_SHARE: usize = 8;

/// Bytes that are cheap to share, and never change.
#[derive(Clone, Debug)]
pub(super) enum Buffer {
    Exact(Arc<[u8]>),
    Growing(Arc<Filled>),
}

/// The part of a growing buffer that was filled at one moment.
#[derive(Debug)]
pub(super) struct Filled {
    bytes: BytesSlice,
    capacity: usize,
}

impl Buffer {
    /// How much memory it keeps alive.
    pub(super) fn capacity(&self) -> usize {
        match self {
            Self::Exact(bytes) => bytes.len(),
            Self::Growing(filled) => filled.capacity,
        }
    }
}

impl Deref for Buffer {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Exact(bytes) => bytes,
            Self::Growing(filled) => &filled.bytes,
        }
    }
}

/// The right to add bytes to a growing buffer.
#[derive(Debug)]
pub(super) struct Appender(AppendOnlyBytes);

impl Appender {
    /// Begins a buffer with a copy of `head`, and room for `added` bytes and some more.
    pub(super) fn after(head: &[u8], added: usize) -> Self {
        let length = head.len() + added;
        let mut bytes = AppendOnlyBytes::with_capacity(length + length / SPARE_SHARE);
        bytes.push_slice(head);
        Self(bytes)
    }

    pub(super) fn has_room_for(&self, added: usize) -> bool {
        self.0.capacity() - self.0.len() >= added
    }

    pub(super) fn push(&mut self, tail: &[u8]) -> Buffer {
        self.0.push_slice(tail);
        Buffer::Growing(Arc::new(Filled { bytes: self.0.slice(..), capacity: self.0.capacity() }))
    }
}

/// A value's bytes in memory, at the start of a buffer.
#[derive(Clone, Debug)]
pub(super) struct Held {
    pub(super) buffer: Buffer,
    pub(super) length: usize,
}

impl Held {
    pub(super) fn exact(bytes: Arc<[u8]>) -> Self {
        Self { length: bytes.len(), buffer: Buffer::Exact(bytes) }
    }

    /// Whether these bytes would keep a much longer buffer alive.
    pub(super) fn is_short(&self) -> bool {
        self.buffer.capacity() - self.length > self.length / 4
    }

    /// The same bytes, copied if they are [short](Self::is_short).
    pub(super) fn fitted(self) -> Self {
        if self.is_short() { Self::exact(Arc::from(&*self)) } else { self }
    }

    pub(super) fn into_bytes(self) -> Bytes {
        Bytes::from_owner(self.fitted())
    }
}

impl Deref for Held {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.buffer.split_at(self.length).0
    }
}

impl AsRef<[u8]> for Held {
    fn as_ref(&self) -> &[u8] {
        self
    }
}
