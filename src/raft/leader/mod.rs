//! Leading: accepting proposals, committing (Raft §5.4.2), and knowing when to stop (dissertation
//! §6.2).

pub(crate) mod appends;
pub(super) mod duplicates;
pub(crate) mod heartbeats;
pub(super) mod progress;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::effects::Refusal;
use super::election::transfer::Transfer;
use super::events::{Note, StepDownReason};
use super::node::{Node, Role};
use super::reads::Reads;
use super::status::Follower;
use crate::types::{Entry, Index, Moment, NodeId, Payload, Ticket};
use duplicates::{Duplicates, Proposal};
use heartbeats::KeepingUp;
use progress::Progress;

/// The state of a leader, created afresh for each term.
#[derive(Clone, Debug)]
pub(super) struct Leader {
    /// The progress of every other member, including learners.
    pub(super) progress: BTreeMap<NodeId, Progress>,
    /// Whether this node's disk stores the committed entries in time.
    pub(super) own_disk: KeepingUp,
    /// The index of this term's no-op; until it is committed, no read is served.
    pub(super) term_start: Index,
    /// When this node won the election.
    pub(super) since: Moment,
    /// The requests that wait for entries of this term, ordered by index.
    pub(super) waiting: VecDeque<(Index, Ticket)>,
    /// Bytes of entries of this term that are not committed.
    pub(super) uncommitted_bytes: usize,
    /// Bytes of entries of this term that are committed, and not handed to the state machine.
    unapplied_bytes: usize,
    pub(super) reads: Reads,
    pub(super) repeats: Duplicates,
    /// The number of the newest round of heartbeats.
    pub(super) round: u64,
    pub(super) heartbeat_due: Moment,
    /// Where the log ended at the last two heartbeats, the older one first.
    pub(super) ends: [Index; 2],
    /// Check-quorum is suspended until this moment, after a pause or a slow election, or on a
    /// congested link.
    pub(super) grace: Moment,
    /// The leadership transfer in progress.
    pub(super) transfer: Option<Transfer>,
    /// The request that waits for the current joint membership to complete.
    pub(super) change: Option<Ticket>,
    /// When the newest rounds were sent, oldest first.
    sent: VecDeque<(u64, Moment)>,
    /// Rounds sent before this moment give no read lease. Raised by a pause of this process and by
    /// a leadership transfer.
    pub(super) lease_from: Moment,
}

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
                went_back: progress.went_back,
            })
            .collect()
    }
}

impl Node {
    /// Takes the lead after winning an election (Raft §5.2). The leader assumes that each
    /// follower's log matches its own until an append is rejected. It appends a no-op, whose commit
    /// also commits the entries of earlier terms.
    pub(super) fn become_leader(&mut self, now: Moment) {
        let last = self.log.last().index;
        self.set_write_delay(now.since(self.slowness.campaigned));
        self.slowness.extra_spread = Duration::ZERO;
        // Allow extra time after a slow election: the first replies will be as slow as the votes.
        let grace = now + (self.time_limit() - self.config.election_timeout);
        let others = self.others();
        let progress = others.iter().map(|id| {
            // Assume that a peer is connected unless the caller has reported otherwise.
            let connected = self.connected.get(id).copied().unwrap_or(true);
            (*id, Progress::new(last, now, connected))
        });
        self.role = Role::Leader(Box::new(Leader {
            progress: progress.collect(),
            own_disk: KeepingUp::default(),
            term_start: last.next(),
            since: now,
            waiting: VecDeque::new(),
            uncommitted_bytes: 0,
            unapplied_bytes: 0,
            reads: Reads::default(),
            repeats: Duplicates::default(),
            round: 0,
            heartbeat_due: now,
            ends: [Index(u64::MAX); 2],
            grace,
            transfer: None,
            change: None,
            sent: VecDeque::new(),
            lease_from: now,
        }));
        self.stop_asking();
        self.leader = Some(self.config.id);
        // A voter that still lacks entries after this term will ask for a pre-vote again.
        self.has_newer_log = false;
        self.note(Note::Leads { term: self.term(), from: last.next() });
        // Entries of earlier terms commit with this one, never by counting (Raft §5.4.2).
        self.append_own(Payload::Noop);
    }

