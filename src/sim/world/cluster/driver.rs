//! Carries out a replica's effects in the required order, as the actors' threads do. It can crash
//! the node between any two steps.

use std::time::Duration;

use quorate_core::applied_watermark::DurableIn;
use quorate_core::corruption_check;
use quorate_core::replica::{Applied, Apply, Effects, Outcome, Proposal, look_up, recall};
use quorate_protocol::types::{ChangeRefusal, Index, Moment, NodeId, Ticket};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::{self as raft, LogStore, Persist, Refusal, RoleKind};

use super::Cluster;
use super::machine::fingerprint;
use super::process::{Host, Input, Process, Reply, Work};
use crate::coverage::Sometimes;
use crate::facts::Fact;
use crate::host::{Address, Settled};
use crate::plan::Point;
use crate::world::queue::Event;

impl Cluster {
    /// Whether the node's process from `epoch` is running. If it is paused, the event is requeued.
    pub(crate) fn runs(&mut self, id: NodeId, epoch: u64, again: impl FnOnce() -> Event) -> bool {
        let machine = self.machine(id);
        machine.epoch == epoch && machine.is_up() && !self.requeue_if_paused(id, again)
    }

    pub(crate) fn requeue_if_paused(&mut self, id: NodeId, again: impl FnOnce() -> Event) -> bool {
        let until = self.machine(id).paused_until;
        let paused = until > self.now && self.machine(id).is_up();
        if paused {
            self.queue.hold(until, again());
        }
        paused
    }

    pub(crate) fn drain(&mut self, id: NodeId, epoch: u64) {
        if self.runs(id, epoch, || Event::Drain { node: id, epoch }) {
            self.act(id, false);
        }
    }

