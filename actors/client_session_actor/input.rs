//! Keeps what has arrived from a client until it is decoded.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::wire::client::{Decoded, Limits, Malformed, Requests};

use super::socket::ReadGate;
use crate::shared::budget::{Account, Charge, Purpose};

/// The frames of one connection, and the gate that lets more of them in.
pub(super) struct Input {
    gate: ReadGate,
    frames: VecDeque<Requests>,
    /// The memory of those frames. A request that waits shares it, because it points into them.
    charge: Rc<Charge>,
    /// Whether a message has begun to arrive.
    is_arriving: bool,
}

impl Input {
    pub(super) fn new(gate: ReadGate, account: &Arc<Account>) -> Self {
        let charge = Rc::new(account.charge(Purpose::Requests, 0));
        Self { gate, frames: VecDeque::new(), charge, is_arriving: false }
    }

    pub(super) fn part_arrived(&mut self) {
        self.is_arriving = true;
    }

    pub(super) fn is_arriving(&self) -> bool {
        self.is_arriving
    }

    pub(super) fn add(&mut self, frame: &Bytes, limits: &Limits) {
        self.is_arriving = false;
        self.charge.add(frame.len());
        self.frames.push_back(Requests::new(frame, limits));
    }

    pub(super) fn decode_next(&mut self) -> Option<Result<Decoded, Malformed>> {
        loop {
            if let Some(next) = self.frames.front_mut()?.next() {
                return Some(next);
            }
            self.frames.pop_front();
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn clear(&mut self) {
        self.frames.clear();
    }

    /// Keeps the frames charged for as long as the result lives.
    pub(super) fn share_charge(&self) -> Rc<Charge> {
        Rc::clone(&self.charge)
    }

    /// Once all frames are decoded, ends their charge, or leaves it to the requests that wait.
    pub(super) fn release_if_decoded(&mut self, account: &Arc<Account>) {
        if !self.frames.is_empty() {
            return;
        }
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
