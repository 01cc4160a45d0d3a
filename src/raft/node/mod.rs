//! One member of the cluster. `step` routes each input to the part that handles it, and `drain` runs
//! the parts in order. Only this folder sees all of them.

mod handlers;
mod queries;
mod receive;
#[cfg(test)]
mod test_access;

use std::time::Duration;

use crate::caught_up::CaughtUp;
use crate::config::{Boot, Config};
use crate::early_commits::EarlyCommits;
use crate::effects::{Apply, Effects, Input};
use crate::election::ElectionState;
use crate::events::{Note, StepDownReason};
use crate::follower_reads::FollowerReads;
use crate::inability::Outage;
use crate::leader::duplicates::Proposal;
use crate::leader::replication::Replication;
use crate::links::Links;
use crate::log::Log;
use crate::log::applying::Applying;
use crate::log::checkpoints::Checkpoints;
use crate::log::disk::Disk;
use crate::log::lagging_members::LaggingMembers;
use crate::log::store::Fetched;
use crate::message::{AppendOutcome, Message};
use crate::outbox::Outbox;
use crate::random::Random;
use crate::role::Role;
use crate::shortcut::Shortcut;
use crate::state::RaftState;
use crate::succession::Succession;
use crate::succession::state_pace::StatePace;
use crate::succession::transfers::Handover;
use crate::types::{Change, Index, Moment, NodeId, Position, Ticket};
use crate::write_delay::{PAUSE, WriteDelay};

/// One member of a Raft group.
///
/// **Call `step` with any number of inputs, then call `drain` and perform all the effects that it
/// returns, in order.** Neither call can fail, and neither uses a clock, a disk, a socket or
/// outside randomness.
#[derive(Clone, Debug)]
pub struct Node {
    config: Config,
    random: Random,
    out: Outbox,
    last_drain: Moment,

    // Consensus.
    state: RaftState,
    role: Role,
    election: ElectionState,
    links: Links,
    follower_reads: FollowerReads,
    early_commits: EarlyCommits,

    // The way of an entry to the disk, to the state machine, and out of the log.
    disk: Disk,
    applying: Applying,
    checkpoints: Checkpoints,
    lagging: LaggingMembers,

    // Who should lead and serve. Safety depends on none of these.
    succession: Succession,
    handover: Handover,
    write_delay: WriteDelay,
    state_pace: StatePace,
    caught_up: CaughtUp,
    outage: Outage,
}

impl Node {
    /// Creates a node from recovered data. It starts as a follower and waits a full election
    /// timeout before it campaigns.
    ///
    /// # Panics
    /// If the recovered data is inconsistent: the log has a gap or a falling term, or is newer than
    /// the node's term.
    #[must_use]
    pub fn new(config: Config, boot: Boot, now: Moment) -> Self {
        let checkpoint = boot.state.index;
        let members = boot.state_membership;
        let log = Log::recovered(boot.base, boot.settled, members, boot.unloaded, boot.entries);
        let state = RaftState::new(config.id, boot.hard_state, log, checkpoint);
        let mut random = Random::new(config.seed);
        Self {
            out: Outbox::default(),
            last_drain: now,
            role: Role::Follower { leader: None },
            election: ElectionState::new(now, &config, &state, &mut random),
            links: Links::default(),
            follower_reads: FollowerReads::default(),
            early_commits: EarlyCommits::default(),
            disk: Disk::new(state.hard_state(), state.last_index(), now),
            applying: Applying::new(checkpoint, state.log()),
            checkpoints: Checkpoints::at(checkpoint),
            lagging: LaggingMembers::new(),
            succession: Succession::default(),
            handover: Handover::default(),
            write_delay: WriteDelay::new(&state),
            state_pace: StatePace::default(),
            caught_up: CaughtUp::default(),
            outage: Outage::starting(now, state.term()),
            config,
            random,
            state,
        }
    }

