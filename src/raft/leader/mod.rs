//! Leading: accepting proposals, committing (Raft §5.4.2), and knowing when to stop (dissertation
//! §6.2).

pub(crate) mod duplicates;
pub(crate) mod heartbeats;
pub(crate) mod keeping_up;
pub(crate) mod member_changes;
pub(crate) mod progress;
pub(crate) mod reads;
pub(crate) mod replication;
pub(crate) mod stalled_disk;

use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};

use bytes::Bytes;

use crate::config::Config;
use crate::effects::Refusal;
use crate::events::{Note, StepDownReason};
use crate::links::Links;
use crate::log::applying::{Applying, Batch};
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::succession::transfers::Transfer;
use crate::types::{Entry, Index, Moment, NodeId, Payload, Term, Ticket};
use crate::write_delay::WriteDelay;
use duplicates::{Duplicates, Proposal};
use heartbeats::Rounds;
use keeping_up::{Ends, KeepingUp, longest_lag};
use progress::Progress;
use reads::Reads;

/// The state of a leader, created afresh for each term.
#[derive(Clone, Debug)]
pub(crate) struct Leader {
    /// The progress of every other member, including learners.
    progress: BTreeMap<NodeId, Progress>,
    /// Whether this node's disk stores the committed entries in time.
    own_disk: KeepingUp,
    /// The index of this term's no-op; until it is committed, no read is served.
    term_start: Index,
    /// When this node won the election.
    since: Moment,
    /// The requests that wait for entries of this term, ordered by index.
    waiting: VecDeque<(Index, Ticket)>,
    /// Bytes of entries of this term that are not committed.
    uncommitted_bytes: usize,
    /// Bytes of entries of this term that are committed, and not handed to the state machine.
    unapplied_bytes: usize,
    reads: Reads,
    repeats: Duplicates,
    rounds: Rounds,
    /// Check-quorum is suspended until this moment, after a pause or a slow election, or on a
    /// congested link.
    grace: Moment,
    /// The leadership transfer in progress.
    transfer: Option<Transfer>,
    /// The request that waits for the current joint membership to complete.
    change: Option<Ticket>,
}

impl Leader {
    /// A leader assumes that each follower's log matches its own until an append is rejected.
    pub(crate) fn new(now: Moment, grace: Moment, state: &RaftState, links: &Links) -> Self {
        let mut leader = Self {
            progress: BTreeMap::new(),
            own_disk: KeepingUp::default(),
            term_start: state.last_index().next(),
            since: now,
            waiting: VecDeque::new(),
            uncommitted_bytes: 0,
            unapplied_bytes: 0,
            reads: Reads::default(),
            repeats: Duplicates::default(),
            rounds: Rounds::new(now),
            grace,
            transfer: None,
            change: None,
        };
        leader.track_members(now, state, links);
        leader
    }

    pub(crate) fn since(&self) -> Moment {
        self.since
    }

    pub(crate) fn term_start(&self) -> Index {
        self.term_start
    }

    /// Whether an entry of this term is committed, so that the leader knows the true commit index.
    pub(crate) fn has_committed(&self, state: &RaftState) -> bool {
        state.commit() >= self.term_start
    }

    /// Whether the leader has committed in its term, and is not changing the members.
    pub(crate) fn is_settled(&self, state: &RaftState) -> bool {
        self.has_committed(state) && !state.is_changing_members()
    }

    pub(crate) fn reads(&self) -> &Reads {
        &self.reads
    }

    pub(crate) fn reads_mut(&mut self) -> &mut Reads {
        &mut self.reads
    }

    pub(crate) fn rounds(&self) -> &Rounds {
        &self.rounds
    }

    // ---- proposals ----

    /// Appends commands until one is refused, and then refuses the rest: the caller relies on their
    /// order.
    pub(crate) fn propose(
        &mut self,
        proposals: impl IntoIterator<Item = Proposal>,
        config: &Config,
        state: &mut RaftState,
        applying: &Applying,
        out: &mut Outbox,
    ) {
        let mut proposals = proposals.into_iter();
        while let Some((ticket, command, write)) = proposals.next() {
            if let Some(refusal) = self.proposal_refusal(config, state, applying) {
                out.refuse([ticket], refusal);
                out.refuse(proposals.map(|(ticket, ..)| ticket), refusal);
                return;
            }
            let next = state.last_index().next();
            if let Some(write) = write
                && let Some(first) = self.repeats.find_or_add(write, next, applying.applied())
            {
                self.repeats.wait(first, ticket, command);
            } else {
                let index = self.append(state, Payload::Command(command));
                self.waiting.push_back((index, ticket));
            }
        }
    }

