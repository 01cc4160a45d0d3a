//! The links between nodes, one for each ordered pair, with their cuts, delays, losses and
//! bandwidth.

use std::collections::BTreeMap;

use quorate_core::wire::peer;
use quorate_protocol::types::{Entry, NodeId};
use quorate_raft::{AppendOutcome, Input, Message};

use super::Cluster;
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::world::queue::{Event, Lift, Packet};

/// The most messages that a cut stream buffers. One more breaks the connection.
const BACKLOG: usize = 64;

/// How many delivered messages are kept for replay.
const REMEMBERED: usize = 256;

/// One direction between two nodes.
pub(crate) struct Link {
    chance: Chance,
    /// How many active faults cut the link.
    pub(crate) cuts: u64,
    /// How many active faults clog the link.
    pub(crate) clogs: u64,
    /// Until this time the link loses appends, as if it dropped large packets. This makes the
    /// receiver lag.
    loses_appends_until: u64,
    /// Whether the sender is connected.
    pub(crate) connected: bool,
    /// An attempt to connect is scheduled.
    dials: bool,
    /// The connection's number.
    connection: u64,
    /// Streams: no message arrives before an earlier one.
    last_arrival: u64,
    waiting: Vec<Packet>,
}

/// All links.
pub(crate) struct Network {
    links: BTreeMap<(NodeId, NodeId), Link>,
    /// The percentages of lost and duplicated messages, in addition to the plan's.
    pub(crate) storm: (u64, u64),
    pub(crate) chance: Chance,
    pub(crate) history: Vec<Packet>,
    /// Whether the network has healed and no longer loses messages.
    pub(crate) calm: bool,
}

impl Network {
    /// Creates links between all nodes. Those between the initial members start connected.
    pub(crate) fn new(seed: u64, members: u64, machines: u64) -> Self {
        let mut links = BTreeMap::new();
        for from in 1..=machines {
            for to in (1..=machines).filter(|to| *to != from) {
                let link = Link {
                    chance: Chance::stream(seed, "link", from, to),
                    cuts: 0,
                    clogs: 0,
                    loses_appends_until: 0,
                    connected: from <= members && to <= members,
                    dials: false,
                    connection: 1,
                    last_arrival: 0,
                    waiting: Vec::new(),
                };
                links.insert((NodeId(from), NodeId(to)), link);
            }
        }
        let chance = Chance::stream(seed, "replays", 0, 0);
        Self { links, storm: (0, 0), chance, history: Vec::new(), calm: false }
    }

    pub(crate) fn link(&mut self, from: NodeId, to: NodeId) -> Option<&mut Link> {
        self.links.get_mut(&(from, to))
    }

    pub(crate) fn lose_appends(&mut self, from: NodeId, to: NodeId, until: u64) {
        self.link(from, to).into_iter().for_each(|link| link.loses_appends_until = until);
    }

    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.links.get(&(from, to)).is_none_or(|link| link.cuts > 0)
    }

    /// Whether all links between these nodes are connected and free of faults.
    pub(super) fn joins(&self, nodes: &[NodeId], now: u64) -> bool {
        let mut links =
            self.links.iter().filter(|((a, b), _)| nodes.contains(a) && nodes.contains(b));
        links
            .all(|(_, it)| it.connected && it.cuts + it.clogs == 0 && it.loses_appends_until <= now)
    }

    fn remember(&mut self, packet: &Packet) {
        if self.history.len() >= REMEMBERED {
            let place = usize::try_from(self.chance.below(REMEMBERED as u64)).unwrap_or(0);
            self.history.swap_remove(place);
        }
        self.history.push(packet.clone());
    }
}

/// What happens to a sent message.
enum Transit {
    Lost,
    /// The connection breaks instead.
    Breaks,
    Waits,
    /// The message arrives after the first delay, and a duplicate after the second, if any.
    Arrives(u64, Option<u64>),
}

