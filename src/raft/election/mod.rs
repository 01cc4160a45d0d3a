//! Elections: requesting and granting pre-votes and votes (Raft §5.2, §5.4.1). See dissertation
//! §9.6 for pre-vote, and §6.2 and §4.2.3 for why a live leader is not voted out.

mod failed_leaders;
pub(super) mod leadership_bids;
pub(super) mod quarantine;
pub(super) mod stuck_apply;
#[cfg(test)]
mod tests;
pub(super) mod transfer;

use std::time::Duration;

use super::events::{NoVote, Note, StepDownReason};
use super::message::Message;
use super::node::{Node, Role, Votes};
use crate::types::{HardState, Index, Membership, Moment, NodeId, Position, Term};

impl Node {
    /// Sets the first election deadline. A cluster's only member has no leader to wait for. It
    /// waits only for the end of a read lease promise that it may have made before the restart.
    pub(super) fn begin_election_timer(&mut self, now: Moment) {
        self.reset_election_deadline(now);
        if self.membership.ids().eq([self.config.id]) {
            self.election_deadline = self.no_vote_before;
        }
    }

    /// Draws the next election's timeout from `[T, 2T)` (Raft §5.2). After a slow election that this
    /// node did not win, it first waits for its turn.
    pub(super) fn reset_election_deadline(&mut self, now: Moment) {
        let base = u64::try_from(self.config.election_timeout.as_micros()).unwrap_or(u64::MAX / 4);
        let drawn = Duration::from_micros(base + self.random.below(base));
        self.election_deadline = now + self.wait_for_winner() + self.wait_for_turn() + drawn;
    }

    /// Asks for pre-votes after an election timeout. The term and the vote do not change.
    pub(super) fn ask_pre_votes(&mut self, now: Moment) {
        self.reset_election_deadline(now);
        if !self.may_campaign(now) {
            // This node cannot lead, but must stop redirecting clients to a leader that is gone.
            if self.leader.is_some() && !self.hears_a_leader(now) {
                self.follow(now, self.term(), None);
            }
            return;
        }
        self.leader = None;
        self.stop_asking();
        self.campaign_asked = false;
        let term = self.term().next();
        self.note(Note::AsksPreVotes { term });
        let asking = Role::PreCandidate(Votes::from([(self.config.id, true)]));
        if let Role::Candidate(votes) = std::mem::replace(&mut self.role, asking) {
            self.open_ballot = Some(votes);
        }
        for peer in self.other_voters() {
            self.ask_for_vote(peer);
        }
        self.count_votes(now);
    }

    /// Whether this node could lead: it has not been removed, its disk responds, and it has a state
    /// to apply entries to. If its state machine is stuck, it campaigns only when another voter
    /// lacks its entries: that voter may be unable to win until this node has led and handed over.
    pub(super) fn may_campaign(&self, now: Moment) -> bool {
        (self.membership.votes(self.config.id) || self.removal_is_pending() || self.is_needed())
            && self.disk_waits(now) < self.config.election_timeout
            && (!self.awaits_state() || self.must_hand_over_log())
            && (!self.state_pace.is_stuck() || self.has_newer_log)
    }

    /// Whether this node's removal is in its log but not known to be committed. It may be the only
    /// node with that entry, so the cluster may need it to lead (dissertation §4.2.2). Its own vote
    /// does not count.
    fn removal_is_pending(&self) -> bool {
        self.uncommitted_change().is_some_and(|old| old.votes(self.config.id))
    }

    /// Whether the cluster needs this node to lead although it is not a voter.
    ///
    /// Another node's log may end with an entry that promotes this node, although the rest of the
    /// cluster lost that entry. That node needs this node's vote, so the voters may be unable to
    /// elect one of their own. This node has the newest log, and leads until the voters have it
    /// too.
    fn is_needed(&self) -> bool {
        self.has_newer_log && self.membership.member(self.config.id).is_some()
    }

    /// The previous membership, if the newest one is not known to be committed.
    fn uncommitted_change(&self) -> Option<&Membership> {
        let pending = self.log.membership_index() > self.commit;
        self.log.replaced_membership().filter(|_| pending)
    }

    /// The index of the entry that added this node; see [`Status::added`](super::Status).
    pub(super) fn added(&self) -> Option<Index> {
        if self.membership.members.is_empty() {
            return None;
        }
        let id = self.config.id;
        let before = || self.uncommitted_change()?.member(id);
        let own = self.membership.member(id).or_else(before);
        Some(own.map_or(Index(0), |own| own.added))
    }

    /// Starts an election: raises the term and votes for this node. The vote requests are sent once
    /// both are durable.
    pub(super) fn campaign(&mut self, now: Moment) {
        self.hard_state = HardState { term: self.term().next(), vote: Some(self.config.id) };
        self.leader = None;
        self.stop_asking();
        self.reset_election_deadline(now);
        self.open_ballot = None;
        self.slowness.campaigned = now;
        self.note(Note::Campaigns { term: self.term() });
        // The node's own vote is added once it is durable.
        self.role = Role::Candidate(Votes::new());
        for peer in self.other_voters() {
            self.ask_for_vote(peer);
        }
    }

