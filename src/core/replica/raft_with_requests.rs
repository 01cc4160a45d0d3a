//! Raft together with the requests that wait in it: gives each a ticket, and pairs it with its result.
//!
//! A node whose data directory is lost could keep no promise, so it is *secluded*. To Raft this
//! looks like a cut network and a hung disk, which may both recover at any time.

use std::sync::Arc;

use bytes::Bytes;

use super::effect_checks::EffectChecks;
use super::pending_requests::{PendingRequests, Waiting};
use super::{Apply, Effects, Host, Observation, Outcome, Proposal, Shared};
use quorate_protocol::types::{Moment, Ticket};
use quorate_protocol::wire::client::Failure;
use quorate_raft::{self as raft, Input, Node, Persist, Refusal};
use quorate_state::kv::Command;

/// Raft, and what the other parts of a replica need to feed it.
pub(super) struct RaftWithRequests<H: Host> {
    pub(super) node: Node,
    pub(super) tickets: PendingRequests<H>,
    pub(super) shared: Arc<Shared>,
    pub(super) host: H,
    /// The time of the current step or drain.
    pub(super) now: Moment,
    checks: EffectChecks,
    /// The disk writes that wait for the lost data directory; `None` unless the node is secluded.
    secluded: Option<Vec<Persist>>,
    /// Writes that were refused without Raft. They are answered after Raft's refusals, so that a
    /// client receives refusals in the order of its writes.
    refused: Vec<(H::Reply, Outcome)>,
}

impl<H: Host> RaftWithRequests<H> {
    pub(super) fn new(node: Node, shared: Arc<Shared>, host: H, tickets_after: u64) -> Self {
        let tickets = PendingRequests::after(tickets_after);
        Self {
            checks: EffectChecks::new(node.status().term),
            node,
            tickets,
            shared,
            host,
            now: Moment(0),
            secluded: None,
            refused: Vec::new(),
        }
    }

    /// Call it first in each step and drain.
    pub(super) fn begin(&mut self, now: Moment) {
        self.now = now;
    }

    pub(super) fn step(&mut self, input: Input) {
        let is_from_peer = matches!(input, Input::Received { .. } | Input::Arriving { .. });
        if is_from_peer && self.secluded.is_some() {
            return;
        }
        self.host.observe(Observation::Steps(&input));
        self.checks.receive(&input);
        self.node.step(self.now, input);
        self.tickets.note_refusals(self.node.refused());
    }

    /// Proposes clients' commands.
    pub(super) fn propose(&mut self, proposals: Vec<Proposal<H::Reply>>) {
        let ticketed = proposals.into_iter().map(|Proposal { command, reply, place }| {
            let write = Command::write_id(&command);
            let ticket = self.tickets.add(Waiting::Write(reply, place));
            self.tickets.time(ticket, self.now);
            (ticket, command, write)
        });
        let input = Input::ProposeOnce(ticketed.collect());
        self.step(input);
    }

    /// Proposes commands although the log has them already.
    pub(super) fn propose_again(&mut self, repeats: Vec<Proposal<H::Reply>>) {
        let ticketed =
            |it: Proposal<_>| (self.tickets.add(Waiting::Write(it.reply, None)), it.command);
        let input = Input::Propose(repeats.into_iter().map(ticketed).collect());
        self.step(input);
    }

    /// Proposes a command of the node itself. Returns whether Raft has accepted it.
    pub(super) fn propose_own(&mut self, ticket: Ticket, command: &Command) -> bool {
        self.step(Input::Propose(vec![(ticket, command.encode())]));
        self.node.refused().last().is_none_or(|(refused, _)| *refused != ticket)
    }

    pub(super) fn read(&mut self, questions: Vec<H::Question>, may_use_lease: bool) {
        let tickets = vec![self.tickets.add(Waiting::Reads(questions))];
        self.step(if may_use_lease { Input::LeaseRead(tickets) } else { Input::Read(tickets) });
    }

    /// Refuses a command without asking Raft.
    pub(super) fn refuse(&mut self, proposal: Proposal<H::Reply>, failure: Failure) {
        self.host.observe(Observation::Refuses(&proposal, &failure));
        self.refused.push((proposal.reply, Outcome::failed(failure)));
    }

    pub(super) fn failure(&self, refusal: Refusal) -> Failure {
        self.shared.failure(refusal, || self.host.awaited_at_first_start())
    }

    pub(super) fn not_leader(&self) -> Failure {
        self.shared.not_leader(|| self.host.awaited_at_first_start())
    }

