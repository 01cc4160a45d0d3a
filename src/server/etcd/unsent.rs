//! Limits the memory of large responses. A range has no pages here, so clients that ask for the
//! whole store and read slowly would each hold a copy of it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_core::wire::client::{ErrorCode, Failure, Success};

/// Responses up to this size are not counted; the connection limit bounds their total.
pub(super) const SMALL_BYTES: usize = 128 << 10;
/// About the size of an encoded entry without its key and value.
const ENTRY_BYTES: usize = 64;

/// The total size of the large responses in memory.
pub(super) struct Unsent {
    held: Arc<AtomicU64>,
    most: u64,
}

/// Counts one response until it is dropped.
pub(super) struct Share {
    held: Arc<AtomicU64>,
    size: u64,
    response: Bytes,
}

impl Unsent {
    pub(super) fn new(most: u64) -> Self {
        Self { held: Arc::default(), most }
    }

    /// Refuses a large range while others use up the limit. One alone may have any size.
    pub(super) fn admit(&self, result: &Success) -> Result<(), Failure> {
        let Success::Range { entries, .. } = result else { return Ok(()) };
        let sizes = entries.iter().map(|entry| ENTRY_BYTES + entry.key.len() + entry.value.len());
        self.admit_bytes(sizes.sum())
    }

    /// Like [`Self::admit`], for a response of this size.
    pub(super) fn admit_bytes(&self, size: usize) -> Result<(), Failure> {
        if self.held.load(Ordering::Relaxed) < self.most || size <= SMALL_BYTES {
            return Ok(());
        }
        Err(Failure::new(ErrorCode::Overloaded, "too many large responses wait for their clients"))
    }

    /// Starts to count a response, before it is encoded.
    pub(super) fn share(&self, size: usize) -> Share {
        let size = size as u64;
        self.held.fetch_add(size, Ordering::Relaxed);
        Share { held: Arc::clone(&self.held), size, response: Bytes::new() }
    }
}

impl Share {
    /// Keeps counting for as long as any slice of the returned bytes exists.
    pub(super) fn attach(mut self, response: Bytes) -> Bytes {
        self.response = response;
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for Share {
    fn as_ref(&self) -> &[u8] {
        &self.response
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.held.fetch_sub(self.size, Ordering::Relaxed);
    }
}