    /// Sends a PreVote or RequestVote to a peer that has not answered yet. Called when an election
    /// starts, and when a peer connects during one.
    pub(super) fn ask_for_vote(&mut self, peer: NodeId) {
        let last = self.log.last();
        match &self.role {
            Role::PreCandidate(votes) if !votes.contains_key(&peer) => {
                self.send(peer, Message::PreVote { term: self.term().next(), last });
            }
            Role::Candidate(votes) if !votes.contains_key(&peer) => {
                let transfer = self.campaign_asked;
                let request = Message::RequestVote { term: self.term(), last, transfer };
                self.send_when_durable(peer, request);
            }
            Role::PreCandidate(_) | Role::Candidate(_) | Role::Follower | Role::Leader(_) => {}
        }
    }

    /// Counts the candidate's own vote once it is durable. After an earlier crash the node would
    /// forget the vote and could vote again in the same term.
    pub(super) fn own_vote_durable(&mut self, now: Moment) {
        if self.disk.durable != self.hard_state {
            return;
        }
        let own = self.config.id;
        if let Role::Candidate(votes) = &mut self.role {
            votes.insert(own, true);
            self.count_votes(now);
        }
    }

    /// Campaigns after a majority of pre-votes, or becomes leader after a majority of votes. A
    /// joint membership needs majorities of both the old and the new voters (Raft §6).
    fn count_votes(&mut self, now: Moment) {
        let (Role::PreCandidate(votes) | Role::Candidate(votes)) = &self.role else { return };
        if self.membership.reached(|id| u8::from(votes.get(&id) == Some(&true))) == 0 {
            return;
        }
        match &self.role {
            Role::PreCandidate(_) => self.campaign(now),
            Role::Candidate(_) => self.become_leader(now),
            Role::Follower | Role::Leader(_) => {}
        }
    }

    /// Whether this node has heard from a leader within the election timeout. Always true on a
    /// leader, because check-quorum makes an isolated leader step down.
    pub(super) fn hears_a_leader(&self, now: Moment) -> bool {
        if matches!(self.role, Role::Leader(_)) {
            return true;
        }
        self.leader.is_some()
            && self
                .leader_contact
                .is_some_and(|contact| now.since(contact) < self.config.election_timeout)
    }

    /// Brings the election forward if the leader's connection broke, as it does when its process
    /// exits. A live leader reconnects within a heartbeat or two, so the node waits only that long.
    /// A false alarm is harmless: nodes that still hear the leader refuse the pre-vote.
    pub(super) fn peer_silenced(&mut self, now: Moment, peer: NodeId) {
        self.bytes_arrived.remove(&peer);
        self.priorities.bidders.remove(&peer);
        // With read leases, the promise not to elect another leader must be kept to its end.
        if self.leader != Some(peer) || self.config.lease_reads {
            return;
        }
        self.leader_contact = None;
        let heartbeat = u64::try_from(self.config.heartbeat.as_micros()).unwrap_or(u64::MAX / 4);
        let wait = Duration::from_micros(heartbeat + self.random.below(heartbeat));
        self.election_deadline = self.election_deadline.min(now + wait);
    }

    /// Answers whether this node would vote for the sender in `term` (dissertation §9.6). The
    /// answer is not binding: term and vote do not change, and several nodes may get a yes.
    pub(super) fn pre_vote_asked(&mut self, now: Moment, from: NodeId, term: Term, last: Position) {
        // If the leader itself asks, it has stepped down.
        let live = self.hears_a_leader(now) && self.leader != Some(from);
        let would = !live && term > self.term();
        let is_undecided = would && self.awaits_election_result(now);
        let granted = would && !is_undecided && self.is_up_to_date(last);
        // This node has to lead if the others cannot elect each other; see `is_needed`.
        self.has_newer_log |= would && last < self.log.last();
        self.note(match (granted, live, would) {
            (true, _, _) => Note::WouldVote { term, candidate: from },
            (_, true, _) => {
                Note::NoVote { term, would: true, candidate: from, why: NoVote::HearsLeader }
            }
            (_, _, false) => {
                Note::NoVote { term, would: true, candidate: from, why: NoVote::LateTerm }
            }
            (_, _, true) if is_undecided => {
                Note::NoVote { term, would: true, candidate: from, why: NoVote::Given }
            }
            (_, _, true) => {
                Note::NoVote { term, would: true, candidate: from, why: self.lacks(last) }
            }
        });
        let term = if granted { term } else { self.term() };
        self.send(from, Message::PreVoteReply { term, granted });
    }

