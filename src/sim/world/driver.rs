//! Carries out a core's effects in the required order. This simulates `RaftActor`, `LogStoreActor`
//! and `StateMachineActor`, and can crash the node between any two steps.

use quorate_core::raft::{Apply, Effects, Input, Persist, RoleKind};
use quorate_core::store::LogStore;
use quorate_core::types::{Index, Moment, NodeId, Ticket};
use quorate_core::wire::client::{ErrorCode, Failure, OpResult};

use super::World;
use super::machine::fingerprint;
use super::process::{Process, Waiting, Work};
use super::queue::Event;
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::plan::Point;

impl World {
    /// Gives an input to a running node and schedules a drain, which later inputs may share.
    pub(super) fn feed(&mut self, id: NodeId, input: Input) {
        let expedites = self.should_expedite(id, &input);
        let now = self.now;
        let drain_us = self.plan.knobs.drain_us;
        let window = self.plan.knobs.window;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let at = (now + drain_us * machine.slow).max(machine.paused_until);
        let epoch = machine.epoch;
        let Some(process) = &mut machine.process else { return };
        process.node.step(local, input);
        if expedites {
            process.node.step(local, Input::Expedite);
        }
        process.note_refused(window);
        if !process.dirty {
            process.dirty = true;
            self.queue.push(at, Event::Drain { node: id, epoch });
        }
    }

    /// Whether the node's process from `epoch` is running. If it is paused, the event is requeued.
    pub(super) fn runs(&mut self, id: NodeId, epoch: u64, again: impl FnOnce() -> Event) -> bool {
        let machine = self.machine(id);
        machine.epoch == epoch && machine.is_up() && !self.requeue_if_paused(id, again)
    }

    pub(super) fn requeue_if_paused(&mut self, id: NodeId, again: impl FnOnce() -> Event) -> bool {
        let until = self.machine(id).paused_until;
        let paused = until > self.now && self.machine(id).is_up();
        if paused {
            self.queue.hold(until, again());
        }
        paused
    }

