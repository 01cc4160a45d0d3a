//! RaftActor's periodic work. A leader initializes the store and advances the cluster's clock; each
//! advance carries the pending lease renewals. Ticks slow down while nothing is due.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use actix::prelude::*;
use bytes::Bytes;
use quorate_core::kv::{Command, DEFAULT_CLOCK_INTERVAL, Pacemaker, Timed, first_revision};
use quorate_core::levels::{V0_3, V0_4};
use quorate_core::raft::{Input, Node, Surroundings};
use quorate_core::types::{Moment, StoreId, Ticket};

use super::storage::Storage;
use super::wall_clock::{WallClock, unix_us};
use super::{RaftActor, Waiting};
use crate::messages::Question;
use crate::messages::reply::Reply;
use crate::runtime::clock::Clock;
use crate::runtime::pace::Pace;
use crate::view::refusals::not_leader;
use crate::view::{View, levels};

/// The most leases that one advance of the clock renews: others wait for the next one.
const MOST_RENEWED: usize = 20_000;

/// The longest time between ticks. Alarms and leases need ticks even if heartbeats are rare.
const LONGEST_REST: Duration = Duration::from_millis(125);

/// The state of the periodic work.
pub(super) struct Upkeep {
    pub(super) pacemaker: Pacemaker,
    /// A summary of the sessions and leases that can expire.
    pub(super) timed: Timed,
    /// The leases to renew with the next advance of the clock, each with its waiting request.
    pub(super) renewals: Vec<(u64, Question)>,
    pub(super) pace: Arc<Pace>,
    /// The history size that this node proposes when it leads.
    history_bytes: u64,
    pub(super) storage: Storage,
    pub(super) wall_clock: WallClock,
    /// Whether a tick was handled since the last drain.
    ticked: bool,
    last_tick: Moment,
    /// Whether ticks are slowed down because nothing is due.
    rests: bool,
}

impl Upkeep {
    pub(super) fn new(pace: Arc<Pace>, history_bytes: u64, wall_clock: WallClock) -> Self {
        Self {
            pacemaker: Pacemaker::default(),
            timed: Timed::default(),
            renewals: Vec::new(),
            pace,
            history_bytes,
            storage: Storage::default(),
            wall_clock,
            ticked: false,
            last_tick: Moment(0),
            rests: false,
        }
    }

    /// Whether an idle node that a heartbeat has woken should tick now, to save a wake-up soon after.
    pub(super) fn should_tick(&self, clock: &Clock) -> bool {
        self.rests && !self.ticked && clock.now().since(self.last_tick) > LONGEST_REST / 2
    }