    /// Appends an entry of this term. The next drain persists and sends it in parallel.
    pub(super) fn append_own(&mut self, payload: Payload) -> Entry {
        let index = self.log.last().index.next();
        let entry = Entry { term: self.term(), index, payload };
        self.log.append(entry.clone());
        entry
    }

    /// Appends commands until one is refused, and then refuses the rest: the caller relies on their
    /// order.
    pub(super) fn propose(&mut self, proposals: impl IntoIterator<Item = Proposal>) {
        let mut refusal = None;
        for (ticket, command, write) in proposals {
            refusal = refusal.or_else(|| match (&self.role, self.leader) {
                (Role::Leader(leader), _) => self.proposal_refusal(leader),
                (_, Some(leader)) => Some(Refusal::NotLeader(leader)),
                (_, None) => Some(Refusal::NoLeader),
            });
            if let Some(refusal) = refusal {
                self.out.refused.push((ticket, refusal));
                continue;
            }
            let next = self.log.last().index.next();
            if let Role::Leader(leader) = &mut self.role
                && let Some(write) = write
                && let Some(first) = leader.repeats.find_or_add(write, next, self.applying.applied)
            {
                leader.repeats.wait(first, ticket, command);
                continue;
            }
            let entry = self.append_own(Payload::Command(command));
            if let Role::Leader(leader) = &mut self.role {
                leader.uncommitted_bytes += entry.weight();
                leader.waiting.push_back((entry.index, ticket));
            }
        }
    }

    /// Why the leader cannot accept a command now. The command's size is ignored; otherwise, under
    /// load, small commands would take all the free space and starve large ones.
    fn proposal_refusal(&self, leader: &Leader) -> Option<Refusal> {
        if let Some(transfer) = &leader.transfer {
            return Some(Refusal::Transferring(transfer.to));
        }
        if self.has_wrong_state() {
            return Some(Refusal::NoLeader);
        }
        if !self.membership.votes(self.config.id) {
            // The leader's removal is appended, and it leads only to complete that change.
            return Some(self.best_successor().map_or(Refusal::NoLeader, Refusal::Transferring));
        }
        (self.room_bytes() == 0).then_some(Refusal::Overloaded)
    }

    /// How many more bytes may be uncommitted before this node refuses commands. There is no room
    /// while the state machine is too far behind.
    #[must_use]
    pub fn room_bytes(&self) -> usize {
        let Role::Leader(leader) = &self.role else { return 0 };
        if leader.unapplied_bytes >= self.config.unapplied_bytes.max(1) {
            return 0;
        }
        let held = leader.uncommitted_bytes.max(leader.repeats.waiting_bytes);
        self.config.uncommitted_bytes.max(1).saturating_sub(held)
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
        self.announce_commit(now);
        self.check_follower_pace(now);
    }

    /// Whether a voter reports an empty log, which means that it has lost its disk (see
    /// [`Node::is_blank`]). Its replies are ignored, even for check-quorum: this leader's
    /// membership may be out of date.
    fn lost_its_log(&mut self, from: NodeId, last: Index) -> bool {
        let lost = last == Index(0) && self.membership.votes(from);
        if lost {
            self.note(Note::Dropped { from, what: "a voter without a log" });
        }
        lost
    }

    /// Records, for check-quorum, that a follower has replied in this term. `None` if its replies do
    /// not count.
    pub(super) fn contacted(&mut self, now: Moment, from: NodeId) -> Option<&mut Progress> {
        let Role::Leader(leader) = &mut self.role else { return None };
        let progress = leader.progress.get_mut(&from).filter(|it| !it.went_back)?;
        progress.last_contact = now;
        Some(progress)
    }

