//! A node's disk. It is sometimes slow, and a crash loses all that is not synced.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::kv::{Builder, Command, StateMachine, WriteOp};
use quorate_core::raft::{Boot, Persist};
use quorate_core::store::Fetched;
use quorate_core::types::{
    Entry, Index, Member, Membership, Moment, NodeId, Payload, Position, Term,
};
use quorate_core::wire::client::{AccessOp, Grant, Role, Token};

/// No token, and the two that are created at these indexes of every log.
pub(super) const TOKENS: [u64; 3] = [0, 2, 3];

/// More than a run writes, so only compactions drop revisions.
pub(super) const HISTORY_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(super) struct Disk {
    log: Boot,
    pub(super) checkpoint: Option<StateMachine>,
    /// The unsynced writes, each with its start and the earliest end of its sync.
    pending: VecDeque<(Moment, Moment, Persist)>,
    pub(super) stalled_until: Moment,
}

impl Disk {
    /// The disk of a founding member.
    pub(super) fn first(voters: u64) -> Self {
        let create = |number| {
            let token =
                Token { name: token_name(number), grant: Grant::of(Role::Writer), ends_at: 0 };
            access(AccessOp::Create { token, hash: crate::warden::hash(number) })
        };
        let keep_history = Command::KeepHistory { bytes: HISTORY_BYTES as u64 };
        let mut log = Boot::first(founders(voters));
        for (index, command) in (2..).zip([create(TOKENS[1]), create(TOKENS[2]), keep_history]) {
            let payload = Payload::Command(command.encode());
            log.entries.push(Entry { term: Term(1), index: Index(index), payload });
        }
        Self { log, ..Self::default() }
    }

    /// What a new process finds.
    pub(super) fn recover(&mut self) -> (Boot, StateMachine) {
        self.pending.clear();
        let state = self.checkpoint.as_ref().map(reloaded).unwrap_or_default();
        self.log.state = state.position();
        self.log.state_membership = state.membership().cloned();
        self.log = std::mem::take(&mut self.log).reconciled().0;
        (self.log.clone(), state)
    }

    pub(super) fn write(&mut self, now: Moment, takes: Duration, persist: Persist) {
        self.pending.push_back((now, now + takes, persist));
    }

    /// Completes the oldest write if it is due, and returns it without its entries.
    pub(super) fn sync(&mut self, now: Moment) -> Option<Persist> {
        if now < self.stalled_until.max(self.pending.front()?.1) {
            return None;
        }
        let (_, _, mut persist) = self.pending.pop_front()?;
        self.log.hard_state = persist.hard_state.unwrap_or(self.log.hard_state);
        if let Some(base) = persist.reset {
            self.log.base = base;
            self.log.entries.clear();
        }
        if let Some(from) = persist.truncate_from {
            self.log.entries.retain(|entry| entry.index < from);
        }
        self.log.entries.append(&mut persist.entries);
        Some(persist)
    }

    /// How long the oldest unsynced write has waited.
    pub(super) fn waits(&self, now: Moment) -> Duration {
        self.pending.front().map_or(Duration::ZERO, |(since, ..)| now.since(*since))
    }

    /// The entries in `(after, to]`.
    pub(super) fn fetch(&self, after: Index, to: Index) -> Option<Fetched> {
        let mut positions = self.log.entries.iter().map(Entry::position).chain([self.log.base]);
        let prev = positions.find(|position| position.index == after)?;
        let entries = self.log.entries.iter().filter(|it| it.index > after && it.index <= to);
        Some(Fetched { prev, entries: entries.cloned().collect() })
    }

    /// The newest synced entry.
    pub(super) fn last(&self) -> Position {
        self.log.last()
    }

    pub(super) fn holds(&self, position: Position) -> bool {
        self.log.entries.iter().rev().any(|entry| entry.position() == position)
    }
}

/// A state as it is after it was stored or sent: without what only memory holds.
pub(super) fn reloaded(state: &StateMachine) -> StateMachine {
    let mut builder = Builder::new();
    for record in state.records(&Bytes::new()) {
        builder.add(&record.name, &record.value).expect("a state's own records are valid");
    }
    builder.finish().expect("a state's own records are complete")
}

pub(super) fn founders(voters: u64) -> Membership {
    let member = |id| Member::voter(NodeId(id), String::new(), String::new());
    Membership::of((1..=voters).map(member).collect())
}

pub(super) fn token_name(token: u64) -> String {
    format!("token-{token}")
}

pub(super) fn access(op: AccessOp) -> Command {
    let op = WriteOp::Access(Box::new(op));
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op }
}
