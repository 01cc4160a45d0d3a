//! Leading: appending, replicating, committing (Raft §5.3, §5.4.2), and knowing when to stop
//! (dissertation §6.2).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::effects::Refusal;
use super::message::{AppendOutcome, Message};
use super::node::{Node, Role};
use super::notes::{Note, StepDownReason};
use super::progress::{Progress, ProgressState};
use super::reads::Reads;
use super::status::Follower;
use super::transfer::Transfer;
use crate::types::{Entry, Index, Moment, NodeId, Payload, Ticket};

/// A leader's own state, made anew in each term.
#[derive(Debug)]
#[cfg_attr(feature = "search", derive(Clone))]
pub(super) struct Leader {
    /// One for each other member, learners too.
    pub(super) progress: BTreeMap<NodeId, Progress>,
    /// The index of this term's no-op; until it is committed, no read is served.
    pub(super) term_start: Index,
    /// Who waits for which entry of this term, in order.
    pub(super) waiting: VecDeque<(Index, Ticket)>,
    /// Bytes of entries of this term that are not committed.
    pub(super) uncommitted_bytes: usize,
    pub(super) reads: Reads,
    /// The number of the newest round of heartbeats.
    pub(super) round: u64,
    pub(super) heartbeat_due: Moment,
    /// Where the log ended at the last two heartbeats, the older one first.
    pub(super) ends: [Index; 2],
    /// Not judged before this moment: the node itself was absent.
    grace: Moment,
    /// Leadership is being handed over.
    pub(super) transfer: Option<Transfer>,
    /// Who waits for the change of members that is under way, while it is joint.
    pub(super) change: Option<Ticket>,
    /// When the newest rounds were sent, oldest first.
    sent: VecDeque<(u64, Moment)>,
    /// Rounds before this moment give no lease: the node was absent, or handed leadership over.
    pub(super) lease_from: Moment,
}

/// Of so many rounds at most a leader knows when it sent them, and of none that is older than a
/// lease lasts; an answer to an older one gives no lease.
const ROUNDS_KNOWN: usize = 1 << 14;

impl Leader {
    pub(super) fn followers(&self) -> Vec<Follower> {
        self.progress
            .iter()
            .map(|(id, progress)| Follower {
                id: *id,
                match_index: progress.match_index,
                next_index: progress.next_index,
                state: progress.state,
                connected: progress.connected,
                last_contact: progress.last_contact,
                keeps_up: progress.keeping_up.is_confirmed(),
            })
            .collect()
    }
}

impl Node {
    /// A majority has voted for this node (Raft §5.2). It takes every follower's log for as long as its own until
    /// told otherwise, and appends an entry of its own, with which all from earlier terms are committed.
    pub(super) fn become_leader(&mut self, now: Moment) {
        let last = self.log.last().index;
        let others = self.others();
        let progress = others.iter().map(|id| {
            // Where nothing was told of the way there, it is taken to stand.
            let connected = self.connected.get(id).copied().unwrap_or(true);
            (*id, Progress::new(last, now, connected))
        });
        self.role = Role::Leader(Box::new(Leader {
            progress: progress.collect(),
            term_start: last.next(),
            waiting: VecDeque::new(),
            uncommitted_bytes: 0,
            reads: Reads::default(),
            round: 0,
            heartbeat_due: now,
            ends: [Index(u64::MAX); 2],
            grace: now,
            transfer: None,
            change: None,
            sent: VecDeque::new(),
            lease_from: now,
        }));
        self.stop_asking();
        self.leader = Some(self.config.id);
        self.note(Note::Leads { term: self.term(), from: last.next() });
        // Entries of earlier terms commit with this one, never by counting (Raft §5.4.2).
        self.append_own(Payload::Noop);
    }

    /// Appends an entry of this term. The drain makes it durable and sends it, both at once.
    pub(super) fn append_own(&mut self, payload: Payload) -> Entry {
        let index = self.log.last().index.next();
        let entry = Entry { term: self.term(), index, payload };
        self.log.append(entry.clone());
        entry
    }

    /// Appends commands, up to the first one that is refused: whoever proposes several together
    /// relies on their order.
    pub(super) fn propose(&mut self, proposals: Vec<(Ticket, Bytes)>) {
        let mut refusal = None;
        for (ticket, command) in proposals {
            refusal = refusal.or_else(|| match (&self.role, self.leader) {
                (Role::Leader(leader), _) => self.not_now(leader),
                (_, Some(leader)) => Some(Refusal::NotLeader(leader)),
                (_, None) => Some(Refusal::NoLeader),
            });
            if let Some(refusal) = refusal {
                self.out.refused.push((ticket, refusal));
                continue;
            }
            let entry = self.append_own(Payload::Command(command));
            if let Role::Leader(leader) = &mut self.role {
                leader.uncommitted_bytes += entry.weight();
                leader.waiting.push_back((entry.index, ticket));
            }
        }
    }