    /// Drains the replica and carries out its effects. A deadline check without effects is not
    /// reported.
    pub(crate) fn act(&mut self, id: NodeId, only_deadlines: bool) {
        let now = self.now;
        let Some((process, local)) = self.wind(id) else { return };
        process.dirty = false;
        let leased = std::mem::take(&mut process.leased);
        let rested = only_deadlines && process.rests_until.is_some_and(|until| local < until);
        let effects = process.replica.drain(local);
        let settled = std::mem::take(&mut process.replica.host().settled);
        assert!(!(rested && settled.has_effects), "node {id} claimed to be idle, but has effects");
        assert!(
            !process.is_secluded || (effects.messages.is_empty() && effects.persists.is_empty()),
            "node {id} has lost its directory, but sends or writes"
        );
        let begun = process.rests_until.filter(|until| local < *until);
        let goes_on = || Some(begun?.min(process.replica.waits_until(local)?));
        process.rests_until = process.replica.rests_until(local).or_else(goes_on);
        let scheduled = match process.schedule.drained(local, &effects, process.replica.node()) {
            Ok(_) if process.rests_until.is_some_and(|end| process.schedule.is_due_before(end)) => {
                Err("wants no ticks, although a checkpoint will be due".to_owned())
            }
            scheduled => scheduled,
        };
        if let Some(mailbox) = &mut process.mailbox
            && let Err(what) =
                mailbox.timers.drained(local, &effects, &process.replica.node().status())
        {
            self.observer.violated("T1", format!("node {id} {what}"));
        }
        match scheduled {
            Ok(seen) => seen.into_iter().for_each(|what| self.observer.sometimes(what)),
            Err(what) => self.observer.violated("I53", format!("node {id} {what}")),
        }
        let has_answers = !effects.answers.is_empty() || !effects.refused.is_empty();
        if only_deadlines && !settled.has_effects && !has_answers && effects.persists.is_empty() {
            return;
        }
        self.tell_seen(id, false);
        self.cover_leases(id, &leased, &settled.reads);
        if self.ends_at(id, Point::Drained) || !self.carry_out(id, effects, settled) {
            return;
        }
        let Some(process) = &mut self.machine_mut(id).process else { return };
        process.status = process.replica.node().status();
        let status = process.status.clone();
        self.observer.tell(now, &Fact::Drained { node: id, now: local, status: &status });
        self.aim_at_other_leaders(id);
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
    fn carry_out(&mut self, id: NodeId, effects: Effects<Host>, mut settled: Settled) -> bool {
        let Effects { membership, notes, messages, persists, apply, repeats, reads, .. } = effects;
        let Effects { capture, trim, snapshots, install, fetches, renewed, look_up, .. } = effects;
        if let Some(membership) = &membership {
            self.observer.tell(self.now, &Fact::Members { node: id, membership });
            self.upgrade_removed(membership);
        }
        for note in &notes {
            self.observer.note(self.now, id, note);
            self.wellness.note_change(id);
            self.aim_after(id, note);
        }
        let half = messages.len() / 2;
        for (place, (to, message)) in messages.into_iter().enumerate() {
            if place == half && place > 0 && self.ends_at(id, Point::BetweenMessages) {
                return false;
            }
            self.send(id, to, message);
        }
        for persist in persists {
            self.tell_staged(id, &persist);
            if let Some(process) = &mut self.machine_mut(id).process {
                process.handed.push_back(persist);
            }
            if self.ends_at(id, Point::Handed) {
                return false;
            }
            self.begin_sync(id);
        }
        let apply = apply.map(|apply| Work::Apply(apply, std::mem::take(&mut settled.committed)));
        let repeats = (!repeats.is_empty()).then_some(Work::Recall(repeats));
        let capture = capture.then_some(Work::Capture);
        for work in [apply, look_up.map(Work::LookUp), capture, repeats].into_iter().flatten() {
            self.hand_to_state(id, work);
        }
        self.tell_settled(id, settled);
        self.server().ask_state(id, renewed);
        self.server().ask_state(id, reads);
        for (reply, outcome) in effects.answers {
            self.server().answer_write(id, &reply, outcome);
        }
        for (question, failure) in effects.refused {
            self.server().refuse(id, &question, failure);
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

    fn tell_settled(&mut self, node: NodeId, settled: Settled) {
        for ticket in settled.repeats {
            self.observer.tell(self.now, &Fact::Recalled { node, ticket });
        }
        for (ticket, index) in settled.reads {
            self.observer.tell(self.now, &Fact::Released { node, ticket, index });
        }
        for (ticket, why) in settled.refused {
            self.observer.tell(self.now, &Fact::Refused { node, ticket, why });
            if why == Refusal::Change(ChangeRefusal::UnderWay) {
                self.observer.sometimes(Sometimes::ChangeUnderWay);
            }
        }
        for ticket in settled.done {
            self.observer.tell(self.now, &Fact::Done { node, ticket });
        }
    }

    // ---- the log ----

    /// Reports a write when Raft asks for it, even if it reaches the log later.
    pub(crate) fn tell_staged(&mut self, node: NodeId, persist: &Persist) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        if persist.seq > process.staged {
            process.staged = persist.seq;
            self.observer.tell(self.now, &Fact::Staged { node, persist });
        }
    }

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

    pub(crate) fn sync(&mut self, id: NodeId, epoch: u64) {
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
        if let Some(last) = batch.iter().rev().find_map(|persist| persist.entries.last())
            && let Some(Process { mailbox: Some(mailbox), status, .. }) =
                &self.machines[&id].process
        {
            mailbox.cover_old_reports(last.position(), status, &mut self.observer.coverage);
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
        self.feed(id, raft::Input::Persisted { seq });
        self.begin_sync(id);
        self.mark_durable(id);
    }

    /// If no other write is pending, writes the mark that says the last synced batch is durable.
    fn mark_durable(&mut self, id: NodeId) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        if process.syncing.is_empty()
            && let Err(error) = process.wal.mark_durable()
        {
            self.disk_failed(id, &error);
        }
    }

    // ---- the state ----

    pub(crate) fn hand_to_state(&mut self, id: NodeId, work: Work) {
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
    pub(crate) fn work(&mut self, id: NodeId, epoch: u64) {
        if !self.runs(id, epoch, || Event::Apply { node: id, epoch }) {
            return;
        }
        if self.is_frozen(id) {
            let later = self.now + self.plan.knobs.tick_ms * 1_000;
            return self.queue.push(later, Event::Apply { node: id, epoch });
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
            Some(Work::Apply(apply, tickets)) => self.apply(id, apply, tickets),
            Some(Work::Recall(repeats)) => self.recall(id, repeats),
            Some(Work::LookUp(commands)) => {
                let process = self.machine(id).process.as_ref();
                let outcomes = process.map(|process| look_up(&process.state, &commands));
                let outcomes = outcomes.unwrap_or_default();
                let new = self.check_growths(id, &commands, &outcomes);
                self.tell_admission(id, &new);
                self.step(id, Input::LookedUp(outcomes));
            }
            Some(Work::Capture) => self.capture(id),
            Some(Work::Install(state, error)) => self.install(id, *state, error),
            None => {}
        }
    }

    fn recall(&mut self, id: NodeId, repeats: Vec<Proposal<Reply>>) {
        let Some(process) = &self.machine(id).process else { return };
        let mut answers = Vec::new();
        let unanswered = recall(&process.state, repeats, |reply, it| answers.push((reply, it)));
        for (reply, outcome) in answers {
            self.server().answer_write(id, &reply, outcome);
        }
        if !unanswered.is_empty() {
            self.step(id, Input::ProposeAgain(unanswered));
        }
    }

    fn apply(&mut self, id: NodeId, apply: Apply<Reply>, tickets: Vec<(Index, Ticket)>) {
        let Apply { entries, waiting } = apply;
        let now = Moment(self.now);
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let clock = process.state.summary().clock_ms;
        let mut waiting = waiting.into_iter().peekable();
        let mut tickets = tickets.into_iter().peekable();
        let mut answers = Vec::new();
        let half = entries.len() / 2;
        for (place, entry) in entries.iter().enumerate() {
            if place == half && place > 0 && self.ends_at(id, Point::BetweenApplies) {
                return;
            }
            self.go_wrong_if_due(id, entry);
            let items = self.items_before(id, entry);
            let Some(process) = &mut self.machine_mut(id).process else { return };
            let result = process.state.apply(entry);
            if entry.index.0.is_multiple_of(corruption_check::stride(entries.len())) {
                process.shared.comparison.record(entry.index, process.hash());
            }
            process.relays.applied(now, entry, result.as_ref());
            if let Some((mailbox, result)) = process.mailbox.as_mut().zip(result.as_ref()) {
                mailbox.applied.push((entry.clone(), result.clone()));
            }
            let hash = fingerprint(&process.state);
            let waiter = waiting.next_if(|(index, _)| *index <= entry.index);
            let ticket = tickets.next_if(|(index, _)| *index <= entry.index).map(|(_, it)| it);
            let conn = waiter.as_ref().and_then(|(_, reply)| reply.connection());
            if conn.is_some_and(|(conn, _)| process.held_up.remove(conn)) {
                self.observer.sometimes(Sometimes::CameAgain);
            }
            let result_ref = result.as_ref();
            if let Some(items) = items {
                self.check_items(id, entry, result_ref, items);
            }
            let fact = Fact::Applied { node: id, entry, waiter: ticket, result: result_ref, hash };
            self.observer.tell(self.now, &fact);
            if entry.index.0 > self.executed {
                self.executed += 1;
                self.first_applied.iter_mut().for_each(|entries| entries.push(entry.clone()));
                self.check_sizes(id);
                self.tell_history(id);
                self.remember_write(entry);
            }
            if let Some((index, reply)) = waiter {
                assert!(index == entry.index, "a waiter of index {index} was skipped");
                let none = || Err(Failure::new(ErrorCode::Internal, "no command"));
                answers.push((reply, Outcome::at(index, result.unwrap_or_else(none))));
            }
        }
        if self.ends_at(id, Point::Applied) {
            return;
        }
        self.applied(id, clock, answers);
    }

    pub(crate) fn applied(&mut self, id: NodeId, clock_ms: u64, answers: Vec<(Reply, Outcome)>) {
        self.show_state(id, DurableIn::Log);
        for (reply, outcome) in answers {
            self.server().answer_write(id, &reply, outcome);
        }
        let Some(process) = &self.machine(id).process else { return };
        // With gateways, every batch counts as costly, so that checkpoints are also due by time.
        let took =
            if process.mailbox.is_some() { Duration::from_millis(20) } else { self.batch_cost(id) };
        let applied = Applied::of(&process.state, clock_ms, took);
        self.server().answer_relayed(id);
        self.server().answer_reads(id);
        self.server().publish(id);
        self.spill(id);
        self.step(id, Input::Applied(applied));
    }
}

impl Process {
    /// Writes and syncs the current batch.
    pub(crate) fn write(&mut self) -> Result<(), quorate_protocol::store::StoreError> {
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

    pub(crate) fn has_unwritten_truncation(&self) -> bool {
        self.syncing.iter().chain(&self.handed).any(|persist| persist.truncate_from.is_some())
    }
}

fn has_changes(persist: &Persist) -> bool {
    let Persist { hard_state, reset, truncate_from, entries, .. } = persist;
    hard_state.is_some() || reset.is_some() || truncate_from.is_some() || !entries.is_empty()
}