    /// Handles one input. The next `drain` returns its effects.
    ///
    /// # Panics
    /// When a rule of safety is broken: a second leader in a term, a conflict at or below the
    /// commit index, an acknowledgement beyond the log.
    pub fn step(&mut self, now: Moment, input: Input) {
        match input {
            Input::Tick => {}
            Input::Received { from, message } => self.received(now, from, message),
            Input::Arriving { from } => self.bytes_arrive(now, from),
            Input::Propose(commands) => {
                self.propose(commands.into_iter().map(|(ticket, command)| (ticket, command, None)));
            }
            Input::ProposeOnce(proposals) => self.propose(proposals),
            Input::Read(tickets) => self.read(tickets),
            Input::LeaseRead(tickets) => self.lease_read(now, tickets),
            Input::Persisted { seq } => self.persisted(now, seq),
            Input::Applied { index } => {
                self.applying.set_applied(index);
                self.trimmer().free_memory();
            }
            Input::Connected { peer } => self.connected(peer),
            Input::Disconnected { peer } => self.disconnected(peer),
            Input::Silenced { peer } => self.silenced(now, peer),
            Input::Advertised { node, address } => self.advertised(node, address),
            Input::StepDown => self.step_down_as_asked(now),
            Input::ChangeMembers { ticket, changes, force } => {
                self.change_members(now, ticket, &changes, force);
            }
            Input::TransferLeadership { ticket, to } => match self.transfers() {
                Some(mut transfers) => transfers.asked(now, ticket, to),
                None => self.redirect([ticket]),
            },
            Input::Checkpoint => self.checkpoints.request(),
            Input::CheckpointDamaged => self.checkpoints.replace_damaged(),
            Input::LogDamaged(through) => self.log_damaged(through),
            Input::CaptureFailed => self.checkpoints.capture_failed(),
            Input::Captured { position, rest, state_bytes } => {
                self.captured(now, position.index, rest, state_bytes);
            }
            Input::Fetched { peer, after, found } => self.fetched(now, peer, after, found),
            Input::ShortOfSpace(is_short) => {
                self.lagging.set_short_of_space(is_short);
                self.succession.set_short_of_space(is_short);
                self.trimmer().trim_kept_entries(now);
            }
            Input::Committed(position) => self.state.commit_reported(position),
            Input::Shortcuts(is_on) => self.early_commits.take_shortcuts(is_on),
            Input::Expedite if self.leads() => {
                self.early_commits.expedite(&self.config, &self.state);
            }
            Input::Expedite => {}
            Input::Surroundings(current) => self.succession.set_surroundings(current),
            Input::StateSilent(is_silent) => self.state_pace.set_silent(is_silent),
            Input::Trust(trust) => self.applying.set_trust(trust),
            Input::SnapshotStarted { peer, index } => {
                self.replicate(|it| it.snapshot_started(peer, index));
            }
            Input::SnapshotSent { peer, index } => {
                self.replicate(|it| it.snapshot_sent(peer, index));
            }
            Input::SnapshotFailed { peer } => self.replicate(|it| it.snapshot_failed(peer)),
            Input::SnapshotComes => self.applying.chunk_arrived(now),
            Input::SnapshotReceived { position, membership } => {
                let Self { applying, state, role, out, .. } = self;
                applying.snapshot_received(position, membership, state, role, out);
            }
            Input::Installed { position, rest } => self.installed(now, position, rest),
        }
    }

    /// Checks the deadlines and returns the effects of all inputs since the last drain.
    ///
    /// # Panics
    /// In the same cases as `step`.
    pub fn drain(&mut self, now: Moment) -> Effects {
        self.check_deadlines(now);
        self.succession.track_leadership(now, &self.config, &self.state, &self.role);
        self.check_state_machine(now);
        self.lead(now);
        self.handover.check(now, self.role.known_leader(self.state.id()), &mut self.out);
        self.commit_early();
        self.caught_up.sample(now, self.config.heartbeat, self.state.commit());
        self.ask_read_index(now);
        if !self.disk.holds(self.state.hard_state()) {
            // No message of a term may be sent before the term is durable.
            self.out.hold_until_durable();
        }
        let persist = self.disk.persist(now, &self.state, &mut self.out);
        let apply = self.apply(now);
        self.applying.unload_backlog(&self.config, &mut self.state);
        let capture = self.checkpoints.begin_if_due(now, &self.config, &self.state, &self.applying);
        let snapshots = self.lagging.report_snapshots(self.snapshots_due());
        let leader = self.role.as_leader_mut();
        let repeats = leader.map_or_else(Vec::new, |it| it.release_repeats(now, &self.applying));
        self.check_order();
        Effects { persist, apply, capture, snapshots, repeats, ..self.out.take() }
    }