    /// Why a leader takes no command now. Its length does not matter: where much is under way, what
    /// becomes free would always go to short ones, and a long one would never get in.
    fn not_now(&self, leader: &Leader) -> Option<Refusal> {
        if let Some(transfer) = &leader.transfer {
            return Some(Refusal::Transferring(transfer.to));
        }
        if !self.membership.votes(self.config.id) {
            // Its removal is appended: it leads no longer than that needs.
            return Some(self.best_successor().map_or(Refusal::NoLeader, Refusal::Transferring));
        }
        let full = leader.uncommitted_bytes >= self.config.uncommitted_bytes.max(1);
        full.then_some(Refusal::Overloaded)
    }

    /// A leader's part of the drain: read rounds, heartbeats, appends.
    pub(super) fn lead(&mut self, now: Moment) {
        if !matches!(self.role, Role::Leader(_)) {
            return;
        }
        if self.other_voters().is_empty() {
            self.advance_commit();
        }
        self.lead_members(now);
        self.drive_transfer(now);
        self.start_read_round(now);
        self.beat_when_due(now);
        self.confirm_reads(now);
        for peer in self.others() {
            self.replicate_to(now, peer);
        }
        self.look_at_followers(now);
    }

    /// Heartbeats keep the followers from campaigning. Their answers say where each log ends, and so whether
    /// an append was lost.
    fn beat_when_due(&mut self, now: Moment) {
        let interval = self.config.heartbeat;
        let last = self.log.last().index;
        if let Role::Leader(leader) = &mut self.role
            && now >= leader.heartbeat_due
        {
            leader.heartbeat_due = now + interval;
            leader.ends = [leader.ends[1], last];
            self.beat(now);
            self.trim_what_was_kept(now);
        }
    }

    /// One round of heartbeats to everyone.
    pub(super) fn beat(&mut self, now: Moment) {
        let term = self.term();
        let commit = self.commit;
        let kept_behind = self.kept_behind(now).min(self.log.last().index);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.round += 1;
        let round = leader.round;
        // A lease counts from now: no follower has heard this round earlier.
        leader.sent.push_back((round, now));
        let known = now - self.config.election_timeout;
        while leader.sent.len() > ROUNDS_KNOWN
            || leader.sent.front().is_some_and(|(_, sent)| *sent < known)
        {
            leader.sent.pop_front();
        }
        for (peer, progress) in &leader.progress {
            // A heartbeat bears no `prev` to check, so it speaks only of entries that are known to match:
            // behind them the follower may have others.
            let commit = commit.min(progress.match_index);
            self.out
                .messages
                .push((*peer, Message::Heartbeat { term, commit, round, kept_behind }));
        }
    }

    /// Sends what the follower's window allows.
    fn replicate_to(&mut self, now: Moment, peer: NodeId) {
        let term = self.term();
        let last = self.log.last().index;
        let Role::Leader(leader) = &mut self.role else { return };
        let round = leader.round;
        let Some(progress) = leader.progress.get_mut(&peer) else { return };
        let config = &self.config;
        // Nobody's commit waits for it: fewer and larger appends cost the voters less.
        let hurries = self.membership.votes(peer);
        let pause = config.learner_pause;
        if !hurries && progress.may_wait(now, pause, last, config.batch_entries) {
            return;
        }
        while progress.may_send(config.inflight_batches, config.inflight_bytes) {
            let behind = progress.next_index <= last;
            // A follower that matches is left alone until there is something to say.
            if !behind
                && (progress.state == ProgressState::Replicate || progress.match_index == last)
            {
                break;
            }
            let prev_index = progress.next_index.previous();
            // A node that bore this id before may be a voter of an old membership: the log from
            // before its last coming is not replayed to it, or it would take itself for that one.
            let added = self.membership.member(peer).map_or(Index(0), |member| member.added);
            let known = self.log.term_at(prev_index).filter(|_| prev_index >= added);
            let in_memory = prev_index >= self.log.before_memory().index;
            let Some(prev_term) = known.filter(|_| in_memory) else {
                self.fetch_for(now, peer, prev_index, added);
                break;
            };
            let prev = crate::types::Position { term: prev_term, index: prev_index };
            let most = config.batch_entries;
            let most_bytes = config.batch_bytes;
            let entries = self.log.slice(prev_index, last, most, most_bytes);
            let sent_last = entries.last().map_or(prev_index, |entry| entry.index);
            let bytes = entries.iter().map(Entry::weight).sum();
            progress.sent(sent_last, bytes, round, now);
            let commit = self.commit;
            self.out.messages.push((peer, Message::AppendEntries { term, prev, commit, entries }));
        }
    }

