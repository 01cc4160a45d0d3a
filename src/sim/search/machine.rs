//! One node of the search: the real core, its disk, its clock and its pending writes.
//!
//! # Time
//!
//! Each machine has its own clock, which advances in only two cases.
//!
//! * When its timeout fires, the clock advances until the core asks for pre-votes or steps down.
//!   The steps are small, so that the core does not think it was paused.
//! * When a follower hears from a leader, its clock jumps by a whole election timeout. Otherwise
//!   the core would ignore vote requests. No behaviour is lost, because an ignored request is
//!   equivalent to one that has not arrived.
//!
//! Pre-votes are always granted at once. They promise nothing, so this only adds behaviours.

use std::collections::VecDeque;
use std::hash::Hash;
use std::time::Duration;

use quorate_protocol::types::{Change, Entry, HardState, Index, Moment, NodeId, Term, Ticket};
use quorate_raft::{Boot, Config, Effects, Input, Message, Node, Note, Persist, RoleKind, Status};

use super::fingerprint::{Print, print, print_all, print_of};
use super::packet::Packet;

/// Long enough that all other waits together never reach it.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(1_000);
const HEARTBEAT: Duration = Duration::from_millis(1);
/// An upper bound on the clock steps needed to reach any timeout, including the grace after a
/// pause.
const MOST_STEPS: u32 = 8;

/// What a disk holds.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Disk {
    pub(super) hard_state: HardState,
    pub(super) entries: Vec<Entry>,
}

impl Disk {
    fn write(&mut self, persist: &Persist) {
        if let Some(hard_state) = persist.hard_state {
            self.hard_state = hard_state;
        }
        replace_tail(&mut self.entries, persist);
    }

    /// Whether the disk holds exactly this entry.
    pub(super) fn holds(&self, entry: &Entry) -> bool {
        self.entries.contains(entry)
    }
}

fn replace_tail(entries: &mut Vec<Entry>, persist: &Persist) {
    if let Some(from) = persist.truncate_from {
        entries.retain(|entry| entry.index < from);
    }
    entries.extend(persist.entries.iter().cloned());
}

/// Something that happens to one machine.
#[derive(Clone, Copy, Debug)]
pub(super) enum Event<'a> {
    /// The node's election timer fires. A leader checks its quorum instead.
    Elapse,
    /// The oldest write reaches the disk.
    Sync,
    /// The node crashes, loses its unsynced writes, and restarts.
    Crash,
    /// A client proposes the command with this number.
    Propose(u8),
    /// Like `Propose`, but followers may commit it early.
    Forward(u8),
    /// A client reads at a follower.
    Read,
    /// An operator asks for the search's only change of members.
    Change(&'a [Change]),
    /// A leader announces its new commit index in a heartbeat.
    Beat,
    /// The node's connection to a peer broke and has been restored.
    Reconnect(NodeId),
    /// A message comes in.
    Receive(&'a Packet),
}

impl Event<'_> {
    /// A fingerprint that identifies the event.
    pub(super) fn print(&self) -> Print {
        match self {
            Event::Elapse => 1,
            Event::Sync => 2,
            Event::Crash => 3,
            Event::Beat => 4,
            Event::Read => 5,
            Event::Change(_) => 6,
            Event::Forward(number) => 0x200 | Print::from(*number),
            Event::Propose(number) => 0x100 | Print::from(*number),
            Event::Reconnect(peer) => 0x1_0000 | Print::from(peer.0),
            Event::Receive(packet) => packet.print,
        }
    }
}

/// The result of an event.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Messages that were sent before the state that they promise was durable.
    pub(super) early: Vec<(NodeId, Message)>,
    /// The messages that were sent.
    pub(super) left: Vec<(NodeId, Message)>,
    /// The entries that were applied.
    pub(super) applied: Vec<Entry>,
    /// The indexes at which reads were released.
    pub(super) reads: Vec<Index>,
    /// How many writes were lost in a crash.
    pub(super) lost: usize,
    /// The core's notes for the log.
    pub(super) notes: Vec<Note>,
}