    // ---- requests ----

    fn propose(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        let Self { role, config, state, applying, out, .. } = self;
        match role.as_leader_mut() {
            Some(leader) => leader.propose(proposals, config, state, applying, out),
            None => self.redirect(proposals.into_iter().map(|(ticket, ..)| ticket)),
        }
    }

    /// Queues reads for a leader's next round, or for a follower's next ReadIndex request.
    fn read(&mut self, tickets: Vec<Ticket>) {
        match &mut self.role {
            Role::Leader(leader) => leader.reads_mut().queue(tickets),
            Role::Follower { leader: Some(_) } => self.follower_reads.queue(tickets),
            Role::Follower { leader: None }
            | Role::PreCandidate { .. }
            | Role::Candidate { .. } => {
                self.redirect(tickets);
            }
        }
    }

    /// Answers reads at once if the read lease is valid, and otherwise queues them as usual.
    fn lease_read(&mut self, now: Moment, tickets: Vec<Ticket>) {
        if !self.was_paused(now) && self.heartbeats().is_some_and(|it| it.hold_lease(now)) {
            self.out.release_reads(tickets, self.state.commit());
        } else {
            self.read(tickets);
        }
    }

    fn change_members(&mut self, now: Moment, ticket: Ticket, changes: &[Change], force: bool) {
        match self.member_changes() {
            Some(mut members) if force => members.force(now, ticket, changes),
            Some(mut members) => members.start(now, ticket, changes),
            None => self.redirect([ticket]),
        }
    }

    /// Refuses requests that only a leader can serve.
    fn redirect(&mut self, tickets: impl IntoIterator<Item = Ticket>) {
        self.out.refuse(tickets, self.role.redirection());
    }

    /// Steps down and answers pending requests, because the process is about to stop.
    fn step_down_as_asked(&mut self, now: Moment) {
        if self.leads() {
            self.election().step_down(now, StepDownReason::Asked);
        }
        self.handover.fail(&mut self.out);
    }

    // ---- connections ----

    /// Handles a new connection to a peer. Messages on the old one may be lost, so a leader probes
    /// the peer and a candidate repeats its unanswered vote request.
    fn connected(&mut self, peer: NodeId) {
        self.links.connect(peer);
        self.replicate(|it| it.connected(peer));
        self.election().ask_for_vote(peer);
    }

    fn disconnected(&mut self, peer: NodeId) {
        self.links.disconnect(peer);
        self.replicate(|it| it.disconnected(peer));
    }

    fn silenced(&mut self, now: Moment, peer: NodeId) {
        self.links.silence(peer);
        self.succession.silence(peer);
        self.election().peer_silenced(now, peer);
    }

    /// Records a member's own word on its address. Other nodes are ignored, which bounds the memory.
    fn advertised(&mut self, node: NodeId, address: String) {
        if node == self.state.id() || self.state.membership().member(node).is_some() {
            self.links.advertise(node, address);
        }
    }