    /// Why the leader cannot accept a command now. The command's size is ignored; otherwise, under
    /// load, small commands would take all the free space and starve large ones.
    fn proposal_refusal(
        &self,
        config: &Config,
        state: &RaftState,
        applying: &Applying,
    ) -> Option<Refusal> {
        if let Some(transfer) = &self.transfer {
            return Some(Refusal::Transferring(transfer.target()));
        }
        if applying.has_wrong_state() {
            return Some(Refusal::NoLeader);
        }
        if !state.is_voter() {
            // The leader's removal is appended, and it leads only to complete that change.
            return Some(
                self.best_successor(state).map_or(Refusal::NoLeader, Refusal::Transferring),
            );
        }
        (self.room_bytes(config) == 0).then_some(Refusal::Overloaded)
    }

    /// Appends an entry after this term's no-op, and returns its index.
    pub(crate) fn append(&mut self, state: &mut RaftState, payload: Payload) -> Index {
        let entry = state.append_own(payload);
        self.uncommitted_bytes += entry.weight();
        entry.index
    }

    pub(crate) fn uncommitted_bytes(&self) -> usize {
        self.uncommitted_bytes
    }

    /// See [`Node::room_bytes`](crate::Node::room_bytes).
    pub(crate) fn room_bytes(&self, config: &Config) -> usize {
        if self.unapplied_bytes >= config.unapplied_bytes.max(1) {
            return 0;
        }
        let held = self.uncommitted_bytes.max(self.repeats.waiting_bytes());
        config.uncommitted_bytes.max(1).saturating_sub(held)
    }

    // ---- commits ----

    /// Commits the entries that are durable on a quorum, counting only entries of this term. An
    /// entry of an earlier term may be on a quorum and still be overwritten by a later leader. It
    /// is safe once an entry of this term is committed after it (Raft §5.4.2, figure 8).
    pub(crate) fn advance_commit(&mut self, state: &mut RaftState, out: &mut Outbox) {
        let own = state.log().durable();
        let reached = self.reached(state, own, |progress| progress.match_index);
        let is_of_this_term = state.log().term_at(reached) == Some(state.term());
        if reached <= state.commit() || !is_of_this_term {
            return;
        }
        // `uncommitted_bytes` includes neither the entries of earlier terms nor the no-op.
        let counted = state.commit().max(self.term_start).min(reached);
        let bytes = state.log().weight(counted, reached);
        self.uncommitted_bytes -= bytes;
        self.unapplied_bytes += bytes;
        if !self.has_committed(state) {
            out.note(Note::Serves { term: state.term() });
        }
        state.commit_to(reached);
    }

    /// The largest value that a quorum has reached, where this node has reached `own`.
    pub(crate) fn reached<T: Ord + Copy + Default>(
        &self,
        state: &RaftState,
        own: T,
        value: impl Fn(&Progress) -> T,
    ) -> T {
        let of_follower = |id| self.progress.get(&id).map_or_else(T::default, &value);
        state.membership().reached(|id| if id == state.id() { own } else { of_follower(id) })
    }

    /// Makes room for proposals because this batch is about to be applied, and takes the requests
    /// that wait for it.
    pub(crate) fn hand_out(&mut self, batch: &Batch) -> Vec<(Index, Ticket)> {
        let counted = batch.entries.iter().filter(|entry| entry.index > self.term_start);
        self.unapplied_bytes -= counted.map(Entry::weight).sum::<usize>();
        let count = self.waiting.partition_point(|(index, _)| *index <= batch.last);
        self.waiting.drain(..count).collect()
    }

    /// Takes the repeats whose first copy was handed to the state machine.
    pub(crate) fn release_repeats(
        &mut self,
        now: Moment,
        applying: &Applying,
    ) -> Vec<(Ticket, Bytes)> {
        self.repeats.release(now, applying)
    }

    // ---- followers ----

    pub(crate) fn followers(&self) -> impl Iterator<Item = (NodeId, &Progress)> {
        self.progress.iter().map(|(id, progress)| (*id, progress))
    }

    pub(crate) fn follower(&self, id: NodeId) -> Option<&Progress> {
        self.progress.get(&id)
    }

    /// Starts tracking the progress of new members, and stops tracking former ones.
    fn track_members(&mut self, now: Moment, state: &RaftState, links: &Links) {
        let others = state.others();
        self.progress.retain(|id, _| others.contains(id));
        for id in others {
            let new = || Progress::new(state.last_index(), now, links.is_connected(id));
            self.progress.entry(id).or_insert_with(new);
        }
    }