/// One machine.
#[derive(Clone, Debug)]
pub(super) struct Machine {
    pub(super) id: NodeId,
    node: Node,
    now: Moment,
    pub(super) disk: Disk,
    pub(super) writes: VecDeque<Persist>,
    /// The node's log, including pending writes.
    pub(super) log: Vec<Entry>,
    /// The commit index that was last sent in a heartbeat.
    pub(super) reported: Index,
    pub(super) role: RoleKind,
    pub(super) term: Term,
    pub(super) commit: Index,
    pub(super) read_index: Index,
    /// Whether it is a follower that knows its leader.
    pub(super) follows: bool,
    pub(super) applied: Index,
    /// For each log entry, the fingerprint of the log up to and including that entry.
    pub(super) chain: Vec<Print>,
    pub(super) print: Print,
}

impl Machine {
    /// A node that starts from that disk.
    pub(super) fn new(id: NodeId, disk: Disk) -> Self {
        let now = Moment(1_000);
        let mut machine = Self {
            id,
            node: boot(id, &disk, now),
            now,
            log: disk.entries.clone(),
            disk,
            writes: VecDeque::new(),
            reported: Index(0),
            role: RoleKind::Follower,
            term: Term(0),
            commit: Index(0),
            read_index: Index(0),
            follows: false,
            applied: Index(0),
            chain: vec![],
            print: 0,
        };
        machine.settle();
        machine
    }

    /// The machine after the event, and the event's result.
    pub(super) fn after(&self, event: &Event<'_>, syncs_at_once: bool) -> (Self, Outcome) {
        let mut next = self.clone();
        let mut outcome = Outcome::default();
        match event {
            Event::Elapse => next.elapse(&mut outcome),
            Event::Sync => next.sync(&mut outcome),
            Event::Crash => next.crash(&mut outcome),
            Event::Propose(number) | Event::Forward(number) => {
                let ticket = Ticket(u64::from(*number));
                next.step(Input::Propose(vec![(ticket, vec![*number].into())]), &mut outcome);
                if matches!(event, Event::Forward(_)) {
                    next.step(Input::Expedite, &mut outcome);
                }
            }
            Event::Read => next.step(Input::Read(vec![Ticket(0)]), &mut outcome),
            Event::Change(changes) => {
                let ticket = Ticket(u64::MAX);
                let input = Input::ChangeMembers { ticket, changes: changes.to_vec(), force: true };
                next.step(input, &mut outcome);
            }
            Event::Beat => next.beat(&mut outcome),
            Event::Reconnect(peer) => {
                next.node.step(next.now, Input::Disconnected { peer: *peer });
                next.step(Input::Connected { peer: *peer }, &mut outcome);
            }
            Event::Receive(packet) => {
                let from = packet.from;
                let message = packet.message.clone();
                next.step(Input::Received { from, message }, &mut outcome);
            }
        }
        while syncs_at_once && !next.writes.is_empty() {
            next.sync(&mut outcome);
        }
        next.settle();
        (next, outcome)
    }

    /// Whether its timeout can fire. A core with pending writes starts no election or pre-vote.
    pub(super) fn may_elapse(&self) -> bool {
        self.role == RoleKind::Leader || self.writes.is_empty()
    }

    fn step(&mut self, input: Input, outcome: &mut Outcome) {
        self.node.step(self.now, input);
        self.drain(outcome);
    }

    fn drain(&mut self, outcome: &mut Outcome) -> RoleKind {
        let effects = self.node.drain(self.now);
        let Effects { messages, persist, apply, notes, reads, .. } = effects;
        outcome.reads.extend(reads.into_iter().map(|(_, index)| index));
        for note in &notes {
            assert!(!matches!(note, Note::Diverged { .. }), "{note}");
        }
        outcome.notes.extend(notes);
        for (to, message) in messages {
            if self.is_early(&message) {
                outcome.early.push((to, message));
            } else {
                outcome.left.push((to, message));
            }
        }
        if let Some(persist) = persist {
            replace_tail(&mut self.log, &persist);
            self.writes.push_back(persist);
        }
        if let Some(apply) = apply {
            let last = apply.entries.last().map_or(Index(0), |entry| entry.index);
            outcome.applied.extend(apply.entries);
            self.node.step(self.now, Input::Applied { index: last });
        }
        // Complete empty writes at once. The messages that they release can still be late or lost.
        while self.writes.front().is_some_and(is_empty) {
            self.sync(outcome);
        }
        self.node.status().role
    }

