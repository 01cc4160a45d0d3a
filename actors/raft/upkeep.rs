//! What comes with the time: a leader proposes by itself what the store begins with, and the advances of the cluster's
//! clock, which bear the leases that were renewed. Where nothing is due, ticks are rare.

use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use bytes::Bytes;
use quorate_core::kv::{Command, Timed};
use quorate_core::raft::Input;
use quorate_core::types::{Moment, Ticket};

use super::{RaftActor, Waiting};
use crate::messages::reply::Reply;
use crate::messages::{Question, Renew};
use crate::shared::refusals::{leaving, not_leader};
use crate::shared::{levels, refusals};

/// The most leases that one advance of the clock renews: others wait for the next one.
const MOST_RENEWED: usize = 20_000;

/// Not all that ticks bring is the core's: alarms and leases wait for them, too, however rare heartbeats are.
const LONGEST_REST: Duration = Duration::from_millis(125);

/// Leases that were renewed since the clock last advanced, and who waits to hear of it.
#[derive(Default)]
pub(super) struct Renewals(Vec<(u64, Question)>);

impl RaftActor {
    /// What is due with each tick.
    pub(super) fn look(&mut self, ctx: &mut Context<Self>) {
        (self.ticked, self.looked) = (true, self.view.clock.now());
        self.found_store(ctx);
        self.propose_clock(ctx);
        let short = self.view.space.is_short(self.view.log_bytes.load(Ordering::Relaxed));
        if std::mem::replace(&mut self.short_of_space, short) != short {
            self.absorb(Input::ShortOfSpace(short), ctx);
        }
        self.absorb(Input::Tick, ctx);
        self.awaited.forget();
        self.part_from_members();
        self.view.update(self.node.status());
    }

    /// Whether a node that rests, and was woken by a heartbeat, does well to look now instead of soon.
    pub(super) fn is_look_near(&self) -> bool {
        self.rests && !self.ticked && self.view.clock.now().since(self.looked) > LONGEST_REST / 2
    }

    /// Ticks come as late as the core lets them, until something comes in.
    pub(super) fn set_pace(&mut self, now: Moment) {
        let ticked = std::mem::take(&mut self.ticked);
        match self.node.rests_until(now) {
            Some(until) if ticked && self.renewals.0.is_empty() => {
                self.rests = true;
                self.pace.rest(until.min(now + LONGEST_REST));
            }
            Some(_) => {}
            None => self.end_rest(),
        }
    }

    /// Ticks come as often as ever.
    pub(super) fn end_rest(&mut self) {
        if std::mem::take(&mut self.rests) {
            self.pace.wake();
        }
    }

    /// A leader sees to it that the store has a number and a history, once all members can read that.
    pub(super) fn found_store(&mut self, ctx: &mut Context<Self>) {
        let store = self.view.store.load(Ordering::Relaxed);
        let history = self.view.history_bytes.load(Ordering::Relaxed);
        self.view.levels.follow(store, self.node.has_applied_what_was_before());
        let name = (store == 0).then(|| Command::NameStore { number: levels::draw() });
        let keep = Command::KeepHistory { bytes: self.history_bytes };
        let lacks = name.into_iter().chain((history != self.history_bytes).then_some(keep));
        let readable = lacks.filter(|command| levels::all_read(command, &self.view));
        let commands: Vec<Bytes> = readable.map(|command| command.encode()).collect();
        if commands.is_empty()
            || !self.pacemaker.founds_store(self.view.clock.now(), self.view.leads(), true)
        {
            return;
        }
        let tickets = self.propose_itself(commands, ctx);
        if self.node.refused().iter().any(|(refused, _)| tickets.contains(refused)) {
            self.pacemaker.founding_refused();
        }
    }

    fn propose_itself(&mut self, commands: Vec<Bytes>, ctx: &mut Context<Self>) -> Vec<Ticket> {
        let ticketed = commands.into_iter();
        let ticketed =
            ticketed.map(|command| (self.ticket(Waiting::Write(Reply::nobody())), command));
        let ticketed: Vec<_> = ticketed.collect();
        let tickets = ticketed.iter().map(|(ticket, _)| *ticket).collect();
        self.absorb(Input::Propose(ticketed), ctx);
        tickets
    }

    /// A leader advances the cluster's clock while something depends on it.
    pub(super) fn propose_clock(&mut self, ctx: &mut Context<Self>) {
        let timed = Timed { has_renewals: !self.renewals.0.is_empty(), ..self.timed };
        let leads = self.node.has_applied_what_was_before();
        let Some(advance_ms) = self.pacemaker.due(self.view.clock.now(), leads, timed) else {
            return self.refuse_renewals();
        };
        let count = self.renewals.0.len().min(MOST_RENEWED);
        let (mut renewed, questions): (Vec<u64>, Vec<Question>) =
            self.renewals.0.drain(..count).unzip();
        renewed.sort_unstable();
        renewed.dedup();
        let command = Command::Clock { advance_ms, renewed }.encode();
        let ticket = self.ticket(Waiting::Reads(questions));
        self.absorb(Input::Propose(vec![(ticket, command)]), ctx);
        if self.node.refused().iter().any(|(refused, _)| *refused == ticket) {
            self.pacemaker.advance_refused();
        }
    }

    /// Who does not lead renews nothing.
    fn refuse_renewals(&mut self) {
        if !self.renewals.0.is_empty() && !self.view.leads() {
            let failure = not_leader(&self.view);
            let renewals = std::mem::take(&mut self.renewals.0);
            renewals.into_iter().for_each(|(_, question)| question.refuse(failure.clone()));
        }
    }
}

impl Handler<Renew> for RaftActor {
    type Result = ();
    fn handle(&mut self, Renew(renewals): Renew, _: &mut Self::Context) {
        if self.stopping {
            return renewals.into_iter().for_each(|(_, question)| question.refuse(leaving()));
        }
        if !self.view.leads() {
            let failure = refusals::not_leader(&self.view);
            return renewals.into_iter().for_each(|(_, question)| question.refuse(failure.clone()));
        }
        if let Some(failure) = levels::renewals_postponed(&self.view) {
            return renewals.into_iter().for_each(|(_, question)| question.refuse(failure.clone()));
        }
        self.renewals.0.extend(renewals);
        self.end_rest();
    }
}
