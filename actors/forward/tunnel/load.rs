//! Bounds the commands that wait in the tunnel. Sessions stop reading their sockets at the limit,
//! because a refusal that the leader does not see would break the order of writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// At this size, only connections without unanswered requests may add more.
const MOST_BYTES: usize = 16 << 20;

/// The size of a node's relayed commands that have no answer yet.
#[derive(Clone, Debug, Default)]
pub struct Load(Arc<AtomicUsize>);

/// Counts one command until it is dropped.
#[derive(Debug)]
pub struct Share {
    load: Load,
    bytes: usize,
}

impl Load {
    pub(crate) fn add(&self, bytes: usize) -> Share {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Share { load: self.clone(), bytes }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes() >= MOST_BYTES
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.load.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}