    /// Does this work if the node leads.
    fn replicate(&mut self, work: impl FnOnce(&mut Replication<'_>)) {
        if let Some(mut replication) = self.replication() {
            work(&mut replication);
        }
    }

    // ---- the disk ----

    /// Records that this `Persist` and all earlier ones are durable. Only now does a candidate
    /// count its own vote, or a leader its own copy of the entries.
    fn persisted(&mut self, now: Moment, seq: u64) {
        while let Some(write) = self.disk.complete_oldest(now, seq) {
            if let Some(took) = write.hard_state_took {
                self.election().hard_state_stored(now, took);
            }
            self.state.log_mut().set_durable(write.last);
        }
        match &mut self.role {
            Role::Candidate { .. } => self.election().count_own_vote(now),
            Role::Leader(leader) => leader.advance_commit(&mut self.state, &mut self.out),
            Role::Follower { .. } | Role::PreCandidate { .. } => {}
        }
    }

    fn fetched(&mut self, now: Moment, peer: NodeId, after: Index, found: Option<Fetched>) {
        if peer == self.state.id() {
            self.applying.loaded(self.state.log(), after, found);
        } else {
            self.replicate(|it| it.fetched(now, peer, after, found));
        }
    }

    /// Handles a durable checkpoint: the log may now drop the entries that it covers.
    fn captured(&mut self, now: Moment, last: Index, rest: Duration, state_bytes: u64) {
        assert!(last <= self.applying.handed(), "a checkpoint of what was not handed out");
        self.checkpoints.captured(last, state_bytes);
        self.checkpoints.rest(now, &self.config, last, rest);
        self.trimmer().trim(now);
    }

    /// Covers the damaged entries with a checkpoint, and then trims them. They are not kept for
    /// lagging members, which get a snapshot instead.
    fn log_damaged(&mut self, through: Index) {
        let is_settled = through <= self.applying.applied().min(self.disk.handed_last());
        if !is_settled || self.applying.awaits_state(self.state.log()) {
            return;
        }
        if through <= self.checkpoints.newest() {
            self.trimmer().trim_through(through);
        } else if !self.checkpoints.is_capturing() {
            self.checkpoints.request();
        }
    }

    /// Handles an installed snapshot, which is now this node's checkpoint and state. The log is
    /// kept if it contains the snapshot's last entry, and discarded otherwise (Raft §7).
    fn installed(&mut self, now: Moment, position: Position, rest: Duration) {
        let membership = self.applying.installed(position);
        assert!(!self.leads(), "a leader installs a snapshot");
        // The snapshot may arrive before any message of its term, and the log must never be newer
        // than the node's term.
        if position.term > self.state.term() {
            self.election().follow(now, position.term, None);
        }
        let keeps_log = self.state.log().term_at(position.index) == Some(position.term);
        if keeps_log {
            self.lagging.trim_soon();
        } else {
            self.state.discard_log(position);
            self.disk.reset(position);
        }
        self.state.build_on_snapshot(position.index, membership);
        self.state.adopt_membership(&mut self.out);
        self.checkpoints.installed(position.index);
        self.checkpoints.rest(now, &self.config, position.index, rest);
        self.out.note(Note::Installed { position, reset: !keeps_log });
        if let Some(leader) = self.role.followed() {
            let (term, outcome) = (self.state.term(), AppendOutcome::Accepted(position.index));
            let reply = Message::AppendEntriesReply { term, prev: Index(0), outcome };
            self.out.send_when_durable(leader, reply);
        }
    }

    // ---- the steps of a drain ----

    /// Whether the gap since the last drain is so long that this process must have been paused.
    fn was_paused(&self, now: Moment) -> bool {
        now.since(self.last_drain) > self.config.election_timeout / 2
    }

    /// Checks the timers. A process that was paused gets time to read its sockets before it suspects
    /// other nodes.
    fn check_deadlines(&mut self, now: Moment) {
        let (was_paused, gap) = (self.was_paused(now), now.since(self.last_drain));
        self.last_drain = now;
        // The disk could not have answered during a pause. A leader's lag behind its followers
        // still counts, because a disk that was slow before the pause must not seem healthy after
        // it.
        if was_paused || gap > PAUSE {
            self.disk.resume(now);
            self.state_pace.skip(gap);
        }
        self.write_delay.measure(now, &self.config, &self.state);
        self.disk.note_stored_elsewhere(now, self.stored_elsewhere());
        self.outage = self.symptoms().outage_at(now);
        if was_paused {
            self.outage = Outage::starting(now, self.state.term());
            self.election().resume(now);
            if let Some(leader) = self.role.as_leader_mut() {
                leader.resume(now, &self.config);
            }
        }
        if self.leads() {
            self.check_leadership(now);
        } else if now >= self.election.timer().deadline() {
            if self.candidacy().may_campaign(now) {
                self.election().ask_pre_votes(now);
            } else {
                self.election().sit_out(now);
            }
        }
    }

    /// The last entry that another voter is known to have stored.
    fn stored_elsewhere(&self) -> Index {
        let Some(leader) = self.role.as_leader() else { return self.caught_up.known() };
        let voters = leader.followers().filter(|(id, _)| self.state.membership().votes(*id));
        voters.map(|(_, progress)| progress.match_index).max().unwrap_or_default()
    }

    /// Steps down if the local disk has stalled, or no quorum answers.
    fn check_leadership(&mut self, now: Moment) {
        let leader = self.role.as_leader();
        if self.stalled_disk().is_some_and(|disk| disk.ends_leadership(now)) {
            self.election().step_down(now, StepDownReason::DiskStalled);
        } else if leader.is_some_and(|it| it.has_lost_quorum(now, &self.config, &self.state)) {
            self.election().step_down(now, StepDownReason::NoQuorum);
        }
    }

    /// Times the state machine, and hands leadership over if it is stuck.
    fn check_state_machine(&mut self, now: Moment) {
        self.state_pace.measure(now, &self.applying);
        if !self.state_pace.needs_comparing(now, &self.config, &self.succession) {
            return;
        }
        if let Some(mut transfers) = self.transfers() {
            transfers.give_way_if_stuck(now);
        } else if self.election.timer().hears_a_leader(now, &self.config, &self.role) {
            self.state_pace.compare_with_leader(now);
        } else {
            self.state_pace.await_leader(now, &self.config);
        }
    }

    /// A leader's part of the drain.
    fn lead(&mut self, now: Moment) {
        let Some(leader) = self.role.as_leader_mut() else { return };
        if self.applying.has_wrong_state() && self.state.commit() == self.state.last_index() {
            return self.leave(now, StepDownReason::WrongState);
        }
        if self.state.other_voters().is_empty() {
            leader.advance_commit(&mut self.state, &mut self.out);
        }
        if self.has_led_through_own_removal(now) {
            return self.leave(now, StepDownReason::Removed);
        }
        if let Some(mut members) = self.member_changes() {
            members.advance(now);
        }
        if let Some(mut transfers) = self.transfers() {
            transfers.drive(now);
        }
        self.send_heartbeats(now);
        self.replicate(|it| it.send_appends(now));
        if let Some(mut heartbeats) = self.heartbeats() {
            heartbeats.announce_commit(now);
        }
        if let Some(leader) = self.role.as_leader_mut() {
            leader.check_pace(now, &self.config, &self.state, &self.write_delay);
        }
    }

    /// Sends a round for the reads that wait, and another when one is due.
    fn send_heartbeats(&mut self, now: Moment) {
        let read_index = self.read_index();
        let Some(mut heartbeats) = self.heartbeats() else { return };
        heartbeats.start_read_round(now, read_index);
        if heartbeats.are_due(now) {
            heartbeats.send_due_round(now);
            if let Some(mut transfers) = self.transfers() {
                transfers.ask_for_bids(now);
            }
            self.trimmer().trim_kept_entries(now);
        }
        if let Some(mut heartbeats) = self.heartbeats() {
            heartbeats.confirm_reads(now);
        }
    }

    /// Whether a leader that is no longer a voter has nothing left to do. It leads to get its log to
    /// a quorum of the voters, and to answer the pending requests. That wait ends, because none
    /// were accepted after the removal was appended.
    fn has_led_through_own_removal(&self, now: Moment) -> bool {
        let Some(leader) = self.role.as_leader() else { return false };
        if self.state.is_voter() || self.state.is_changing_members() {
            return false;
        }
        let has_answered =
            self.applying.handed() >= self.state.commit() || self.state_pace.is_late(now);
        leader.has_committed(&self.state) && has_answered
    }

    /// Steps down because this node must not lead. The best successor is asked to campaign
    /// at once, which saves an election timeout (Raft §6, third problem; dissertation §4.2.2).
    fn leave(&mut self, now: Moment, why: StepDownReason) {
        if let Some(to) = self.role.as_leader().and_then(|it| it.best_successor(&self.state)) {
            self.out.send(to, Message::TimeoutNow { term: self.state.term() });
        }
        if let Some(mut heartbeats) = self.heartbeats() {
            heartbeats.send_round(now);
        }
        self.election().step_down(now, why);
    }

    /// Lets followers commit before the leader's next message says so.
    fn commit_early(&mut self) {
        let Self { early_commits, state, out, .. } = self;
        match &self.role {
            Role::Leader(leader) => early_commits.report_as_leader(leader, state, out),
            Role::Follower { leader } => {
                state.adopt_reported_commit();
                if let Some(leader) = leader {
                    early_commits.count_copies(*leader, state, out);
                }
            }
            Role::PreCandidate { .. } | Role::Candidate { .. } => {}
        }
    }

    /// Sends one request for all of a follower's queued reads, and ends the earlier ones that are
    /// confirmed or late.
    fn ask_read_index(&mut self, now: Moment) {
        let Some(leader) = self.role.followed() else { return };
        if let Some(id) = self.follower_reads.next_request(now, &mut self.random) {
            // A node that lost its disk may have voted in a later term, so it cannot count itself.
            if self.early_commits.takes_shortcuts() && !self.state.is_blank() {
                self.ask_directly(leader, id);
            } else {
                self.out.send(leader, Message::ReadIndex { term: self.state.term(), id });
            }
        }
        self.follower_reads.release_committed(&self.state, &mut self.out);
        self.follower_reads.refuse_late(now, &self.config, &self.write_delay, &mut self.out);
    }

    /// Sends the question to the leader, and to the other voters if they are needed.
    fn ask_directly(&mut self, leader: NodeId, id: u64) {
        let question = Shortcut::Ask(id).in_term(self.state.term());
        self.out.send(leader, question.clone());
        if !self.state.are_a_quorum([leader, self.state.id()]) {
            for voter in self.state.other_voters().into_iter().filter(|voter| *voter != leader) {
                self.out.send(voter, question.clone());
            }
        }
    }

    /// Hands the next committed entries to the state machine, with the requests that wait for them.
    fn apply(&mut self, now: Moment) -> Option<Apply> {
        if self.applying.waits_for_snapshot(now, &self.config, self.state.log(), &self.role) {
            return None;
        }
        let batch = self.applying.next_batch(now, &self.config, &mut self.state, &mut self.out)?;
        self.checkpoints.count(batch.bytes);
        let leader = self.role.as_leader_mut();
        let waiting = leader.map_or_else(Vec::new, |leader| leader.hand_out(&batch));
        Some(Apply { entries: batch.entries, waiting })
    }

    /// The followers that need a snapshot. A node whose state is wrong gives none.
    fn snapshots_due(&self) -> Vec<NodeId> {
        let leader = self.role.as_leader().filter(|_| !self.applying.has_wrong_state());
        leader.map_or_else(Vec::new, |it| it.snapshots_due(&self.state, self.applying.applied()))
    }

    /// Asserts the order of the indexes (invariant I7), in release builds too.
    fn check_order(&self) {
        let (log, commit) = (self.state.log(), self.state.commit());
        let (applied, handed) = (self.applying.applied(), self.applying.handed());
        assert!(applied <= handed, "applied before handed out");
        assert!(handed <= commit, "handed out before committed");
        assert!(self.checkpoints.newest() <= commit, "a checkpoint beyond the commit");
        assert!(commit <= log.last().index, "committed beyond the log");
        assert!(log.base().index <= commit, "compacted beyond the commit");
        let forgotten = log.base().index > applied && !self.applying.lacks_state(log);
        assert!(!forgotten, "dropped from memory before it was applied");
        assert!(self.disk.durable().term <= self.state.term(), "the term fell");
    }
}
