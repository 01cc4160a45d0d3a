//! The process around a simulated node's [`Replica`](quorate_core::replica::Replica). It gives the
//! replica the measurements that the simulation sets, and records what the checkers need to see.

use std::marker::PhantomData;

use bytes::Bytes;
use quorate_core::capacity::{Capacities, Capacity, Policy};
use quorate_core::replica::{self, Conditions, Observation};
use quorate_protocol::types::{Index, NodeId, Ticket};
use quorate_protocol::wire::client::Failure;
use quorate_raft::{Input, Persist, Refusal};
use quorate_state::kv::drawn;

use crate::chance::Chance;

/// The Unix time at which a run begins, in microseconds.
pub(crate) const EPOCH_US: u64 = 1_800_000_000_000_000;

/// Says where the answer to a write goes.
pub(crate) trait Address: Clone {
    /// The number and the window of the connection, if its writes are kept in order.
    fn connection(&self) -> Option<&(u64, u64)> {
        None
    }
}

/// Something that the replica has done.
pub(crate) enum Seen<R> {
    /// Raft got a command: either a client's command that was admitted, or one from another source.
    Proposed {
        ticket: Ticket,
        command: Bytes,
        is_admitted: bool,
    },
    Read {
        ticket: Ticket,
        is_leased: bool,
    },
    Ordered {
        ticket: Ticket,
        changes: bool,
    },
    /// Raft got an input without a ticket, other than a tick.
    Other,
    Refused {
        command: Bytes,
        reply: R,
        failure: Failure,
    },
    HeldBack(Persist),
}

/// What Raft's latest drain has said about tickets.
#[derive(Default)]
pub(crate) struct Settled {
    /// Whether that drain had any effect.
    pub(crate) has_effects: bool,
    pub(crate) committed: Vec<(Index, Ticket)>,
    pub(crate) repeats: Vec<Ticket>,
    pub(crate) reads: Vec<(Ticket, Index)>,
    pub(crate) refused: Vec<(Ticket, Refusal)>,
    pub(crate) done: Vec<Ticket>,
}

/// A host whose replies are `R`, and whose questions are `Q`.
pub(crate) struct Host<R, Q> {
    pub(crate) unix_us: u64,
    pub(crate) conditions: Conditions,
    pub(crate) is_disk_full: bool,
    pub(crate) seen: Vec<Seen<R>>,
    pub(crate) settled: Settled,
    chance: Chance,
    questions: PhantomData<Q>,
}

impl<R, Q> Host<R, Q> {
    pub(crate) fn new(chance: Chance) -> Self {
        Self {
            unix_us: EPOCH_US,
            conditions: Conditions::default(),
            is_disk_full: false,
            seen: Vec::new(),
            settled: Settled::default(),
            chance,
            questions: PhantomData,
        }
    }

    fn note_input(&mut self, input: &Input) {
        let proposed = |ticket: &Ticket, command: &Bytes, is_admitted| Seen::Proposed {
            ticket: *ticket,
            command: command.clone(),
            is_admitted,
        };
        match *input {
            Input::Tick => {}
            Input::Propose(ref all) => {
                self.seen.extend(all.iter().map(|(ticket, it)| proposed(ticket, it, false)));
            }
            Input::ProposeOnce(ref all) => {
                self.seen.extend(all.iter().map(|(ticket, it, _)| proposed(ticket, it, true)));
            }
            Input::Read(ref all) | Input::LeaseRead(ref all) => {
                let is_leased = matches!(input, Input::LeaseRead(_));
                self.seen.extend(all.iter().map(|&ticket| Seen::Read { ticket, is_leased }));
            }
            Input::ChangeMembers { ticket, .. } | Input::TransferLeadership { ticket, .. } => {
                let changes = matches!(input, Input::ChangeMembers { .. });
                self.seen.push(Seen::Ordered { ticket, changes });
            }
            _ => self.seen.push(Seen::Other),
        }
    }
}

impl<R: Address, Q> replica::Host for Host<R, Q> {
    type Reply = R;
    type Question = Q;
    type Connection = (u64, u64);

    fn connection_of(reply: &R) -> Option<&(u64, u64)> {
        reply.connection()
    }

    fn number_and_window(connection: &(u64, u64)) -> (u64, u64) {
        *connection
    }

    fn has_ended(_: &(u64, u64)) -> bool {
        false
    }

    fn unix_us(&self) -> u64 {
        self.unix_us
    }

    fn draw(&mut self) -> u64 {
        drawn(self.chance.draw())
    }

    fn disk_shortage(&self) -> Option<String> {
        self.is_disk_full.then(|| "the disk is full".to_owned())
    }

    fn awaited_at_first_start(&self) -> Option<String> {
        None
    }

    fn conditions(&mut self) -> Conditions {
        self.conditions.clone()
    }

    fn observe(&mut self, observation: Observation<'_, R>) {
        match observation {
            Observation::Steps(input) => self.note_input(input),
            Observation::Drained(effects) => {
                self.settled = Settled {
                    has_effects: !effects.is_empty(),
                    committed: effects.apply.iter().flat_map(|it| &it.waiting).copied().collect(),
                    repeats: effects.repeats.iter().map(|(ticket, _)| *ticket).collect(),
                    reads: effects.reads.clone(),
                    refused: effects.refused.clone(),
                    done: effects.done.clone(),
                };
            }
            Observation::HoldsBack(persist) => self.seen.push(Seen::HeldBack(persist.clone())),
            Observation::Refuses(proposal, failure) => self.seen.push(Seen::Refused {
                command: proposal.command.clone(),
                reply: proposal.reply.clone(),
                failure: failure.clone(),
            }),
            Observation::Publishes { .. }
            | Observation::Published { .. }
            | Observation::RaisesRevision { .. } => {}
        }
    }
}

/// The capacities of a node that can hold anything.
pub(crate) fn unlimited(node: NodeId) -> Capacities {
    Capacities::new(node, Capacity::UNLIMITED, Policy::UNLIMITED)
}
