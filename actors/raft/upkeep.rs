//! RaftActor's periodic work. A leader initializes the store and advances the cluster's clock; each
//! advance carries the pending lease renewals. Ticks slow down while nothing is due.

use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use bytes::Bytes;
use quorate_core::kv::Command;
use quorate_core::raft::Input;
use quorate_core::types::{Moment, Ticket};

use super::{RaftActor, Waiting, naming};
use crate::messages::reply::Reply;
use crate::messages::{Question, Renew};
use crate::view::levels;
use crate::view::refusals::{self, leaving, not_leader};

/// The most leases that one advance of the clock renews: others wait for the next one.
const MOST_RENEWED: usize = 20_000;

/// The longest time between ticks. Alarms and leases need ticks even if heartbeats are rare.
const LONGEST_REST: Duration = Duration::from_millis(125);

/// The leases to renew with the next clock advance, each with its waiting request.
#[derive(Default)]
pub(super) struct Renewals(Vec<(u64, Question)>);

impl Renewals {
    pub(super) fn are_waiting(&self) -> bool {
        !self.0.is_empty()
    }
}

impl RaftActor {
    /// Does the periodic work.
    pub(super) fn tick(&mut self, ctx: &mut Context<Self>) {
        self.ticked = true;
        self.last_tick = self.view.clock.now();
        self.initialize_store(ctx);
        self.propose_clock(ctx);
        let short = self.view.space.is_short(self.view.log_bytes.load(Ordering::Relaxed));
        if std::mem::replace(&mut self.short_of_space, short) != short {
            self.absorb(Input::ShortOfSpace(short), ctx);
        }
        self.choose_shortcuts(ctx);
        self.report_surroundings(self.view.stopping.load(Ordering::Relaxed), ctx);
        self.absorb(Input::Tick, ctx);
        self.awaited.forget();
        self.disconnect_former_members();
        let status = self.node.status();
        self.witness.tick(self.last_tick, &status);
        self.view.update(status);
        self.metrics.record_tick(&self.view, self.tickets.len());
        levels::follow_members(&self.view, &self.below.peer_factory.dialler.incarnations);
    }

    /// Whether an idle node that a heartbeat has woken should tick now, to save a wake-up soon
    /// after.
    pub(super) fn should_tick_now(&self) -> bool {
        self.rests && !self.ticked && self.view.clock.now().since(self.last_tick) > LONGEST_REST / 2
    }

    /// Delays the next tick for as long as the core allows.
    pub(super) fn schedule_tick(&mut self, now: Moment) {
        let ticked = std::mem::take(&mut self.ticked);
        match self.node.rests_until(now) {
            Some(until) if ticked && self.renewals.0.is_empty() => {
                self.rests = true;
                self.pace.rest(until.min(now + LONGEST_REST));
            }
            Some(_) => {}
            None => self.resume_ticks(),
        }
    }

    /// Returns to the normal tick rate.
    pub(super) fn resume_ticks(&mut self) {
        if std::mem::take(&mut self.rests) {
            self.pace.wake();
        }
    }

    /// On the leader, proposes the store's number and history size once all members support them.
    pub(super) fn initialize_store(&mut self, ctx: &mut Context<Self>) {
        let store = self.view.store();
        let history = self.view.history_bytes.load(Ordering::Relaxed);
        self.view.levels.follow(store, self.node.has_applied_earlier_terms());
        let lacks_number = naming::is_due(&self.view);
        let keep = Command::KeepHistory { bytes: self.history_bytes };
        let lacks_history = history != self.history_bytes && levels::all_read(&keep, &self.view);
        if !(lacks_number || lacks_history)
            || !self.pacemaker.founds_store(self.view.clock.now(), self.view.leads(), true)
        {
            return;
        }
        let name = lacks_number.then(|| naming::command(&self.view));
        let commands = name.into_iter().chain(lacks_history.then_some(keep));
        let commands = commands.map(|command| command.encode()).collect();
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

    /// On the leader, advances the cluster's clock while sessions or leases depend on it.
    pub(super) fn propose_clock(&mut self, ctx: &mut Context<Self>) {
        let now = self.view.clock.now();
        self.pacemaker.follow(now, self.node.serving_term(), self.timed);
        let count = self.renewals.0.len().min(MOST_RENEWED);
        match self.pacemaker.due(now, count) {
            Some(advance_ms) => self.propose_advance(advance_ms, count, ctx),
            None => self.refuse_renewals(),
        }
    }

    /// Brings the cluster's clock up to date, because clients' commands set their sessions' deadlines
    /// by it.
    pub(super) fn advance_before_commands(&mut self, ctx: &mut Context<Self>) {
        let now = self.view.clock.now();
        self.pacemaker.follow(now, self.node.serving_term(), self.timed);
        if let Some(advance_ms) = self.pacemaker.before_commands(now) {
            self.propose_advance(advance_ms, 0, ctx);
        }
    }

    /// Proposes an advance with the first `count` renewals.
    fn propose_advance(&mut self, advance_ms: u64, count: usize, ctx: &mut Context<Self>) {
        let (mut renewed, questions): (Vec<u64>, Vec<Question>) =
            self.renewals.0.drain(..count).unzip();
        renewed.sort_unstable();
        renewed.dedup();
        let command = Command::Clock { advance_ms, renewed }.encode();
        let ticket = self.ticket(Waiting::Advance(questions));
        self.absorb(Input::Propose(vec![(ticket, command)]), ctx);
        if self.node.refused().iter().any(|(refused, _)| *refused == ticket) {
            self.pacemaker.advance_refused();
        }
    }

    /// Refuses the pending renewals if this node is not the leader.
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
    fn handle(&mut self, Renew(renewals): Renew, ctx: &mut Self::Context) {
        if self.stopping {
            return renewals.into_iter().for_each(|(_, question)| question.refuse(leaving()));
        }
        if !self.view.leads() {
            let failure = refusals::not_leader(&self.view);
            return renewals.into_iter().for_each(|(_, question)| question.refuse(failure.clone()));
        }
        let postponed = levels::with_upgrade(&self.view, |upgrade| {
            upgrade.and_then(|(levels, members)| levels.renewals_postponed(members))
        });
        if let Some(failure) = postponed {
            return renewals.into_iter().for_each(|(_, question)| question.refuse(failure.clone()));
        }
        self.renewals.0.extend(renewals);
        self.resume_ticks();
        // The drain proposes them, together with those that are still in the mailbox.
        self.absorb(Input::Tick, ctx);
    }
}
