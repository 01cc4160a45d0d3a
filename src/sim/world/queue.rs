//! The event queue, ordered by true time and then by creation.
//!
//! A postponed event keeps its creation order, so the frames of a connection are never reordered.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use bytes::Bytes;
use quorate_core::wire::forward::{Answer, Request};
use quorate_protocol::types::{NodeId, Position, Term};
use quorate_raft::{Fetch, Message};

use crate::plan::Power;

/// Something that will happen.
#[derive(Clone, Debug)]
pub(crate) enum Event {
    /// A node checks its deadlines. Like every event with an epoch, it is ignored after a restart.
    Tick { node: NodeId, epoch: u64 },
    /// A node drains its core's output.
    Drain { node: NodeId, epoch: u64 },
    /// A node's log has been written and synced.
    Sync { node: NodeId, epoch: u64 },
    /// A node has finished reading the log entries that a follower lacks.
    Fetched { node: NodeId, epoch: u64, fetch: Fetch },
    /// A node's state machine processes the next batch.
    Apply { node: NodeId, epoch: u64 },
    /// A node sends the next part of its history to watches that are catching up.
    CatchUp { node: NodeId, epoch: u64 },
    /// A node's checkpoint is written.
    Stored { node: NodeId, epoch: u64 },
    /// A snapshot piece is sent again, if it is still the newest piece.
    Resend { node: NodeId, epoch: u64, peer: NodeId, number: u64 },
    /// A piece of a snapshot, or an answer to one, arrives.
    Parcel(Parcel),
    /// A relayed request or its answer arrives on the lane with this number.
    Hop(u64, Box<Hop>),
    /// A node's process starts.
    Start { node: NodeId },
    /// A node is restarted with the new version.
    Upgrade { node: NodeId },
    /// A message arrives.
    Deliver(Packet),
    /// A node opens its connection to another.
    Dial { from: NodeId, to: NodeId },
    /// A node notices that an incoming peer connection has closed.
    Silence { node: NodeId, epoch: u64, peer: NodeId },
    /// An operator continues a task.
    Errand { number: u64 },
    /// A fault of the plan.
    Fault(usize),
    /// A fault is over.
    Lift(Lift),
    /// A client's session wants to be woken.
    Wake { client: u64 },
    /// Requests are aimed at a node whose role changes.
    Aim { node: NodeId },
    /// A client calls.
    Call { client: u64 },
    /// A client's attempt to connect reaches a node.
    Open { conn: u64 },
    /// The client learns whether its connection attempt succeeded.
    Opened { conn: u64, stands: bool },
    /// Bytes reach the node.
    ToNode { conn: u64, frame: Bytes },
    /// A connection may go on with its requests.
    Resume { conn: u64 },
    /// Bytes reach the client.
    ToClient { conn: u64, frame: Bytes },
    /// The client notices that its connection is gone.
    Lost { conn: u64 },
    /// A client has taken events from its connection.
    Taken { conn: u64, events: usize, bytes: usize },
    /// The node notices that a connection is gone.
    Closed { conn: u64 },
}

/// A message on its way between nodes.
#[derive(Clone, Debug)]
pub(crate) struct Packet {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    /// The connection's number; 0 if there is none.
    pub(crate) connection: u64,
    /// The disk incarnations of the sender and the receiver.
    pub(crate) disks: (u64, u64),
    pub(crate) message: Message,
    /// Only some bytes of the message arrive now.
    pub(crate) is_part: bool,
}

/// The end of a temporary fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lift {
    /// These cut links are restored.
    Cuts(Vec<(NodeId, NodeId)>),
    /// A clogged link is released.
    Clog(NodeId, NodeId),
    /// These percentages of loss and duplication are removed.
    Storm(u64, u64),
    /// A slow node returns to normal speed.
    Slow(NodeId),
    /// There is room on a disk again.
    Full(NodeId),
    /// A stopping node refuses further requests, and steps down if the flag is set.
    Stop(NodeId, bool),
    /// The next crash of a restart loop, or the end of an orderly stop.
    Crash(NodeId, Power),
}

/// A message on a lane.
#[derive(Clone, Debug)]
pub(crate) enum Hop {
    Request { conn: u64, tag: u64, request: Request },
    Answer(Term, Answer),
}