    pub(super) fn publish_status(&mut self) {
        let (old, new) = (self.shared.status(), self.node.status());
        self.host.observe(Observation::Publishes { old: &old, new: &new });
        self.shared.set_status(new);
        self.host.observe(Observation::Published { old: &old, new: &self.shared.status() });
    }

    /// Begins or ends a [quarantine](crate::corruption_check).
    pub(super) fn follow_trust(&mut self) {
        let trust = self.shared.comparison.trust();
        if trust != self.node.trust() {
            self.step(Input::Trust(trust));
        }
    }

    /// Begins or ends the seclusion.
    pub(super) fn follow_directory(&mut self, out: &mut Effects<H>) {
        if !self.shared.is_directory_lost() {
            let held = self.secluded.take().unwrap_or_default();
            out.persists.extend(held);
        } else if self.secluded.is_none() {
            self.secluded = Some(Vec::new());
            self.step(Input::StepDown);
        }
    }

    /// Drains Raft into `out`. `settled` is called for each advance of the clock, with whether it
    /// was committed. It returns the commands to look up after that advance.
    pub(super) fn drain(
        &mut self,
        out: &mut Effects<H>,
        mut settled: impl FnMut(Ticket, bool) -> Option<Vec<Bytes>>,
    ) {
        let mut raft = self.node.drain(self.now);
        self.host.observe(Observation::Drained(&raft));
        self.checks.hand_out(&raft);
        self.shared.set_read_index(self.node.read_index());
        self.tickets.note_drained(&raft.refused);
        if raft.membership.is_some() || !raft.notes.is_empty() {
            self.publish_status();
        }
        if let Some(held) = &mut self.secluded {
            if let Some(persist) = raft.persist.take() {
                self.host.observe(Observation::HoldsBack(&persist));
                held.push(persist);
            }
            raft.messages.clear();
        }
        out.persists.extend(raft.persist);
        (out.membership, out.notes, out.messages) = (raft.membership, raft.notes, raft.messages);
        (out.capture, out.trim, out.fetches) = (raft.capture, raft.trim, raft.fetches);
        (out.snapshots, out.install) = (raft.snapshots, raft.install);
        if let Some(apply) = raft.apply {
            self.pair_entries(apply, out, &mut settled);
        }
        for (ticket, command) in raft.repeats {
            if let Some(Waiting::Write(reply, place)) = self.tickets.take(ticket) {
                out.repeats.push(Proposal { command, reply, place });
            }
        }
        for (ticket, index) in raft.reads {
            if let Some(Waiting::Reads(questions)) = self.tickets.take(ticket) {
                out.reads.extend(questions.into_iter().map(|question| (index, question)));
            }
        }
        for (ticket, refusal) in raft.refused {
            self.pair_refusal(ticket, refusal, out, &mut settled);
        }
        out.answers.append(&mut self.refused);
        for ticket in raft.done {
            if let Some(Waiting::Write(reply, _)) = self.tickets.take(ticket) {
                out.answers.push((reply, Outcome::done()));
            }
        }
    }

    fn pair_entries(
        &mut self,
        apply: raft::Apply,
        out: &mut Effects<H>,
        settled: &mut impl FnMut(Ticket, bool) -> Option<Vec<Bytes>>,
    ) {
        let mut waiting = Vec::with_capacity(apply.waiting.len());
        for (index, ticket) in apply.waiting {
            if let Some(since) = self.tickets.timed_since(ticket) {
                out.write_took = Some(self.now.since(since));
            }
            match self.tickets.take(ticket) {
                Some(Waiting::Write(reply, place)) => {
                    self.tickets.note_commit(&reply, place, self.now);
                    waiting.push((index, reply));
                }
                Some(Waiting::Advance(renewals)) => {
                    out.look_up = settled(ticket, true).or(out.look_up.take());
                    out.renewed.extend(renewals.into_iter().map(|question| (index, question)));
                }
                Some(Waiting::Reads(_) | Waiting::Nobody) | None => {}
            }
        }
        out.apply = Some(Apply { entries: apply.entries, waiting });
    }

    fn pair_refusal(
        &mut self,
        ticket: Ticket,
        refusal: Refusal,
        out: &mut Effects<H>,
        settled: &mut impl FnMut(Ticket, bool) -> Option<Vec<Bytes>>,
    ) {
        match self.tickets.take(ticket) {
            Some(Waiting::Write(reply, _)) => {
                out.answers.push((reply, Outcome::failed(self.failure(refusal))));
            }
            Some(Waiting::Reads(questions)) => out.refuse(questions, &self.failure(refusal)),
            Some(Waiting::Advance(renewals)) => {
                settled(ticket, false);
                out.refuse(renewals, &self.failure(refusal));
            }
            Some(Waiting::Nobody) | None => {}
        }
    }
}
