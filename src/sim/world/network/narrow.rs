//! Narrow links between nodes.

use quorate_core::levels::V0_3;
use quorate_core::raft::{Input, Message};
use quorate_core::types::{Entry, NodeId};

use crate::coverage::Sometimes;
use crate::world::World;
use crate::world::queue::{Event, Packet};

impl World {
    /// Delays an append, and all that follows it, by the time that its bytes take. They begin to
    /// arrive at `start`. Links are wide again when the faults end.
    pub(super) fn squeeze(&mut self, packet: &Packet, start: u64) -> u64 {
        let Packet { from, to, ref message, .. } = *packet;
        let Message::AppendEntries { entries, .. } = message else { return start };
        let rate = self.plan.network.bytes_per_second;
        if rate == 0 || !self.plan.network.streams || self.network.calm {
            return start;
        }
        let bytes: usize = entries.iter().map(Entry::weight).sum();
        let end =
            (start + bytes as u64 * 1_000_000 / rate).min(self.plan.run_ms * 1_000).max(start);
        let mut at = start;
        while at < end {
            self.queue.push(at, Event::Deliver(Packet { is_part: true, ..packet.clone() }));
            at += self.plan.knobs.heartbeat_ms * 500;
        }
        if let Some(link) = self.network.link(from, to) {
            link.last_arrival = end;
        }
        end
    }

    /// Delivers a part of an append.
    pub(super) fn deliver_part(&mut self, from: NodeId, to: NodeId) {
        if !self.network.is_cut(from, to) && self.machine(to).paused_until <= self.now {
            self.feed(to, Input::Arriving { from });
        }
    }

    /// Sends a fast heartbeat on the receiver's connection, past the sender's other messages.
    pub(super) fn overtake(&mut self, from: NodeId, to: NodeId, message: Message) {
        let is_open = self.network.link(to, from).is_some_and(|link| link.connected);
        if !is_open || self.network.is_cut(from, to) || self.level(to) < V0_3 {
            return;
        }
        let disks = self.disks(from, to);
        let (_, extra) = self.plan.extra_delays_us(self.now);
        let Some(link) = self.network.link(from, to) else { return };
        let delay =
            extra + self.plan.network.delay_us + link.chance.around(self.plan.network.jitter_us);
        let packet =
            Packet { from, to, connection: link.connection, disks, message, is_part: false };
        self.observer.sometimes(Sometimes::HeartbeatOvertook);
        self.queue.push(self.now + delay, Event::Deliver(packet));
    }
}