/// A message of a snapshot transfer.
#[derive(Clone, Debug)]
pub(crate) enum Piece {
    /// The records that follow the name `after`.
    Records { position: Position, number: u64, after: Bytes, bytes: Bytes, done: bool, error: u64 },
    /// Answers the piece `number`: the receiver has all records up to `last`.
    Has { number: u64, last: Bytes },
    /// The receiver has the whole snapshot, or a newer state.
    Holds { number: u64 },
    /// The receiver needs a newer snapshot.
    TooOld { number: u64 },
}

/// A piece between two nodes.
#[derive(Clone, Debug)]
pub(crate) struct Parcel {
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
    pub(crate) connection: u64,
    pub(crate) disks: (u64, u64),
    pub(crate) piece: Piece,
}

struct Scheduled {
    at: u64,
    order: u64,
    /// Whether the event is overdue and waiting for a pause to end.
    held: bool,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

/// More events than this at one time are an endless loop.
const MOST_AT_ONCE: u32 = 200_000;

/// All scheduled events.
#[derive(Default)]
pub(crate) struct Queue {
    heap: BinaryHeap<Scheduled>,
    order: u64,
    /// The creation order of the event that was popped last.
    newest: u64,
    /// Its time, and how many events were popped at that time.
    now: u64,
    at_once: u32,
}

impl Queue {
    pub(crate) fn push(&mut self, at: u64, event: Event) {
        self.order += 1;
        self.heap.push(Scheduled { at, order: self.order, held: false, event });
    }

    /// Pops the next event and its time, if it is due by `end`.
    pub(crate) fn pop_by(&mut self, end: u64) -> Option<(u64, Event)> {
        self.heap.peek().filter(|next| next.at <= end)?;
        let next = self.heap.pop()?;
        self.newest = next.order;
        self.at_once = if next.at == self.now { self.at_once + 1 } else { 1 };
        self.now = next.at;
        assert!(
            self.at_once <= MOST_AT_ONCE,
            "events follow each other for ever, and no time passes"
        );
        Some((next.at, next.event))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.heap.is_empty()
    }

    /// Postpones the event that was popped last, because its node is paused until `until`.
    pub(crate) fn hold(&mut self, until: u64, event: Event) {
        self.heap.push(Scheduled { at: until, order: self.newest, held: true, event });
    }

    /// All pauses end now.
    pub(crate) fn release(&mut self, now: u64) {
        let all = std::mem::take(&mut self.heap).into_iter();
        let sooner =
            |it: Scheduled| if it.held { Scheduled { at: it.at.min(now), ..it } } else { it };
        self.heap = all.map(sooner).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wakes(queue: &mut Queue) -> Vec<u64> {
        let all = std::iter::from_fn(|| queue.pop_by(u64::MAX));
        all.map(|(_, event)| if let Event::Wake { client } = event { client } else { 0 }).collect()
    }

    #[test]
    #[should_panic(expected = "no time passes")]
    fn a_loop_in_which_no_time_passes_ends_the_run() {
        let mut queue = Queue::default();
        for _ in 0..=MOST_AT_ONCE {
            queue.push(7, Event::Wake { client: 1 });
            queue.pop_by(7);
        }
    }

    #[test]
    fn what_is_put_off_stays_before_what_was_made_later() {
        let mut queue = Queue::default();
        (1..=3).for_each(|client| queue.push(client, Event::Wake { client }));
        queue.push(9, Event::Wake { client: 4 });
        for _ in 0..2 {
            let (_, event) = queue.pop_by(2).unwrap();
            queue.hold(9, event);
        }
        assert!(queue.pop_by(2).is_none() && !queue.is_empty());
        assert_eq!(wakes(&mut queue), [3, 1, 2, 4]);
    }

    #[test]
    fn what_waited_for_the_end_of_a_pause_comes_before_what_follows_it() {
        let mut queue = Queue::default();
        queue.push(1, Event::Wake { client: 1 });
        let (_, event) = queue.pop_by(1).unwrap();
        queue.hold(1_000, event);
        queue.release(5);
        queue.push(5, Event::Wake { client: 2 });
        assert_eq!(wakes(&mut queue), [1, 2]);
    }
}
