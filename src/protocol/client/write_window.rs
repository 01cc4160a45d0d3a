//! Limits the bytes of writes that a client has in flight. There is no limit until a node reports
//! overload. After that, resending more than the node accepts would waste bandwidth and the node's
//! time.

/// The limit never falls below this.
const LEAST_BYTES: u64 = 1 << 20;

/// The bytes in flight, and their limit.
#[derive(Debug, Default)]
pub(super) struct WriteWindow {
    under_way: u64,
    most: Option<u64>,
}

impl WriteWindow {
    /// Whether a write of this size may be sent. One write is always allowed.
    pub(super) fn has(&self, bytes: u64) -> bool {
        self.most.is_none_or(|most| self.under_way == 0 || self.under_way + bytes <= most)
    }

    pub(super) fn in_flight(&self) -> u64 {
        self.under_way
    }

    pub(super) fn sent(&mut self, bytes: u64) {
        self.under_way += bytes;
    }

    /// Records that a write is no longer in flight. An answered write raises the limit a little.
    pub(super) fn ended(&mut self, bytes: u64, answered: bool) {
        self.under_way -= bytes;
        if answered {
            self.most = self.most.map(|most| most.saturating_add(bytes / 8));
        }
    }

    /// Sets the limit to the bytes that the node had accepted when it refused a write.
    pub(super) fn refused(&mut self, taken: u64) {
        self.most = Some(taken.max(LEAST_BYTES));
    }
}
