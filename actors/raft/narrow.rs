//! RaftActor's part on narrow links: parts of messages, repeated writes, and outdated backlogs.

use actix::prelude::*;
use bytes::Bytes;
use quorate_core::raft::{Input, Note};
use quorate_core::types::Ticket;

use super::{RaftActor, Waiting};
use crate::messages::{BytesArrived, DropBacklog, Proposal, ProposeAgain, Recall};

impl RaftActor {
    /// Has the state machine answer repeated writes.
    pub(super) fn recall(&mut self, repeats: Vec<(Ticket, Bytes)>) {
        if repeats.is_empty() {
            return;
        }
        let repeats = repeats.into_iter().filter_map(|(ticket, command)| {
            self.timed_write.take_if(|(timed, _)| *timed == ticket);
            match self.tickets.remove(&ticket)? {
                Waiting::Write(reply) => Some(Proposal { command, reply, place: None }),
                Waiting::Turn(reply, place) => {
                    Some(Proposal { command, reply, place: Some(place) })
                }
                Waiting::Reads(_) | Waiting::Advance(_) => None,
            }
        });
        let repeats = repeats.collect();
        let otherwise = self.below.peer_factory.raft.clone().recipient();
        self.below.state_machine.do_send(Recall { repeats, otherwise });
    }

    /// A former leader's backlog would pass for a sign of life, and delay its votes.
    pub(super) fn drop_backlogs_after(&self, note: &Note) {
        if matches!(note, Note::SteppedDown { .. }) {
            self.below.peers.values().for_each(|(_, peer)| peer.do_send(DropBacklog));
        }
    }
}

impl Handler<BytesArrived> for RaftActor {
    type Result = ();
    fn handle(&mut self, BytesArrived(from): BytesArrived, ctx: &mut Self::Context) {
        self.absorb(Input::Arriving { from }, ctx);
    }
}

impl Handler<ProposeAgain> for RaftActor {
    type Result = ();
    fn handle(&mut self, ProposeAgain(repeats): ProposeAgain, ctx: &mut Self::Context) {
        let ticketed =
            repeats.into_iter().map(|it| (self.ticket(Waiting::Write(it.reply)), it.command));
        let input = Input::Propose(ticketed.collect());
        self.absorb(input, ctx);
    }
}