impl Cluster {
    /// A message leaves a node.
    pub(crate) fn send(&mut self, from: NodeId, to: NodeId, message: Message) {
        self.observer.tell(self.now, &Fact::Sent { from, to, message: &message });
        self.observer.tally.messages += 1;
        if matches!(&message, Message::AppendEntries { entries, .. }
            if entries.len() == self.plan.knobs.batch_entries)
        {
            self.observer.sometimes(Sometimes::BatchFull);
        }
        if matches!(message, Message::FastHeartbeat { .. }) {
            return self.overtake(from, to, message);
        }
        if matches!(message, Message::AppendEntries { .. })
            && self.network.link(from, to).is_some_and(|link| self.now < link.loses_appends_until)
        {
            return self.wellness.lose(from, to);
        }
        if let Message::AppendEntriesReply { outcome: AppendOutcome::Rejected(_), .. } = message {
            self.wellness.lose(from, to);
        }
        let (transit, connection) = self.transit(from, to);
        let disks = self.disks(from, to);
        let packet = Packet { from, to, connection, disks, message, is_part: false };
        match transit {
            Transit::Lost => self.observer.tally.lost += 1,
            Transit::Breaks => self.break_link(from, to),
            Transit::Waits => {
                if let Some(link) = self.network.link(from, to) {
                    link.waiting.push(packet);
                }
            }
            Transit::Arrives(at, again) => {
                if let Some(again) = again {
                    self.observer.tally.doubled += 1;
                    self.queue.push(again, Event::Deliver(packet.clone()));
                }
                let at = self.squeeze(&packet, at);
                self.wellness.delay_until(at);
                self.queue.push(at, Event::Deliver(packet));
            }
        }
    }

    /// The arrival times of a message outside Raft, such as a snapshot piece. It uses a separate
    /// channel that other traffic does not delay.
    pub(crate) fn arrivals(&mut self, from: NodeId, to: NodeId) -> (Vec<u64>, u64) {
        let (transit, connection) = self.transit(from, to);
        let arrivals = match transit {
            Transit::Lost | Transit::Waits => vec![],
            Transit::Breaks => {
                self.break_link(from, to);
                vec![]
            }
            Transit::Arrives(at, again) => std::iter::once(at).chain(again).collect(),
        };
        (arrivals, connection)
    }

    fn transit(&mut self, from: NodeId, to: NodeId) -> (Transit, u64) {
        let (transit, connection) = self.draw_transit(from, to);
        match transit {
            Transit::Arrives(at, _) => self.wellness.delay_until(at),
            Transit::Lost | Transit::Breaks | Transit::Waits => self.wellness.lose(from, to),
        }
        (transit, connection)
    }

    fn draw_transit(&mut self, from: NodeId, to: NodeId) -> (Transit, u64) {
        let now = self.now;
        let plan = self.plan.network.clone();
        let calm = self.network.calm;
        let (loss, double) = self.network.storm;
        let (_, extra) = self.plan.extra_delays_us(now);
        let Some(link) = self.network.link(from, to) else { return (Transit::Lost, 0) };
        let connection = if plan.streams { link.connection } else { 0 };
        let chance = &mut link.chance;
        // Always draw every value, so that one outcome does not shift the later draws.
        let lost = chance.millionths(plan.loss_millionths) | chance.percent(loss);
        let twice = chance.millionths(plan.duplicate_millionths) | chance.percent(double);
        let late = chance.millionths(plan.late_millionths);
        let delay = plan.delay_us + extra + chance.around(plan.jitter_us);
        let after = now + if late && !calm { delay * 100 } else { delay };
        let again = now + delay + chance.around(20 * plan.jitter_us + 10_000);
        if !link.connected {
            return (Transit::Lost, connection);
        }
        if link.clogs > 0 || (plan.streams && link.cuts > 0) {
            let full = link.waiting.len() >= BACKLOG;
            return (if full { Transit::Breaks } else { Transit::Waits }, connection);
        }
        if link.cuts > 0 || (lost && !calm && !plan.streams) {
            return (Transit::Lost, connection);
        }
        if lost && !calm {
            return (Transit::Breaks, connection);
        }
        if plan.streams {
            link.last_arrival = link.last_arrival.max(after);
            return (Transit::Arrives(link.last_arrival, None), connection);
        }
        (Transit::Arrives(after, (twice && !calm).then_some(again)), connection)
    }