    /// After a drain, delays the next tick for as long as the core allows.
    pub(super) fn schedule_tick(&mut self, now: Moment, node: &Node, holds_writes: bool) {
        let ticked = std::mem::take(&mut self.ticked);
        if !ticked && !self.rests {
            return;
        }
        match node.rests_until(now) {
            Some(until) if ticked && self.renewals.is_empty() && !holds_writes => {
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
}

impl RaftActor {
    /// Does the periodic work.
    pub(super) fn tick(&mut self, ctx: &mut Context<Self>) {
        self.upkeep.ticked = true;
        self.upkeep.last_tick = self.view.clock.now();
        self.follow_directory(ctx);
        self.initialize_store(ctx);
        self.propose_clock(ctx);
        self.tend_storage(self.upkeep.last_tick, ctx);
        // Followers save a round trip by counting a majority themselves, if a peer is distant.
        let members = &self.below.peers.members;
        let is_spread = members.ids().any(|peer| self.view.round_trips.is_distant(peer));
        self.absorb(Input::Shortcuts(is_spread && self.view.levels.reach(V0_3, members)), ctx);
        self.report_surroundings(self.view.stopping.load(Ordering::Relaxed), ctx);
        self.absorb(Input::Tick, ctx);
        self.tickets.forget_connections();
        self.below.peers.disconnect_former(|| self.node.status().membership_committed);
        let status = self.node.status();
        self.witness.tick(self.upkeep.last_tick, &status);
        self.view.update(status);
        self.metrics.record_tick(&self.view, self.tickets.len());
        levels::follow_members(&self.view, &self.below.peers.factory.dialler.incarnations);
    }

    /// Gives the core what it needs to choose a successor.
    pub(super) fn report_surroundings(&mut self, is_stopping: bool, ctx: &mut Context<Self>) {
        let surroundings = Surroundings {
            allows_priorities: self.view.levels.reach(V0_3, &self.below.peers.members),
            allows_trouble: self.below.peers.factory.dialler.settings.step_aside
                && self.view.levels.reach(V0_4, &self.below.peers.members),
            trouble: self.view.trouble(),
            is_stopping,
            round_trips: self.view.round_trips.all().into_iter().collect(),
        };
        self.absorb(Input::Surroundings(surroundings), ctx);
    }

    /// On the leader, proposes the store's number and history size once all members support them.
    pub(super) fn initialize_store(&mut self, ctx: &mut Context<Self>) {
        let store = self.view.store();
        let history = self.view.state.mark().history.bound;
        self.view.levels.follow(store, self.node.has_applied_earlier_terms());
        let lacks_number = lacks_number(&self.view);
        let keep = Command::KeepHistory { bytes: self.upkeep.history_bytes };
        let lacks_history =
            history != Some(self.upkeep.history_bytes) && levels::all_read(&keep, &self.view);
        if !(lacks_number || lacks_history)
            || !self.upkeep.pacemaker.founds_store(self.view.clock.now(), self.view.leads(), true)
        {
            return;
        }
        let name = lacks_number.then(|| naming(&self.view));
        let commands = name.into_iter().chain(lacks_history.then_some(keep));
        let commands = commands.map(|command| command.encode()).collect();
        if !self.propose_itself(commands, ctx) {
            self.upkeep.pacemaker.founding_refused();
        }
    }

    /// Returns whether all commands were accepted.
    pub(super) fn propose_itself(&mut self, commands: Vec<Bytes>, ctx: &mut Context<Self>) -> bool {
        let ticketed = commands.into_iter();
        let ticketed = ticketed
            .map(|command| (self.tickets.add(Waiting::Write(Reply::nobody(), None)), command));
        let ticketed: Vec<_> = ticketed.collect();
        let tickets: Vec<Ticket> = ticketed.iter().map(|(ticket, _)| *ticket).collect();
        self.absorb(Input::Propose(ticketed), ctx);
        !self.node.refused().iter().any(|(refused, _)| tickets.contains(refused))
    }

    /// On the leader, advances the cluster's clock while sessions or leases depend on it.
    pub(super) fn propose_clock(&mut self, ctx: &mut Context<Self>) {
        let now = self.view.clock.now();
        self.upkeep.pacemaker.follow(now, self.node.serving_term(), self.upkeep.timed);
        let count = self.upkeep.renewals.len().min(MOST_RENEWED);
        let doubted = usize::from(self.doubts.asks_for_round(now));
        match self.upkeep.pacemaker.due(now, count + doubted) {
            Some(advance_ms) => self.propose_advance(advance_ms, count, ctx),
            None => self.refuse_renewals(),
        }
        self.refuse_doubts(ctx);
    }

    /// Brings the cluster's clock up to date, because clients' commands set their sessions' deadlines
    /// by it.
    pub(super) fn advance_before_commands(&mut self, ctx: &mut Context<Self>) {
        let now = self.view.clock.now();
        self.upkeep.pacemaker.follow(now, self.node.serving_term(), self.upkeep.timed);
        if let Some(advance_ms) = self.upkeep.pacemaker.before_commands(now) {
            self.propose_advance(advance_ms, 0, ctx);
        }
    }

    /// Proposes an advance with the first `count` renewals.
    fn propose_advance(&mut self, advance_ms: u64, count: usize, ctx: &mut Context<Self>) {
        // The advance may end leases, which removes keys. It can follow others that are in flight.
        let soon = Duration::from_millis(advance_ms) + DEFAULT_CLOCK_INTERVAL;
        if self.upkeep.timed.next_end.is_some_and(|end| end <= soon) {
            self.propose_time(ctx);
        }
        let (mut renewed, questions): (Vec<u64>, Vec<Question>) =
            self.upkeep.renewals.drain(..count).unzip();
        renewed.sort_unstable();
        renewed.dedup();
        let command = Command::Clock { advance_ms, renewed }.encode();
        let ticket = self.tickets.add(Waiting::Advance(questions));
        self.doubts.advance_proposed(ticket);
        self.absorb(Input::Propose(vec![(ticket, command)]), ctx);
        if self.node.refused().iter().any(|(refused, _)| *refused == ticket) {
            self.upkeep.pacemaker.advance_refused();
        }
    }

    /// Refuses the pending renewals if this node is not the leader.
    fn refuse_renewals(&mut self) {
        if !self.upkeep.renewals.is_empty() && !self.view.leads() {
            let failure = not_leader(&self.view);
            let renewals = std::mem::take(&mut self.upkeep.renewals);
            Question::refuse_all(renewals.into_iter().map(|(_, question)| question), &failure);
        }
    }
}

/// Whether the store lacks its number, and all members can read the command that gives it one.
fn lacks_number(view: &View) -> bool {
    let plain = Command::NameStore { number: StoreId::UNKNOWN, revision: 0 };
    // An older version cannot load a state that awaits its revision, so no member runs one.
    !view.store().is_known() && (view.backup_revision().is_some() || levels::all_read(&plain, view))
}

/// Draws the number, and reads the clock for a restored store.
fn naming(view: &View) -> Command {
    let revision = view.backup_revision().map_or(0, revision_after);
    Command::NameStore { number: StoreId(levels::draw()), revision }
}

fn revision_after(backup: u64) -> u64 {
    let now_us = unix_us();
    let revision = first_revision(backup, now_us);
    log::info!("raft: raising the restored store's revision from {backup} to {revision}");
    if revision != now_us {
        log::warn!(
            "raft: this machine's clock is wrong or behind the backup's revision, so the revisions \
             may overlap those of another restored cluster: see `restore --revision-jump`"
        );
    }
    revision
}
