//! Admits a client's streams and watches by the memory that they take.

use std::sync::Arc;

use quorate_protocol::wire::client::Failure;
use quorate_state::fair_shares::Shareholder;

use super::{Client, Gateway};
use crate::budget::{Account, Charge, ConnectionSlots, Kind, Purpose};

/// A connection with fewer bytes than this in streams and watches gets more even if the pool is full.
/// Clients without a token have no shares, and one that leaks must not lock the others out.
const MODEST_BYTES: u64 = 32 << 10;

/// The memory of some streams or watches. It counts for their connection and for their token.
pub struct StreamMemory {
    slots: Arc<ConnectionSlots>,
    holder: Shareholder,
    charge: Charge,
}

impl Client {
    /// The memory of this client's connection.
    pub fn account(&self) -> Arc<Account> {
        match self.meter() {
            Some(meter) => Arc::clone(meter.account()),
            None => Account::of(self.gateway.node_status.pool()),
        }
    }

    /// Checks that the node has memory for another stream or watch of this client.
    pub fn may_hold_more(&self) -> Result<(), Failure> {
        let Gateway { node_status, slots, .. } = &*self.gateway;
        // Near the limit, only a token that holds as little in all is still modest.
        let held = match node_status.pool().is_tight() {
            true => slots.shares(Kind::Memory).of(self.token().into()),
            false => self.account().bytes(Purpose::Streams),
        };
        if held < MODEST_BYTES { Ok(()) } else { slots.check(Kind::Memory, self.token().into()) }
    }

    /// Like [`Self::hold`], for a call that waits. The request that it keeps counts as a part of it.
    pub fn hold_with_request(&self, bytes: u64) -> StreamMemory {
        self.hold(bytes + self.permits.request.take().map_or(0, |request| request.bytes()))
    }

    /// Counts memory of streams or watches until the result is dropped.
    pub fn hold(&self, bytes: u64) -> StreamMemory {
        let charge = self.account().charge(Purpose::Streams, 0);
        let slots = Arc::clone(&self.gateway.slots);
        let memory = StreamMemory { slots, holder: self.token().into(), charge };
        memory.set(bytes);
        memory
    }
}

impl StreamMemory {
    pub(super) fn set(&self, bytes: u64) {
        let before = self.charge.bytes();
        if bytes != before {
            self.charge.set(bytes);
            self.slots.change(Kind::Memory, |shares| {
                shares.remove(self.holder, before);
                shares.add(self.holder, bytes);
            });
        }
    }
}

impl Drop for StreamMemory {
    fn drop(&mut self) {
        self.set(0);
    }
}