    /// Counts a pre-vote. A grant for another term is a late reply and is ignored.
    pub(super) fn pre_vote_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        term: Term,
        granted: bool,
    ) {
        let asked = self.term().next();
        if let Role::PreCandidate(votes) = &mut self.role
            && (!granted || term == asked)
        {
            votes.entry(from).or_insert(granted);
            self.count_votes(now);
        }
    }

    /// Handles a vote request. The vote is granted if this node has not voted for another node in
    /// the term, the candidate's log is up to date (Raft §5.2, §5.4.1), and no leader is heard. The
    /// last rule keeps a node that was cut off from deposing a working leader (dissertation
    /// §4.2.3). The reply is sent once the vote is durable.
    pub(super) fn vote_asked(
        &mut self,
        now: Moment,
        from: NodeId,
        term: Term,
        last: Position,
        transfer: bool,
    ) {
        // A leader may still hold a read lease that relies on this node not voting.
        let promised = now < self.no_vote_before;
        if term > self.term() {
            let heard = self.hears_a_leader(now) && self.leader != Some(from);
            if (heard || promised) && !transfer {
                let why = if heard { NoVote::HearsLeader } else { NoVote::Promised };
                self.note(Note::NoVote { term, would: false, candidate: from, why });
                return; // neither a vote nor a new term
            }
            self.follow(now, term, None);
        }
        // At most one vote per term, and none if the term already has a leader.
        let free = match self.hard_state.vote {
            None => self.leader.is_none(),
            Some(voted) => voted == from,
        };
        let free = free && (!promised || transfer);
        let granted = term == self.term() && free && self.is_up_to_date(last);
        // Restart the election timer, to give the candidate time to win (Raft §5.2).
        if granted && self.hard_state.vote.is_none() {
            self.hard_state.vote = Some(from);
            self.reset_election_deadline(now);
            self.note(Note::Voted { term, candidate: from });
        }
        if !granted {
            let why = if term != self.term() {
                NoVote::LateTerm
            } else if free {
                self.lacks(last)
            } else {
                NoVote::Given
            };
            self.note(Note::NoVote { term, would: false, candidate: from, why });
        }
        let reply = Message::RequestVoteReply { term: self.term(), granted };
        self.send_when_durable(from, reply);
    }

    /// Whether the candidate's log is at least as up to date as this node's (Raft §5.4.1). A node
    /// with an empty log cannot know, and says no.
    fn is_up_to_date(&self, last: Position) -> bool {
        !self.is_blank() && last >= self.log.last()
    }

    /// The reason for refusing a candidate whose log is out of date.
    fn lacks(&self, theirs: Position) -> NoVote {
        NoVote::Lacks { own: self.log.last(), theirs }
    }

    /// Counts a vote. `received` has already dropped replies from other terms.
    ///
    /// A new answer after the timeout resumes the election. Otherwise no election would ever finish
    /// if storing or delivering a vote takes longer than the timeout.
    pub(super) fn vote_answered(&mut self, now: Moment, from: NodeId, granted: bool) {
        let resumed = self.open_ballot.take_if(|votes| !votes.contains_key(&from));
        let is_late = resumed.is_some();
        if let Some(votes) = resumed {
            self.role = Role::Candidate(votes);
        }
        let Role::Candidate(votes) = &mut self.role else { return };
        let is_new = !votes.contains_key(&from);
        votes.entry(from).or_insert(granted);
        if is_new && !granted {
            self.spread_elections(now);
        }
        // This node's own vote may have become durable while the node was not a candidate.
        if is_late { self.own_vote_durable(now) } else { self.count_votes(now) }
    }

    /// Restarts the election timer after a slow write of the term or vote, because the messages
    /// that waited for that write are only sent now.
    pub(super) fn hard_state_stored(&mut self, now: Moment, took: Duration) {
        if self.is_slow(took) {
            self.set_write_delay(took);
            self.slowness.votes_due = now + self.slowness.write_delay + self.config.heartbeat;
            if self.leader.is_none() {
                self.reset_election_deadline(now);
            }
        }
    }

    /// Withholds votes for an election timeout after the last contact with the leader, even in a
    /// new term. That leader's read lease may last that long (dissertation §6.4.1).
    fn keep_promise(&mut self) {
        if let Some(contact) = self.leader_contact
            && self.config.lease_reads
        {
            let until = contact + self.config.election_timeout;
            self.no_vote_before = self.no_vote_before.max(until);
        }
    }

    /// Becomes a follower in `term`, which must not be lower than the current term. A leader first
    /// answers its pending requests.
    pub(super) fn follow(&mut self, now: Moment, term: Term, leader: Option<NodeId>) {
        assert!(term >= self.term(), "terms never fall");
        let changed = term > self.term() || self.leader != leader;
        if term > self.term() {
            if matches!(self.role, Role::Leader(_)) {
                self.resign(StepDownReason::HigherTerm);
            }
            self.hard_state = HardState { term, vote: None };
            self.reset_election_deadline(now);
            self.keep_promise();
        }
        self.role = Role::Follower;
        self.open_ballot = None;
        self.leader = leader;
        self.has_newer_log &= leader.is_none();
        if leader.is_some() {
            self.slowness.extra_spread = Duration::ZERO;
        }
        if changed {
            self.stop_asking();
            self.note(Note::Follows { term, leader });
        }
    }
}
