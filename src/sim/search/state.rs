//! The whole cluster at one moment of the search, and what can happen to it next.

use std::rc::Rc;

use quorate_protocol::types::{NodeId, Term};
use quorate_raft::RoleKind;

use super::Bounds;
use super::checks::History;
use super::fingerprint::{Print, print_all};
use super::machine::{Event, Machine};
use super::packet::Packet;

/// How much of the bounds a path has used.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Used {
    pub(super) proposals: u8,
    pub(super) duplicates: u8,
    pub(super) crashes: u8,
    pub(super) changes: u8,
    /// The machines that may crash, one bit each.
    pub(super) victims: u8,
    /// The machines to which something has happened, one bit each.
    pub(super) touched: u8,
    /// The position of the machine that crashed last.
    pub(super) crashed: u8,
    /// The machines that have not yet noticed their broken connection to the crashed machine, one
    /// bit each.
    pub(super) broken: u8,
}

impl Used {
    /// Packs all fields into one number.
    fn print(self) -> Print {
        let Self { proposals, duplicates, crashes, changes, victims, touched, crashed, broken } =
            self;
        let parts = [proposals, duplicates, crashes, changes, victims, touched, crashed, broken];
        parts.into_iter().fold(0, |all, part| all << 8 | Print::from(part))
    }
}

/// A possible next step. The number is the position of a machine or a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Deliver(u8),
    /// Delivers a copy; the message can come again.
    DeliverCopy(u8),
    Sync(u8),
    Elapse(u8),
    Propose(u8),
    Forward(u8),
    Read(u8),
    Change(u8),
    Beat(u8),
    Crash(u8),
    /// The machine sees that its connection to the crashed one is back.
    Reconnect(u8),
}

/// The cluster.
#[derive(Clone)]
pub(super) struct State {
    pub(super) machines: Vec<Rc<Machine>>,
    /// The messages in flight, sorted by fingerprint. A lost message is one that is never
    /// delivered.
    pub(super) packets: Vec<Rc<Packet>>,
    pub(super) history: Rc<History>,
    pub(super) used: Used,
}

impl State {
    /// This first state, once for each set of machines that may crash.
    pub(super) fn with_victims(&self, crashes: u8) -> Vec<Self> {
        let machines = u32::try_from(self.machines.len()).unwrap_or(u32::MAX);
        let most = u32::from(crashes).min(machines);
        let sets = (0u8..1 << machines).filter(|set| set.count_ones() == most);
        sets.map(|victims| Self { used: Used { victims, ..self.used }, ..self.clone() }).collect()
    }

    /// Two states with the same fingerprint have the same possible futures, and have broken the
    /// same rules.
    pub(super) fn print(&self) -> Print {
        let machines = self.machines.iter().map(|machine| machine.print);
        let packets = self.packets.iter().map(|packet| packet.print);
        let rest = [self.history.print, self.used.print()];
        print_all(machines.chain(rest).chain(packets))
    }

    /// Everything that can happen next within the bounds.
    pub(super) fn choices(&self, bounds: &Bounds, last_term: Term) -> Vec<Choice> {
        let mut choices = Vec::with_capacity(16);
        let mut seen = None;
        for (place, packet) in (0u8..).zip(&self.packets) {
            // Equal messages are adjacent, and trying one of them is enough.
            if seen.replace(packet.print) == Some(packet.print) || !self.may_touch(packet.to) {
                continue;
            }
            if bounds.appends_in_order && self.packets.iter().any(|other| packet.follows(other)) {
                continue;
            }
            choices.push(Choice::Deliver(place));
            if self.used.duplicates < bounds.duplicates {
                choices.push(Choice::DeliverCopy(place));
            }
        }
        for (place, machine) in (0u8..).zip(&self.machines) {
            if self.may_touch(machine.id) {
                self.machine_choices(place, machine, bounds, last_term, &mut choices);
            }
        }
        choices
    }

    /// Identical machines get their first event in id order. All other orders are symmetric.
    fn may_touch(&self, id: NodeId) -> bool {
        let bit = bit(id);
        self.used.touched & bit != 0 || (self.used.touched + 1) & bit != 0
    }

