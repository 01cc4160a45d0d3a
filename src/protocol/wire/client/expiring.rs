//! The writes that can give their key a time to live.

use bytes::Bytes;

use super::{CompareAndSwap, Increment, Op, Put};

/// A write with the argument `ttl_ms`. Its key gets a lease of its own, which ends with the key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expiring {
    /// It must name no lease.
    Put(Put),
    /// It must have a value. The key gets the lease only if it is swapped.
    CompareAndSwap(CompareAndSwap),
    /// The key gets the lease only if it has none.
    Increment(Increment),
}

impl Expiring {
    /// The same write without a time to live.
    #[must_use]
    pub fn plain(&self) -> Op {
        match self.clone() {
            Self::Put(put) => Op::Put(put),
            Self::CompareAndSwap(swap) => Op::CompareAndSwap(swap),
            Self::Increment(increment) => Op::Increment(increment),
        }
    }

    pub(super) fn key(&self) -> &Bytes {
        match self {
            Self::Put(Put { key, .. })
            | Self::CompareAndSwap(CompareAndSwap { key, .. })
            | Self::Increment(Increment { key, .. }) => key,
        }
    }

    pub(super) fn value(&self) -> Option<&Bytes> {
        match self {
            Self::Put(put) => Some(&put.value),
            Self::CompareAndSwap(swap) => swap.value.as_ref(),
            Self::Increment(_) => None,
        }
    }
}