    /// Whether a voter says that its log ends at `last`, which is nowhere: its disk was lost, and what
    /// it says now counts for nothing (see [`Node::is_blank`]). Not even as a sign of life: this
    /// node may be the one whose membership is of the past.
    fn lost_its_log(&mut self, from: NodeId, last: Index) -> bool {
        let lost = last == Index(0) && self.membership.votes(from);
        if lost {
            self.note(Note::Dropped { from, what: "a voter without a log" });
        }
        lost
    }

    /// A follower has answered in this term: a sign of life, which check-quorum counts.
    fn contacted(&mut self, now: Moment, from: NodeId) -> Option<&mut Progress> {
        let Role::Leader(leader) = &mut self.role else { return None };
        let progress = leader.progress.get_mut(&from)?;
        progress.last_contact = now;
        Some(progress)
    }

    /// A follower has answered entries. Accepted: what it holds durably may now be committed (Raft §5.3, §5.4.2).
    /// Rejected: its log differs before them, and is probed further back, by the hint that it gave; where that lies
    /// before this log's beginning, it needs a snapshot (Raft §7). A late rejection says nothing new.
    pub(super) fn append_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        prev: Index,
        outcome: AppendOutcome,
    ) {
        let last = self.log.last().index;
        let begin = self.log.begin();
        if let AppendOutcome::Rejected(hint) = outcome
            && prev > Index(0)
            && self.lost_its_log(from, hint.index)
        {
            return;
        }
        let Some(progress) = self.contacted(now, from) else { return };
        match outcome {
            AppendOutcome::Accepted(index) => {
                assert!(
                    index <= last,
                    "node {from} acknowledges {index}, beyond this log's {last}"
                );
                progress.accepted(index);
                // What follows is in the log: it needs no snapshot any more.
                if progress.state == ProgressState::Snapshot && progress.match_index >= begin {
                    progress.snapshot_installed(index);
                }
                self.advance_commit();
            }
            AppendOutcome::Rejected(hint) => {
                if !progress.is_current_rejection(prev) {
                    return;
                }
                let base = self.log.base().index;
                // Terms of entries that are only on disk are unknown here. The hint itself is probed first; if
                // that fails, halfway to the log's beginning, as each probe is read from the disk.
                let known = match hint.index {
                    index if index >= base => self.log.last_at_or_below(hint).index,
                    index if prev >= base => index,
                    index => Index(u64::midpoint(begin.0, index.0.max(begin.0))),
                };
                let compacted = hint.index < begin;
                let Some(progress) = self.contacted(now, from) else { return };
                progress.probe_from(known.max(begin).next());
                if compacted {
                    progress.state = ProgressState::Snapshot;
                    self.note(Note::NeedsSnapshot { peer: from });
                }
            }
        }
    }

    /// A follower has answered a round of heartbeats: it is there, and nobody else led when the round began. Reads
    /// that came before the round wait for a majority of these (dissertation §6.4), and a lease counts from when
    /// the round was sent, not from now.
    pub(super) fn heartbeat_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        round: u64,
        last: Index,
    ) {
        let overdue = now - self.config.election_timeout;
        if self.lost_its_log(from, last) {
            return;
        }
        let Role::Leader(leader) = &self.role else { return };
        let newest = leader.round;
        // Not found: it is older than all that are known, and gives no lease.
        let place = leader.sent.binary_search_by_key(&round, |(number, _)| *number);
        let sent = place.ok().and_then(|place| leader.sent.get(place)).map(|(_, sent)| *sent);
        if let Some(progress) = self.contacted(now, from) {
            if round > newest {
                self.note(Note::Dropped { from, what: "an answer to a round that has not begun" });
                return;
            }
            progress.acked_sent = progress.acked_sent.max(sent.unwrap_or_default());
            progress.answered_round(round, last, overdue);
            self.confirm_reads(now);
        }
    }

    /// Commits what a quorum holds durably, counting only entries of this term. One of an earlier term may
    /// be on a quorum and yet be overwritten by a later leader; it is safe once one of this term is
    /// committed behind it (Raft §5.4.2, figure 8).
    pub(super) fn advance_commit(&mut self) {
        let durable = self.log.durable();
        let own = self.config.id;
        let Role::Leader(leader) = &mut self.role else { return };
        let reached = self.membership.reached(|id| match leader.progress.get(&id) {
            _ if id == own => durable,
            Some(progress) => progress.match_index,
            None => Index(0),
        });
        let own_term = self.log.term_at(reached) == Some(self.hard_state.term);
        if reached <= self.commit || !own_term {
            return;
        }
        // Only what this leader was asked to append counts: neither the tail of earlier terms
        // nor its no-op.
        let counted = self.commit.max(leader.term_start).min(reached);
        let bytes = self.log.weight(counted, reached);
        leader.uncommitted_bytes -= bytes;
        let serves = self.commit < leader.term_start;
        self.set_commit(reached);
        if serves {
            self.note(Note::Serves { term: self.term() });
        }
    }

    /// The tickets of everything up to `index`, which is about to be applied.
    pub(super) fn take_waiting(&mut self, index: Index) -> Vec<(Index, Ticket)> {
        let Role::Leader(leader) = &mut self.role else { return vec![] };
        let count = leader.waiting.partition_point(|(waits_for, _)| *waits_for <= index);
        leader.waiting.drain(..count).collect()
    }

    /// Check-quorum, and the disk's part of it. Who hears this leader elects nobody else: so it must go by
    /// itself when it can commit nothing (dissertation §6.2).
    pub(super) fn judge_leadership(&mut self, now: Moment, absent: bool) {
        let timeout = self.config.election_timeout;
        if self.disk_waits(now) >= timeout {
            self.step_down(now, StepDownReason::DiskStalled);
            return;
        }
        let heard = self.contact().unwrap_or(now);
        let grace = now + self.config.heartbeat;
        let Role::Leader(leader) = &mut self.role else { return };
        // What was sent to this node meanwhile is to be heard before it is judged.
        if absent {
            leader.grace = grace;
            leader.lease_from = leader.lease_from.max(now);
        }
        if now.since(heard) >= timeout && now >= leader.grace {
            self.step_down(now, StepDownReason::NoQuorum);
        }
    }

    /// A leader: when a quorum, itself included, was last heard of. Others: when the leader
    /// was.
    pub(super) fn contact(&self) -> Option<Moment> {
        let Role::Leader(leader) = &self.role else { return self.leader_contact };
        Some(self.membership.reached(|id| match leader.progress.get(&id) {
            _ if id == self.config.id => Moment(u64::MAX),
            Some(progress) => progress.last_contact,
            None => Moment(0),
        }))
    }

    /// The process is about to stop: nobody is left waiting.
    pub(super) fn step_down_as_asked(&mut self, now: Moment) {
        if matches!(self.role, Role::Leader(_)) {
            self.step_down(now, StepDownReason::Asked);
        }
        self.forget_successor();
    }

    /// Ends this leadership within its term, in which this node follows nobody.
    pub(super) fn step_down(&mut self, now: Moment, why: StepDownReason) {
        self.resign(why);
        self.reset_election_deadline(now);
        self.leader_contact = None;
        self.follow(now, self.term(), None);
    }

    /// Answers everyone who waits on this leadership: writes may yet be committed by the next
    /// leader, reads were not executed.
    pub(super) fn resign(&mut self, why: StepDownReason) {
        let Role::Leader(leader) = std::mem::replace(&mut self.role, Role::Follower) else {
            return;
        };
        let leader = *leader;
        let unknown = leader.waiting.len();
        self.note(Note::SteppedDown { term: self.term(), why, unknown });
        let writes = leader.waiting.into_iter().map(|(_, ticket)| (ticket, Refusal::Unknown));
        self.out.refused.extend(writes);
        let reads = leader.reads.into_tickets().into_iter();
        self.out.refused.extend(reads.map(|ticket| (ticket, Refusal::NoLeader)));
        self.out.refused.extend(leader.change.map(|ticket| (ticket, Refusal::Unknown)));
        if let Some(transfer) = leader.transfer {
            self.await_successor(transfer, why);
        }
    }

    /// A way to a peer stands. What was sent over the one before may be lost: a follower is probed, and who
    /// has not answered a campaign is asked again.
    pub(super) fn peer_connected(&mut self, peer: NodeId) {
        self.connected.insert(peer, true);
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.connected = true;
            progress.returns = true;
            if progress.state != ProgressState::Snapshot {
                progress.probe_from(progress.next_index);
            }
        }
        self.ask_for_vote(peer);
    }

    /// The way to a peer broke. Nothing is sent there until there is another.
    pub(super) fn peer_disconnected(&mut self, peer: NodeId) {
        self.connected.insert(peer, false);
        let base = self.log.base().index;
        if let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&peer)
        {
            progress.connected = false;
            let next = progress.match_index.next();
            let unknown = progress.match_index == Index(0);
            match progress.state {
                // Nothing may be known to match yet: that is no reason for a snapshot, nor for the log
                // from its beginning, which who was added later does not get.
                ProgressState::Probe if unknown || next <= base => {
                    progress.probe_from(progress.next_index);
                }
                // What was in flight may be lost.
                ProgressState::Probe | ProgressState::Replicate => progress.probe_from(next),
                ProgressState::Snapshot => {}
            }
        }
    }
}