    /// Delivers a message, unless its link has been cut meanwhile.
    pub(crate) fn deliver(&mut self, packet: Packet) {
        let Packet { from, to, connection, disks, message, is_part } = &packet;
        if !self.is_way(*from, *to, *connection, *disks) {
            return;
        }
        if *is_part {
            return self.deliver_part(*from, *to);
        }
        let streams = self.plan.network.streams;
        let Some(link) = self.network.link(*from, *to) else { return };
        if link.cuts > 0 {
            // A stream retransmits the message later. A datagram is lost.
            if streams {
                link.waiting.push(packet);
            }
            return;
        }
        if self.requeue_if_paused(*to, || Event::Deliver(packet.clone())) {
            return;
        }
        let from = *from;
        let to = *to;
        let message = message.clone();
        if self.is_cut_off(from, to) {
            return self.break_link(from, to);
        }
        self.network.remember(&packet);
        let message = if self.plan.knobs.wire { through_the_wire(&message) } else { message };
        self.feed(to, Input::Received { from, message });
    }

    /// Delivers a link's buffered messages in order, if no fault blocks it any more.
    pub(crate) fn release_link(&mut self, from: NodeId, to: NodeId) {
        let now = self.now;
        let Some(link) = self.network.link(from, to) else { return };
        if link.clogs > 0 || link.cuts > 0 {
            return;
        }
        for packet in std::mem::take(&mut link.waiting) {
            link.last_arrival = link.last_arrival.max(now + 1);
            self.queue.push(link.last_arrival, Event::Deliver(packet));
        }
    }

    /// Breaks a connection and drops its messages in flight. The sender notices at once and
    /// redials. The receiver is notified too.
    pub(crate) fn break_link(&mut self, from: NodeId, to: NodeId) {
        let now = self.now;
        let Some(link) = self.network.link(from, to) else { return };
        if !link.connected {
            return;
        }
        link.connected = false;
        link.connection += 1;
        link.waiting.clear();
        link.dials = true;
        let dial = now + link.chance.between(1_000, 200_000);
        let heard = link.chance.between(10, 5_000);
        let epoch = self.machine(to).epoch;
        let cut = self.network.is_cut(from, to);
        self.wellness.lose(from, to);
        self.feed(from, Input::Disconnected { peer: to });
        self.queue.push(dial, Event::Dial { from, to });
        if !cut {
            self.queue.push(now + heard, Event::Silence { node: to, epoch, peer: from });
        }
    }

    /// Schedules a connection attempt.
    pub(crate) fn begin_to_dial(&mut self, from: NodeId, to: NodeId) {
        let now = self.now;
        let Some(link) = self.network.link(from, to) else { return };
        if !link.connected && !std::mem::replace(&mut link.dials, true) {
            let dial = now + link.chance.between(1_000, 50_000);
            self.queue.push(dial, Event::Dial { from, to });
        }
    }

    /// The disk incarnations at both ends of a link.
    pub(crate) fn disks(&self, from: NodeId, to: NodeId) -> (u64, u64) {
        (self.machine(from).incarnation, self.machine(to).incarnation)
    }

    /// Whether a message sent on this connection can still arrive. If either disk has been
    /// replaced, the connection ended with the old process.
    pub(crate) fn is_way(
        &mut self,
        from: NodeId,
        to: NodeId,
        connection: u64,
        disks: (u64, u64),
    ) -> bool {
        let same = self.disks(from, to) == disks;
        let streams = self.plan.network.streams;
        let link = self.network.link(from, to);
        same && link.is_some_and(|link| !streams || connection == link.connection)
    }

