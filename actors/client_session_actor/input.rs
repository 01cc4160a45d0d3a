//! Charges what has arrived from a client until it is decoded, and decides whether more may arrive.

use std::rc::Rc;
use std::sync::Arc;

use super::socket::ReadGate;
use crate::budget::{Account, Charge, Purpose};

/// The memory of one connection's frames, and the gate that lets more of them in.
pub(super) struct Input {
    gate: ReadGate,
    /// A request that waits shares it, because it points into the frames.
    charge: Rc<Charge>,
    /// Whether a message has begun to arrive.
    is_arriving: bool,
}

impl Input {
    pub(super) fn new(gate: ReadGate, account: &Arc<Account>) -> Self {
        let charge = Rc::new(account.charge(Purpose::Requests, 0));
        Self { gate, charge, is_arriving: false }
    }

    pub(super) fn part_arrived(&mut self) {
        self.is_arriving = true;
    }

    pub(super) fn is_arriving(&self) -> bool {
        self.is_arriving
    }

    pub(super) fn add(&mut self, bytes: usize) {
        self.is_arriving = false;
        self.charge.add(bytes);
    }

    /// Keeps the frames charged for as long as the result lives.
    pub(super) fn share_charge(&self) -> Rc<Charge> {
        Rc::clone(&self.charge)
    }

    /// Call it once all frames are decoded. Ends their charge, or leaves it to the requests that wait.
    pub(super) fn release(&mut self, account: &Arc<Account>) {
        if Rc::strong_count(&self.charge) == 1 {
            self.charge.set(0);
        } else {
            self.charge = Rc::new(account.charge(Purpose::Requests, 0));
        }
    }

    /// Lets the socket be read, or not.
    pub(super) fn set_reading(&self, is_reading: bool) {
        self.gate.set(is_reading);
    }

    /// Ends the reading task. It may be waiting at a closed gate, and would keep the socket open.
    pub(super) fn end(&self) {
        self.gate.end();
    }
}