    /// Commits the entries that are durable on a quorum, counting only entries of this term. An
    /// entry of an earlier term may be on a quorum and still be overwritten by a later leader. It
    /// is safe once an entry of this term is committed after it (Raft §5.4.2, figure 8).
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
        // `uncommitted_bytes` includes neither the entries of earlier terms nor the no-op.
        let counted = self.commit.max(leader.term_start).min(reached);
        let bytes = self.log.weight(counted, reached);
        leader.uncommitted_bytes -= bytes;
        leader.unapplied_bytes += bytes;
        let serves = self.commit < leader.term_start;
        self.set_commit(reached);
        if serves {
            self.note(Note::Serves { term: self.term() });
        }
    }

    /// Makes room for proposals, because these entries are about to be applied.
    pub(super) fn count_handed(&mut self, entries: &[Entry]) {
        let Role::Leader(leader) = &mut self.role else { return };
        let counted = entries.iter().filter(|entry| entry.index > leader.term_start);
        leader.unapplied_bytes -= counted.map(Entry::weight).sum::<usize>();
    }

    /// Takes the tickets of the entries up to `index`, which are about to be applied.
    pub(super) fn take_waiting(&mut self, index: Index) -> Vec<(Index, Ticket)> {
        let Role::Leader(leader) = &mut self.role else { return vec![] };
        let count = leader.waiting.partition_point(|(waits_for, _)| *waits_for <= index);
        leader.waiting.drain(..count).collect()
    }

    /// Steps down if no quorum answers (check-quorum) or the local disk has stalled. Nodes that
    /// hear this leader elect no other, so it must resign when it cannot commit (dissertation
    /// §6.2).
    pub(super) fn check_leadership(&mut self, now: Moment, absent: bool) {
        let timeout = self.config.election_timeout;
        if matches!(&self.role, Role::Leader(leader) if self.disk_has_stalled(now, leader)) {
            self.step_down(now, StepDownReason::DiskStalled);
            return;
        }
        let heard = self.contact().unwrap_or(now);
        let grace = now + self.config.heartbeat;
        let Role::Leader(leader) = &mut self.role else { return };
        // After a pause, first read the replies that arrived in the meantime.
        if absent {
            leader.grace = leader.grace.max(grace);
            leader.lease_from = leader.lease_from.max(now);
        }
        if now.since(heard) >= timeout && now >= leader.grace {
            self.step_down(now, StepDownReason::NoQuorum);
        }
    }

    /// When a leader last heard from a quorum (counting itself), or any other node from its leader.
    pub(super) fn contact(&self) -> Option<Moment> {
        let Role::Leader(leader) = &self.role else { return self.leader_contact };
        Some(self.membership.reached(|id| match leader.progress.get(&id) {
            _ if id == self.config.id => Moment(u64::MAX),
            Some(progress) => progress.last_contact,
            None => Moment(0),
        }))
    }

    /// Steps down and answers pending requests, because the process is about to stop.
    pub(super) fn step_down_as_asked(&mut self, now: Moment) {
        if matches!(self.role, Role::Leader(_)) {
            self.step_down(now, StepDownReason::Asked);
        }
        self.forget_successor();
    }

    /// Becomes a follower without a leader, in the same term.
    pub(super) fn step_down(&mut self, now: Moment, why: StepDownReason) {
        self.resign(why);
        self.reset_election_deadline(now);
        self.leader_contact = None;
        self.follow(now, self.term(), None);
    }

    /// Ends leadership and answers all pending requests. Writes end as unknown, because the next
    /// leader may still commit them. Reads are refused.
    pub(super) fn resign(&mut self, why: StepDownReason) {
        let Role::Leader(leader) = std::mem::replace(&mut self.role, Role::Follower) else {
            return;
        };
        let mut leader = *leader;
        leader.repeats.add_to(&mut leader.waiting);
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
}