    /// Records, for check-quorum, that a follower has replied in this term. `None` if its replies do
    /// not count.
    fn contacted(&mut self, now: Moment, from: NodeId) -> Option<&mut Progress> {
        let progress = self.progress.get_mut(&from).filter(|it| !it.went_back)?;
        progress.last_contact = now;
        Some(progress)
    }

    /// Counts a part of a long message as contact.
    pub(crate) fn bytes_arrive(&mut self, now: Moment, from: NodeId) {
        self.contacted(now, from);
    }

    /// The connected voter with the highest match index.
    pub(crate) fn best_successor(&self, state: &RaftState) -> Option<NodeId> {
        let candidates = self.followers().filter(|(id, progress)| {
            progress.connected && !progress.needs_snapshot() && state.stays_voter(*id)
        });
        candidates.max_by_key(|(_, it)| (it.match_index, it.last_contact)).map(|(id, _)| id)
    }

    /// The followers that need a snapshot. One from before a member was added is of no use to it.
    pub(crate) fn snapshots_due(&self, state: &RaftState, applied: Index) -> Vec<NodeId> {
        let needing = self.followers().filter(|(_, progress)| progress.needs_snapshot());
        needing.map(|(id, _)| id).filter(|id| applied >= state.addition_of(*id)).collect()
    }

    /// Checks how far each follower and the leader's own disk lag behind the log.
    pub(crate) fn check_pace(
        &mut self,
        now: Moment,
        config: &Config,
        state: &RaftState,
        delay: &WriteDelay,
    ) {
        let ends = Ends { commit: state.commit(), last: state.last_index() };
        let longest = longest_lag(config.election_timeout) + delay.latest() * 2;
        for progress in self.progress.values_mut() {
            progress.keeping_up.sample(now, progress.match_index, ends, longest);
        }
        // The leader's own disk counts as late only if it lacks entries that are already committed.
        let committed = Ends { last: state.commit(), ..ends };
        self.own_disk.sample(now, state.log().durable(), committed, longest);
    }

    pub(crate) fn disk_lags(&self) -> bool {
        self.own_disk.is_overdue()
    }

    // ---- the end of leadership ----

    /// When this leader last heard from a quorum, counting itself.
    pub(crate) fn quorum_contact(&self, state: &RaftState) -> Moment {
        self.reached(state, Moment(u64::MAX), |progress| progress.last_contact)
    }

    /// After a pause of this process, first reads the replies that arrived in the meantime.
    pub(crate) fn resume(&mut self, now: Moment, config: &Config) {
        self.grace = self.grace.max(now + config.heartbeat);
        self.rounds.give_no_lease_before(now);
    }

    /// Check-quorum. Nodes that hear this leader elect no other, so it must resign when it cannot
    /// commit (dissertation §6.2).
    pub(crate) fn has_lost_quorum(&self, now: Moment, config: &Config, state: &RaftState) -> bool {
        let timeout = config.election_timeout;
        now.since(self.quorum_contact(state)) >= timeout && now >= self.grace
    }

    pub(crate) fn transfer(&self) -> Option<Transfer> {
        self.transfer
    }

    /// Begins, updates or ends the leadership transfer.
    pub(crate) fn set_transfer(&mut self, transfer: Option<Transfer>) {
        self.transfer = transfer;
    }

    /// Gives up the read lease for the rest of this term.
    pub(crate) fn end_lease(&mut self) {
        self.rounds.give_no_lease_before(Moment(u64::MAX));
    }

    /// Answers all pending requests, and returns the transfer that was under way. Writes end as
    /// unknown, because the next leader may still commit them. Reads are refused.
    pub(crate) fn resign(
        mut self,
        term: Term,
        why: StepDownReason,
        out: &mut Outbox,
    ) -> Option<Transfer> {
        self.repeats.add_to(&mut self.waiting);
        out.note(Note::SteppedDown { term, why, unknown: self.waiting.len() });
        out.refuse(self.waiting.into_iter().map(|(_, ticket)| ticket), Refusal::Unknown);
        out.refuse(self.reads.into_tickets(), Refusal::NoLeader);
        out.refuse(self.change, Refusal::Unknown);
        self.transfer
    }

    pub(crate) fn fingerprint(&self, now: Moment, into: &mut impl Hasher) {
        (self.term_start, self.rounds.newest(), self.uncommitted_bytes, &self.waiting).hash(into);
        self.reads.fingerprint(now, into);
        self.progress.len().hash(into);
        for (id, progress) in &self.progress {
            id.hash(into);
            progress.fingerprint(into);
        }
    }
}

#[cfg(test)]
impl Leader {
    pub(crate) fn follower_mut(&mut self, id: NodeId) -> &mut Progress {
        self.progress.get_mut(&id).expect("it is a follower")
    }
}