    /// Opens the connection, or tries again later.
    pub(crate) fn dial(&mut self, from: NodeId, to: NodeId) {
        let open = !self.network.is_cut(from, to) && !self.network.is_cut(to, from);
        let up = self.machine(from).is_up() && self.machine(to).is_up();
        let now = self.now;
        if self.network.link(from, to).is_none_or(|link| link.connected) {
            return;
        }
        let met = open && up && self.shake_hands(from, to);
        let Some(link) = self.network.link(from, to) else { return };
        if !met {
            let again = now + link.chance.between(20_000, 200_000);
            self.queue.push(again, Event::Dial { from, to });
            return;
        }
        link.connected = true;
        link.dials = false;
        link.last_arrival = now;
        self.exchange_levels(from, to);
        self.report_capacity(from, to);
        self.feed(from, Input::Connected { peer: to });
    }

    /// Delivers old messages again.
    pub(crate) fn replay(&mut self, messages: u64) {
        for _ in 0..messages {
            let place = self.network.chance.below(self.network.history.len() as u64);
            let place = usize::try_from(place).unwrap_or(0);
            let Some(packet) = self.network.history.get(place).cloned() else { return };
            let Packet { from, to, disks, message, .. } = packet;
            let same = self.disks(from, to) == disks;
            if same && !self.network.is_cut(from, to) && self.machine(to).is_up() {
                self.observer.sometimes(Sometimes::OldMessageReplayed);
                if self.machine(to).term().is_some_and(|term| term > message.term()) {
                    self.observer.sometimes(Sometimes::OldMessageOfAnOlderTerm);
                }
                self.observer.tally.replayed += 1;
                self.feed(to, Input::Received { from, message });
            }
        }
    }

    /// Delays an append, and all later messages, by the time that its bytes take to transmit. The
    /// first bytes arrive at `start`. The bandwidth limit ends when the faults end.
    pub(crate) fn squeeze(&mut self, packet: &Packet, start: u64) -> u64 {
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
    pub(crate) fn deliver_part(&mut self, from: NodeId, to: NodeId) {
        if !self.network.is_cut(from, to) && self.machine(to).paused_until <= self.now {
            self.feed(to, Input::Arriving { from });
        }
    }

    /// Sends a fast heartbeat on the receiver's connection, so that it overtakes the sender's other
    /// messages.
    pub(crate) fn overtake(&mut self, from: NodeId, to: NodeId, message: Message) {
        let is_open = self.network.link(to, from).is_some_and(|link| link.connected);
        if !is_open || self.network.is_cut(from, to) {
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

    /// Cuts a node off from all others.
    pub(crate) fn isolate(&mut self, node: NodeId, ms: u64) {
        let pairs = self.ids().into_iter().flat_map(|other| [(node, other), (other, node)]);
        self.cut(pairs.collect(), Some(ms));
    }

    /// Cuts one-way links for `ms`, or until healing if that is `None`.
    pub(crate) fn cut(&mut self, mut pairs: Vec<(NodeId, NodeId)>, ms: Option<u64>) {
        self.wellness.disturb();
        pairs.retain(|(from, to)| match self.network.link(*from, *to) {
            Some(link) => {
                link.cuts += 1;
                true
            }
            None => false,
        });
        if let Some(ms) = ms {
            self.queue.push(self.now + ms * 1_000, Event::Lift(Lift::Cuts(pairs)));
        }
    }
}

/// Encodes and decodes.
fn through_the_wire(message: &Message) -> Message {
    let mut frame = bytes::BytesMut::new();
    peer::encode_message(&mut frame, message);
    let mut decoded = peer::decode_messages(&frame).expect("what was encoded can be read");
    let back = decoded.pop().expect("one message was encoded");
    assert_eq!(back, *message, "the wire changed a message");
    back
}
