//! Groups the requests that arrive together on a connection, and sends them to the actors.

use bytes::{Bytes, BytesMut};
use quorate_core::kv::{Command, ReadOp};
use quorate_core::order::Place;
use quorate_core::types::{Index, Moment};

use crate::gateway::Shared;
use crate::messages::reply::Reply;
use crate::messages::{LeaseRead, Proposal, Propose, Query, Question, Read, Renew};

/// Collects requests so that each receiving actor gets one message.
#[derive(Default)]
pub(crate) struct Batch {
    /// The number of the caller's token; 0 for none.
    pub(crate) token: u64,
    /// When the first request was handled.
    at: Option<Moment>,
    /// The encoded commands, concatenated.
    commands: BytesMut,
    /// For each command: its reply handle, its place in the order of writes, and its end offset.
    proposals: Vec<(Reply, Option<Place>, usize)>,
    pub(crate) reads: Vec<Question>,
    pub(crate) leased: Vec<Question>,
    pub(crate) queries: Vec<Question>,
    /// Leases that are to be renewed.
    pub(crate) renewals: Vec<(u64, Reply)>,
}

impl Batch {
    /// Creates an empty batch for the holder of `token`.
    pub(crate) fn by(token: u64) -> Self {
        Self { token, ..Self::default() }
    }

    /// The time, read once for the whole batch: reading the clock costs more than decoding a
    /// request.
    pub(crate) fn now(&mut self, shared: &Shared) -> Moment {
        *self.at.get_or_insert_with(|| shared.view.clock.now())
    }

    /// Adds a command for the log.
    pub(crate) fn propose(&mut self, command: &Command, reply: Reply) {
        self.add(command, reply, None);
    }

    /// Adds a write, which must take effect in the order in which its connection sent it.
    pub(crate) fn write(&mut self, command: &Command, reply: Reply) {
        let Command::Write { session, id, acked, .. } = command else { return };
        let place = Place { id: *id, acked: *acked, in_session: *session != 0 };
        self.add(command, reply, Some(place));
    }

    fn add(&mut self, command: &Command, reply: Reply, place: Option<Place>) {
        command.encode_by(self.token, &mut self.commands);
        self.proposals.push((reply, place, self.commands.len()));
    }

    /// Copies the commands into one allocation of the exact size. The log keeps and frees them
    /// together, and a small command must not pin a larger buffer.
    pub(super) fn take_proposals(&mut self) -> Vec<Proposal> {
        let all = Bytes::copy_from_slice(&self.commands);
        let mut start = 0;
        let proposal = |(reply, place, end): (Reply, Option<Place>, usize)| {
            let command = all.slice(start..end);
            start = end;
            Proposal { command, reply, place }
        };
        self.proposals.drain(..).map(proposal).collect()
    }

    /// Sends the requests to the actors.
    pub(crate) fn send(mut self, shared: &Shared) {
        if !self.proposals.is_empty() {
            shared.raft.do_send(Propose(self.take_proposals()));
        }
        if !self.reads.is_empty() {
            shared.raft.do_send(Read(self.reads));
        }
        if !self.leased.is_empty() {
            shared.raft.do_send(LeaseRead(self.leased));
        }
        if !self.renewals.is_empty() {
            let renewals = self.renewals.into_iter().map(|(lease, reply)| {
                (lease, Question::Read { op: ReadOp::Lease(lease, false), asked: None, reply })
            });
            shared.raft.do_send(Renew(renewals.collect()));
        }
        if !self.queries.is_empty() {
            let queries = self.queries.into_iter().map(|question| (Index(0), question));
            shared.state_machine.do_send(Query(queries.collect()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_a_batch_share_one_allocation_and_are_themselves() {
        let mut batch = Batch::default();
        let commands: Vec<Command> =
            (1..50).map(|session| Command::KeepAlive { session }).collect();
        commands.iter().for_each(|command| batch.propose(command, Reply::nobody()));
        let proposals = batch.take_proposals();
        let mut next = None;
        for (command, proposal) in commands.iter().zip(&proposals) {
            assert_eq!(Command::decode(&proposal.command).as_ref(), Ok(command));
            let place = proposal.command.as_ptr_range();
            assert!(next.is_none_or(|next| next == place.start), "elsewhere in memory");
            next = Some(place.end);
        }
        assert_eq!(proposals.len(), commands.len());
    }
}