    fn machine_choices(
        &self,
        place: u8,
        machine: &Machine,
        bounds: &Bounds,
        last_term: Term,
        choices: &mut Vec<Choice>,
    ) {
        if !machine.writes.is_empty() {
            choices.push(Choice::Sync(place));
        }
        // In the last term a leader can have no successor, so stepping down equals staying silent.
        if machine.term < last_term && machine.may_elapse() {
            choices.push(Choice::Elapse(place));
        }
        if machine.role == RoleKind::Leader {
            if self.used.proposals < bounds.proposals {
                let propose = if bounds.early_commits { Choice::Forward } else { Choice::Propose };
                choices.push(propose(place));
            }
            if !bounds.change.is_empty() && self.used.changes == 0 {
                choices.push(Choice::Change(place));
            }
            if bounds.heartbeats && machine.commit > machine.reported {
                choices.push(Choice::Beat(place));
            }
        }
        if bounds.read && self.history.read_floor.is_none() && machine.follows {
            choices.push(Choice::Read(place));
        }
        if self.used.victims & bit(machine.id) != 0 {
            choices.push(Choice::Crash(place));
        }
        if self.used.broken & bit(machine.id) != 0 {
            choices.push(Choice::Reconnect(place));
        }
    }

    /// Whether a machine's writes are durable at once. A late sync matters only if the machine
    /// crashes.
    pub(super) fn syncs_at_once(&self, id: NodeId, bounds: &Bounds) -> bool {
        bounds.reduced && self.used.victims & bit(id) == 0
    }

    /// The machine that a choice is about.
    pub(super) fn place_of(&self, choice: Choice) -> usize {
        match choice {
            Choice::Deliver(at) | Choice::DeliverCopy(at) => {
                usize::try_from(self.packet(at).to.0 - 1).unwrap_or(usize::MAX)
            }
            Choice::Sync(place)
            | Choice::Elapse(place)
            | Choice::Propose(place)
            | Choice::Forward(place)
            | Choice::Read(place)
            | Choice::Change(place)
            | Choice::Beat(place)
            | Choice::Crash(place)
            | Choice::Reconnect(place) => usize::from(place),
        }
    }

    pub(super) fn packet(&self, at: u8) -> &Rc<Packet> {
        &self.packets[usize::from(at)]
    }

    /// The event that a choice causes on its machine.
    pub(super) fn event(&self, choice: Choice, bounds: &Bounds) -> Event<'_> {
        match choice {
            Choice::Deliver(at) | Choice::DeliverCopy(at) => {
                let packet = self.packet(at);
                Event::Receive(packet)
            }
            Choice::Sync(_) => Event::Sync,
            Choice::Elapse(_) => Event::Elapse,
            Choice::Propose(_) => Event::Propose(self.used.proposals + 1),
            Choice::Forward(_) => Event::Forward(self.used.proposals + 1),
            Choice::Read(_) => Event::Read,
            Choice::Change(_) => Event::Change(bounds.change),
            Choice::Beat(_) => Event::Beat,
            Choice::Crash(_) => Event::Crash,
            Choice::Reconnect(_) => {
                Event::Reconnect(self.machines[usize::from(self.used.crashed)].id)
            }
        }
    }

    /// Counts a choice against the bounds and removes any message that it consumes.
    pub(super) fn pay(&mut self, choice: Choice, bounds: &Bounds) {
        let place = self.place_of(choice);
        let id = self.machines[place].id;
        self.used.touched |= bit(id);
        match choice {
            Choice::Deliver(at) => drop(self.packets.remove(usize::from(at))),
            Choice::DeliverCopy(_) => self.used.duplicates += 1,
            Choice::Propose(_) | Choice::Forward(_) => self.used.proposals += 1,
            Choice::Read(_) => Rc::make_mut(&mut self.history).begin_read(),
            Choice::Change(_) => self.used.changes += 1,
            Choice::Crash(crashed) => {
                self.used.crashes += 1;
                if self.used.crashes == bounds.crashes {
                    self.used.victims = 0;
                }
                self.used.crashed = crashed;
                let others = self.machines.iter().filter(|machine| machine.id != id);
                self.used.broken = others.fold(0, |all, other| all | bit(other.id));
            }
            Choice::Reconnect(_) => self.used.broken &= !bit(id),
            Choice::Sync(_) | Choice::Elapse(_) | Choice::Beat(_) => {}
        }
    }

    /// Forgets broken connections except for leaders and candidates, the only roles that track
    /// them.
    pub(super) fn forget_connections(&mut self) {
        for machine in &self.machines {
            if !matches!(machine.role, RoleKind::Leader | RoleKind::Candidate) {
                self.used.broken &= !bit(machine.id);
            }
        }
        if self.used.broken == 0 {
            self.used.crashed = 0;
        }
    }

    /// Adds a message to those on their way.
    pub(super) fn send(&mut self, packet: &Rc<Packet>) {
        let at = self.packets.partition_point(|other| other.print < packet.print);
        self.packets.insert(at, Rc::clone(packet));
    }
}

fn bit(id: NodeId) -> u8 {
    1 << (id.0 - 1)
}