    pub(super) fn tick(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Tick { node: id, epoch }) {
            return;
        }
        let next = self.now + self.plan.knobs.tick_ms * 1_000;
        self.queue.push(next, Event::Tick { node: id, epoch });
        if !self.silent {
            self.follow_members(id);
            self.repeat_capacity(id);
            self.found_store(id);
            self.propose_clock(id);
            self.tick_as_leader(id);
            self.try_shortcuts(id);
            self.report_surroundings(id);
        }
        self.tend_watches(id);
        self.tend_relays(id);
        let now = self.now;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return };
        process.node.step(local, Input::Tick);
        if !process.dirty {
            self.act(id, true);
        }
    }

    pub(super) fn drain(&mut self, id: NodeId, epoch: u64) {
        if self.runs(id, epoch, || Event::Drain { node: id, epoch }) {
            if self
                .machine(id)
                .process
                .as_ref()
                .is_some_and(|it| !it.renewals.is_empty() || it.doubts.needs_round())
            {
                self.propose_clock(id);
            }
            self.act(id, false);
        }
    }

    /// Drains the core and carries out its effects. A deadline check without effects is not
    /// reported.
    fn act(&mut self, id: NodeId, only_deadlines: bool) {
        let now = self.now;
        let window = self.plan.knobs.window;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return };
        process.dirty = false;
        let leased = std::mem::take(&mut process.leased);
        let rested = only_deadlines && process.rests_until.is_some_and(|until| local < until);
        let effects = process.node.drain(local);
        assert!(
            !rested || effects.is_empty(),
            "node {id} claimed to be idle, but has effects: {effects:?}"
        );
        process.rests_until = process.node.rests_until(local);
        process.note_drained(&effects.refused, window);
        if only_deadlines && effects.is_empty() {
            return;
        }
        self.cover_leases(id, &leased, &effects.reads);
        if self.ends_at(id, Point::Drained) || !self.carry_out(id, effects) {
            return;
        }
        let Some(process) = &mut self.machine_mut(id).process else { return };
        process.status = process.node.status();
        let status = process.status.clone();
        self.observer.tell(now, &Fact::Drained { node: id, now: local, status: &status });
    }

    /// Counts coverage: a leader with peers can approve a read at once only under a read lease.
    fn cover_leases(&mut self, id: NodeId, leased: &[Ticket], reads: &[(Ticket, Index)]) {
        let Some(status) = self.machine(id).status() else { return };
        if status.role != RoleKind::Leader || status.followers.is_empty() {
            return;
        }
        for ticket in leased {
            let held = reads.iter().any(|(allowed, _)| allowed == ticket);
            let what = if held { Sometimes::LeaseRead } else { Sometimes::LeaseNotHeld };
            self.observer.sometimes(what);
        }
    }

    /// Carries out the effects. Returns whether the node is still running.
    fn carry_out(&mut self, id: NodeId, effects: Effects) -> bool {
        let Effects { messages, persist, apply, reads, refused, notes, .. } = effects;
        let Effects { done, capture, trim, snapshots, install, membership, fetches, .. } = effects;
        if let Some(membership) = &membership {
            self.observer.tell(self.now, &Fact::Members { node: id, membership });
            self.upgrade_removed(membership);
        }
        for note in &notes {
            self.observer.note(self.now, id, note);
        }
        let half = messages.len() / 2;
        for (place, (to, message)) in messages.into_iter().enumerate() {
            if place == half && place > 0 && self.ends_at(id, Point::BetweenMessages) {
                return false;
            }
            self.send(id, to, message);
        }
        if let Some(persist) = persist {
            self.observer.tell(self.now, &Fact::Staged { node: id, persist: &persist });
            if let Some(process) = &mut self.machine_mut(id).process {
                process.handed.push_back(persist);
            }
            if self.ends_at(id, Point::Handed) {
                return false;
            }
            self.begin_sync(id);
        }
        if let Some(apply) = apply {
            let doubted = self.covered_doubts(id, &apply);
            self.hand_to_state(id, Work::Apply(apply));
            doubted.into_iter().for_each(|count| self.hand_to_state(id, Work::LookUp(count)));
        }
        if !effects.repeats.is_empty() {
            self.hand_to_state(id, Work::Recall(effects.repeats));
        }
        for (ticket, index) in reads {
            self.observer.tell(self.now, &Fact::Released { node: id, ticket, index });
            self.read_at(id, ticket, index);
        }
        for (ticket, why) in refused {
            self.observer.tell(self.now, &Fact::Refused { node: id, ticket, why });
            self.refuse(id, ticket, why);
        }
        self.answer_held_up(id);
        for ticket in done {
            self.observer.tell(self.now, &Fact::Done { node: id, ticket });
            if let Some(process) = &mut self.machine_mut(id).process {
                process.tickets.remove(&ticket);
            }
        }
        if capture {
            self.hand_to_state(id, Work::Capture);
        }
        if trim.is_some_and(|to| !self.trim(id, to)) {
            return false;
        }
        fetches.into_iter().for_each(|fetch| self.fetch(id, fetch));
        if let (Some(targets), Some(process)) = (snapshots, &mut self.machine_mut(id).process) {
            process.targets = targets;
        }
        if install.is_some_and(|install| !self.judged(id, install)) {
            return false;
        }
        self.send_snapshots(id);
        true
    }

    // ---- the log ----

    fn begin_sync(&mut self, id: NodeId) {
        let now = self.now;
        let disks = self.plan.disks.clone();
        let (extra, _) = self.plan.extra_delays_us(now);
        let machine = self.machine_mut(id);
        let slow = machine.chance.millionths(disks.slow_millionths);
        let takes = disks.sync_us + machine.chance.around(disks.jitter_us);
        let takes = if slow { takes * 100 } else { takes };
        let (epoch, stalled_until) = (machine.epoch, machine.stalled_until);
        let Some(process) = &mut machine.process else { return };
        if process.syncing.is_empty() && !process.handed.is_empty() {
            // The log does not sync a batch that only has messages, such as a refused vote.
            let extra = if process.handed.iter().any(has_changes) { extra } else { 0 };
            let at = (now + takes + extra).max(stalled_until);
            process.syncing = process.handed.drain(..).collect();
            self.queue.push(at, Event::Sync { node: id, epoch });
        }
    }

    pub(super) fn sync(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Sync { node: id, epoch }) {
            return;
        }
        let until = self.machine(id).stalled_until;
        if until > self.now {
            return self.queue.push(until, Event::Sync { node: id, epoch });
        }
        if self.ends_at(id, Point::InSync) {
            return;
        }
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let written = process.write();
        if let Err(error) = written {
            return self.disk_failed(id, &error);
        }
        let batch = std::mem::take(&mut process.syncing);
        self.promise(id, batch);
    }

    /// After a sync, sends the messages that waited for it and then notifies the core.
    fn promise(&mut self, id: NodeId, batch: Vec<Persist>) {
        for persist in &batch {
            self.observer.tell(self.now, &Fact::Durable { node: id, persist });
        }
        if self.ends_at(id, Point::Synced) {
            return;
        }
        let seq = batch.last().map_or(0, |persist| persist.seq);
        let promises: Vec<_> = batch.into_iter().flat_map(|persist| persist.then).collect();
        let half = promises.len() / 2;
        for (place, (to, message)) in promises.into_iter().enumerate() {
            if place == half && place > 0 && self.ends_at(id, Point::BetweenPromises) {
                return;
            }
            self.send(id, to, message);
        }
        if self.ends_at(id, Point::Promised) {
            return;
        }
        self.feed(id, Input::Persisted { seq });
        self.begin_sync(id);
        self.vouch(id);
    }

    /// If no other write is pending, writes the mark that says the last synced batch is durable.
    fn vouch(&mut self, id: NodeId) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        if process.syncing.is_empty()
            && let Err(error) = process.wal.vouch()
        {
            self.disk_failed(id, &error);
        }
    }

    // ---- the state ----

    pub(super) fn hand_to_state(&mut self, id: NodeId, work: Work) {
        let now = self.now;
        let apply_us = self.plan.knobs.apply_us;
        let machine = self.machine_mut(id);
        let at = now + apply_us * machine.slow;
        let epoch = machine.epoch;
        let Some(process) = &mut machine.process else { return };
        process.work.push_back(work);
        if process.work.len() == 1 {
            self.queue.push(at, Event::Apply { node: id, epoch });
        }
    }

    /// Runs the state machine's next piece of work.
    pub(super) fn work(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Apply { node: id, epoch }) {
            return;
        }
        let now = self.now;
        let apply_us = self.plan.knobs.apply_us;
        let machine = self.machine_mut(id);
        let at = now + apply_us * machine.slow;
        let Some(process) = &mut machine.process else { return };
        let work = process.work.pop_front();
        if !process.work.is_empty() {
            self.queue.push(at, Event::Apply { node: id, epoch });
        }
        match work {
            Some(Work::Apply(apply)) => self.apply(id, apply),
            Some(Work::Recall(repeats)) => {
                for (ticket, command) in repeats {
                    self.recall(id, ticket, command);
                }
            }
            Some(Work::LookUp(count)) => self.look_up(id, count),
            Some(Work::Capture) => self.capture(id),
            Some(Work::Install(state)) => self.install(id, *state),
            None => {}
        }
    }

    fn apply(&mut self, id: NodeId, apply: Apply) {
        let Apply { entries, waiting } = apply;
        let now = Moment(self.now);
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let clock = process.state.summary().clock_ms;
        let mut waiting = waiting.into_iter().peekable();
        let mut answers: Vec<(Ticket, Index, OpResult)> = Vec::new();
        let half = entries.len() / 2;
        for (place, entry) in entries.iter().enumerate() {
            if place == half && place > 0 && self.ends_at(id, Point::BetweenApplies) {
                return;
            }
            let Some(process) = &mut self.machine_mut(id).process else { return };
            let result = process.state.apply(entry);
            process.relays.applied(now, entry, result.as_ref());
            let hash = fingerprint(&process.state);
            let waiter = waiting.next_if(|(index, _)| *index <= entry.index);
            let ticket = waiter.map(|(_, ticket)| ticket);
            let result_ref = result.as_ref();
            let fact = Fact::Applied { node: id, entry, waiter: ticket, result: result_ref, hash };
            self.observer.tell(self.now, &fact);
            if entry.index.0 > self.executed_at.len() as u64 {
                self.executed_at.push(self.now);
                self.tell_history(id);
            }
            if let Some((index, ticket)) = waiter {
                assert!(index == entry.index, "a waiter of index {index} was skipped");
                let none = || Err(Failure::new(ErrorCode::Internal, "no command"));
                answers.push((ticket, index, result.unwrap_or_else(none)));
            }
        }
        if self.ends_at(id, Point::Applied) {
            return;
        }
        self.applied(id, clock, answers);
    }

    fn applied(&mut self, id: NodeId, clock: u64, answers: Vec<(Ticket, Index, OpResult)>) {
        self.raise_floor(id);
        for (ticket, index, result) in answers {
            self.answer_write(id, ticket, index, result);
        }
        let now = self.now;
        let machine = self.machine_mut(id);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return };
        if process.state.summary().clock_ms != clock {
            process.pacemaker.applied_clock(local, process.state.position().term);
        }
        let index = process.state.applied();
        self.answer_relayed(id);
        self.answer_reads(id);
        self.publish(id);
        self.spill(id);
        self.feed(id, Input::Applied { index });
    }

    /// Answers the reads whose index has now been applied.
    pub(super) fn answer_reads(&mut self, id: NodeId) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let later = process.reads.split_off(&process.state.answerable().next());
        let ready = std::mem::replace(&mut process.reads, later);
        for question in ready.into_values().flatten() {
            self.answer_read(id, &question);
        }
    }
}

impl Process {
    pub(super) fn ticket(&mut self, waiting: Waiting) -> Ticket {
        self.next_ticket += 1;
        let ticket = Ticket(self.next_ticket);
        self.tickets.insert(ticket, waiting);
        ticket
    }

    /// Writes and syncs the current batch.
    pub(super) fn write(&mut self) -> Result<(), quorate_core::store::StoreError> {
        for persist in &self.syncing {
            persist.stage(&mut self.wal)?;
        }
        if !self.handed.iter().any(|persist| persist.truncate_from.is_some())
            && let Some(to) = self.trim_after.take()
        {
            self.wal.trim(to)?;
        }
        self.wal.make_durable()
    }

    pub(super) fn has_unwritten_truncation(&self) -> bool {
        self.syncing.iter().chain(&self.handed).any(|persist| persist.truncate_from.is_some())
    }
}

fn has_changes(persist: &Persist) -> bool {
    let Persist { hard_state, reset, truncate_from, entries, .. } = persist;
    hard_state.is_some() || reset.is_some() || truncate_from.is_some() || !entries.is_empty()
}