    /// Whether a message is sent too early: a promise before its sync, or any message in a term
    /// that is not durable.
    fn is_early(&self, message: &Message) -> bool {
        match message {
            Message::PreVote { .. }
            | Message::PreVoteReply { .. }
            | Message::TimeoutNow { .. }
            | Message::ReadIndex { .. }
            | Message::ReadIndexReply { .. }
            | Message::FastHeartbeat { .. }
            | Message::FastHeartbeatReply { .. }
            | Message::WantSnapshot { .. } => false,
            Message::AppendEntries { term, .. }
            | Message::Heartbeat { term, .. }
            | Message::Shortcut { term, .. }
            | Message::Priority { term, .. }
            | Message::HeartbeatReply { term, .. } => *term > self.disk.hard_state.term,
            Message::RequestVote { .. }
            | Message::RequestVoteReply { .. }
            | Message::AppendEntriesReply { .. } => true,
        }
    }

    fn sync(&mut self, outcome: &mut Outcome) {
        let Some(persist) = self.writes.pop_front() else { return };
        self.disk.write(&persist);
        outcome.left.extend(persist.then);
        self.step(Input::Persisted { seq: persist.seq }, outcome);
    }

    fn crash(&mut self, outcome: &mut Outcome) {
        outcome.lost = self.writes.len();
        self.writes.clear();
        self.log = self.disk.entries.clone();
        self.node = boot(self.id, &self.disk, self.now);
        self.reported = Index(0);
    }

    fn elapse(&mut self, outcome: &mut Outcome) {
        let was = self.node.status().role;
        for _ in 0..MOST_STEPS {
            self.now = self.now + (ELECTION_TIMEOUT / 2 - HEARTBEAT);
            let asked = outcome.notes.len();
            let role = self.drain(outcome);
            let notes = outcome.notes.get(asked..).unwrap_or_default();
            if notes.iter().any(|note| matches!(note, Note::AsksPreVotes { .. })) {
                return self.grant_pre_vote(outcome);
            }
            if role != was {
                break;
            }
        }
        // These heartbeats go unanswered, so treat them as lost.
        outcome.left.retain(|(_, message)| !matches!(message, Message::Heartbeat { .. }));
    }

    /// Grants the pre-votes of all other voters, including those that are leaving.
    fn grant_pre_vote(&mut self, outcome: &mut Outcome) {
        let term = self.term.next();
        let peers = self.node.status().membership;
        let peers: Vec<NodeId> =
            peers.ids().filter(|id| *id != self.id && peers.votes(*id)).collect();
        for from in peers {
            let message = Message::PreVoteReply { term, granted: true };
            self.node.step(self.now, Input::Received { from, message });
        }
        self.drain(outcome);
    }

    fn beat(&mut self, outcome: &mut Outcome) {
        self.now = self.now + HEARTBEAT;
        self.reported = self.commit;
        self.drain(outcome);
    }

    /// Caches the node's status, lets its contact with the leader expire and updates the
    /// fingerprint.
    fn settle(&mut self) {
        let Status { role, term, commit, applied, leader, .. } = self.node.status();
        if role != RoleKind::Leader {
            self.reported = Index(0);
        }
        self.follows = role == RoleKind::Follower && leader.is_some();
        if self.follows {
            self.now = self.now + ELECTION_TIMEOUT;
        }
        self.node.renew_questions(self.now);
        self.read_index = self.node.read_index();
        self.role = role;
        self.term = term;
        self.commit = commit;
        self.applied = applied;
        self.chain = chain_of(&self.log);
        self.print = print_of(|into| {
            self.node.fingerprint(self.now, into);
            self.disk.hash(into);
            self.reported.hash(into);
            for Persist { hard_state, reset, truncate_from, entries, then, seq: _ } in &self.writes
            {
                (reset, hard_state, truncate_from, entries, then).hash(into);
            }
        });
    }
}

fn chain_of(entries: &[Entry]) -> Vec<Print> {
    let links = entries.iter().scan(0, |last, entry| {
        *last = print_all([*last, print(entry)]);
        Some(*last)
    });
    links.collect()
}

fn is_empty(persist: &Persist) -> bool {
    persist.hard_state.is_none() && persist.truncate_from.is_none() && persist.entries.is_empty()
}

fn boot(id: NodeId, disk: &Disk, now: Moment) -> Node {
    let config = Config {
        heartbeat: HEARTBEAT,
        election_timeout: ELECTION_TIMEOUT,
        batch_entries: 1,
        ..Config::new(id, id.0)
    };
    let boot =
        Boot { hard_state: disk.hard_state, entries: disk.entries.clone(), ..Boot::default() };
    let mut node = Node::new(config, boot, now);
    node.step(now, Input::Shortcuts(true));
    node
}
