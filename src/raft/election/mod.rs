//! Elections, and every change of a node's role (Raft §5.2, §5.4.1). See dissertation §9.6 for
//! pre-vote, and §6.2 and §4.2.3 for why a live leader is not voted out.

pub(crate) mod candidacy;
mod timer;
mod turns;

use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::config::Config;
use crate::events::{NoVote, Note, StepDownReason};
use crate::follower_reads::FollowerReads;
use crate::leader::Leader;
use crate::links::Links;
use crate::log::disk::Disk;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::random::Random;
use crate::role::{Role, Votes};
use crate::state::RaftState;
use crate::succession::transfers::Handover;
use crate::types::{Moment, NodeId, Payload, Position, Term};
use crate::write_delay::{WriteDelay, is_slow};
use timer::Timer;

/// What a node remembers about elections in every role.
#[derive(Clone, Debug)]
pub(crate) struct ElectionState {
    timer: Timer,
    /// Whether a node with an older log has asked for a pre-vote since this node last led or followed.
    has_newer_log: bool,
    /// When this node last began to campaign.
    campaigned: Moment,
    /// When the voters should have stored their votes, if their disks are as slow as this one.
    votes_due: Moment,
}

impl ElectionState {
    pub(crate) fn new(
        now: Moment,
        config: &Config,
        state: &RaftState,
        random: &mut Random,
    ) -> Self {
        let timer = Timer::start(now, config, state, random);
        Self { timer, has_newer_log: false, campaigned: now, votes_due: now }
    }

    pub(crate) fn timer(&self) -> &Timer {
        &self.timer
    }

    pub(crate) fn fingerprint(&self, into: &mut impl Hasher) {
        self.has_newer_log.hash(into);
    }
}

/// A candidate's request for a vote.
#[derive(Clone, Copy)]
pub(crate) struct VoteRequest {
    pub(crate) candidate: NodeId,
    pub(crate) term: Term,
    pub(crate) last: Position,
    /// Whether the leader asked the candidate to campaign.
    pub(crate) is_transfer: bool,
}

/// Campaigns, votes, and changes the role.
pub(crate) struct Election<'a> {
    pub(crate) config: &'a Config,
    pub(crate) links: &'a Links,
    pub(crate) disk: &'a Disk,
    pub(crate) state: &'a mut RaftState,
    pub(crate) role: &'a mut Role,
    pub(crate) own: &'a mut ElectionState,
    /// A slow election counts as a slow write.
    pub(crate) write_delay: &'a mut WriteDelay,
    /// They are refused when the leader changes.
    pub(crate) follower_reads: &'a mut FollowerReads,
    /// It takes the transfer that ends this node's leadership.
    pub(crate) handover: &'a mut Handover,
    pub(crate) random: &'a mut Random,
    pub(crate) out: &'a mut Outbox,
}

impl Election<'_> {
    // ---- campaigning ----

    /// Asks for pre-votes after an election timeout. The term and the vote do not change.
    pub(crate) fn ask_pre_votes(&mut self, now: Moment) {
        self.reset_timer(now);
        self.follower_reads.refuse_all(self.out);
        self.out.note(Note::AsksPreVotes { term: self.state.term().next() });
        let open_ballot = self.ballot().cloned();
        let votes = Votes::from([(self.state.id(), true)]);
        *self.role = Role::PreCandidate { votes, open_ballot };
        self.ask_voters();
        self.count_votes(now);
    }

    /// Lets an election timeout pass, because this node cannot lead. It must still stop redirecting
    /// clients to a leader that is gone.
    pub(crate) fn sit_out(&mut self, now: Moment) {
        self.reset_timer(now);
        if self.role.knows_leader() && !self.hears_a_leader(now) {
            self.follow(now, self.state.term(), None);
        }
    }

    /// Campaigns at the leader's request. Pre-votes are skipped, because nodes that hear the leader
    /// would refuse them. The vote requests are marked as part of a transfer.
    pub(crate) fn take_over(&mut self, now: Moment) {
        self.enter_next_term(now);
        self.campaign(Role::Candidate { votes: Votes::new(), is_transfer: true });
    }

    /// Raises the term and votes for this node.
    fn enter_next_term(&mut self, now: Moment) {
        self.state.enter_term(self.state.term().next());
        self.state.vote_for(self.state.id());
        self.follower_reads.refuse_all(self.out);
        self.reset_timer(now);
        self.own.campaigned = now;
    }

    /// Asks for votes once the term and the node's own vote are durable. Only then does that vote
    /// count.
    fn campaign(&mut self, candidate: Role) {
        self.out.note(Note::Campaigns { term: self.state.term() });
        *self.role = candidate;
        self.ask_voters();
    }

    fn ask_voters(&mut self) {
        for peer in self.state.other_voters() {
            self.ask_for_vote(peer);
        }
    }

    /// Sends a PreVote or RequestVote to a peer that has not answered yet. Called when an election
    /// starts, and when a peer connects during one.
    pub(crate) fn ask_for_vote(&mut self, peer: NodeId) {
        let (term, last) = (self.state.term(), self.state.log().last());
        match &*self.role {
            Role::PreCandidate { votes, .. } if !votes.contains_key(&peer) => {
                self.out.send(peer, Message::PreVote { term: term.next(), last });
            }
            Role::Candidate { votes, is_transfer } if !votes.contains_key(&peer) => {
                let request = Message::RequestVote { term, last, transfer: *is_transfer };
                self.out.send_when_durable(peer, request);
            }
            Role::PreCandidate { .. }
            | Role::Candidate { .. }
            | Role::Follower { .. }
            | Role::Leader(_) => {}
        }
    }

    /// Counts a pre-vote. A grant for another term is a late reply and is ignored.
    pub(crate) fn pre_vote_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        term: Term,
        granted: bool,
    ) {
        if let Role::PreCandidate { votes, .. } = self.role
            && (!granted || term == self.state.term().next())
        {
            votes.entry(from).or_insert(granted);
            self.count_votes(now);
        }
    }

    /// Counts a vote of this term.
    ///
    /// A new answer after the timeout resumes the election. Otherwise no election would ever finish
    /// if storing or delivering a vote takes longer than the timeout.
    pub(crate) fn vote_answered(&mut self, now: Moment, from: NodeId, granted: bool) {
        if let Role::PreCandidate { open_ballot, .. } = self.role
            && let Some(votes) = open_ballot.take_if(|votes| !votes.contains_key(&from))
        {
            *self.role = Role::Candidate { votes, is_transfer: false };
            self.record_vote(now, from, granted);
            // This node's own vote may have become durable while the node was not a candidate.
            self.count_own_vote(now);
        } else if let Role::Candidate { .. } = self.role {
            self.record_vote(now, from, granted);
            self.count_votes(now);
        }
    }

    /// Records a voter's first answer. A slow refusal makes the voters take turns.
    fn record_vote(&mut self, now: Moment, from: NodeId, granted: bool) {
        let Role::Candidate { votes, .. } = self.role else { return };
        if votes.contains_key(&from) {
            return;
        }
        votes.insert(from, granted);
        let took = now.since(self.own.campaigned);
        if !granted && is_slow(self.config, took) {
            self.own.timer.take_turns(self.config, self.state, took);
            self.reset_timer(now);
        }
    }

    /// Counts a candidate's own vote if it is durable. After an earlier crash the node would
    /// forget the vote and could vote again in the same term.
    pub(crate) fn count_own_vote(&mut self, now: Moment) {
        if let Role::Candidate { votes, .. } = self.role
            && self.disk.durable() == self.state.hard_state()
        {
            votes.insert(self.state.id(), true);
            self.count_votes(now);
        }
    }

    /// Campaigns after a majority of pre-votes, or becomes leader after a majority of votes. A
    /// joint membership needs majorities of both the old and the new voters (Raft §6).
    fn count_votes(&mut self, now: Moment) {
        let has_quorum =
            |votes: &Votes| self.state.membership().reached(|id| votes.get(&id) == Some(&true));
        match &*self.role {
            Role::PreCandidate { votes, .. } if has_quorum(votes) => {
                self.enter_next_term(now);
                self.campaign(Role::Candidate { votes: Votes::new(), is_transfer: false });
            }
            Role::Candidate { votes, .. } if has_quorum(votes) => self.become_leader(now),
            Role::PreCandidate { .. }
            | Role::Candidate { .. }
            | Role::Follower { .. }
            | Role::Leader(_) => {}
        }
    }

    /// The votes that this node has collected in this term, if it has campaigned.
    fn ballot(&self) -> Option<&Votes> {
        match &*self.role {
            Role::Candidate { votes, .. } => Some(votes),
            Role::PreCandidate { open_ballot, .. } => open_ballot.as_ref(),
            Role::Follower { .. } | Role::Leader(_) => None,
        }
    }

    // ---- voting ----

    /// Answers whether this node would vote for the candidate in `term` (dissertation §9.6). The
    /// answer is not binding: term and vote do not change, and several nodes may get a yes.
    pub(crate) fn pre_vote_asked(
        &mut self,
        now: Moment,
        candidate: NodeId,
        term: Term,
        last: Position,
    ) {
        let has_leader = self.hears_a_leader_besides(now, candidate);
        let objection = if has_leader {
            Some(NoVote::HearsLeader)
        } else if term <= self.state.term() {
            Some(NoVote::LateTerm)
        } else {
            // This node has to lead if the others cannot elect each other; see `Candidacy`.
            self.own.has_newer_log |= last < self.state.log().last();
            if self.awaits_result(now) { Some(NoVote::Given) } else { self.objection_to_log(last) }
        };
        let Some(why) = objection else {
            self.out.note(Note::WouldVote { term, candidate });
            self.out.send(candidate, Message::PreVoteReply { term, granted: true });
            return;
        };
        self.out.note(Note::NoVote { term, would: true, candidate, why });
        self.out.send(candidate, Message::PreVoteReply { term: self.state.term(), granted: false });
    }

    /// Whether this node's vote may still decide the election of its term. It then refuses
    /// pre-votes. A winner and its voters are a majority, so if their disks are equally slow, no
    /// node can start a campaign that would depose the winner at once.
    fn awaits_result(&self, now: Moment) -> bool {
        let hard_state = self.state.hard_state();
        if hard_state.vote.is_none() || self.role.knows_leader() {
            return false;
        }
        let may_still_win =
            |votes: &Votes| self.state.membership().reached(|id| votes.get(&id) != Some(&false));
        let awaits_votes = hard_state.vote == Some(self.state.id()) && now < self.own.votes_due;
        self.disk.durable() != hard_state
            || (awaits_votes && self.ballot().is_some_and(may_still_win))
    }

    /// Handles a vote request. The vote is granted if this node has not voted for another node in
    /// the term, the candidate's log is up to date (Raft §5.2, §5.4.1), and no leader is heard. The
    /// last rule keeps a node that was cut off from deposing a working leader (dissertation
    /// §4.2.3). The reply is sent once the vote is durable.
    pub(crate) fn vote_asked(&mut self, now: Moment, request: VoteRequest) {
        let VoteRequest { candidate, term, last, is_transfer } = request;
        let no_vote = |why| Note::NoVote { term, would: false, candidate, why };
        let has_promised = self.own.timer.has_promised(now) && !is_transfer;
        if term > self.state.term() {
            // These two answer with neither a vote nor a new term.
            if self.hears_a_leader_besides(now, candidate) && !is_transfer {
                return self.out.note(no_vote(NoVote::HearsLeader));
            }
            if has_promised {
                return self.out.note(no_vote(NoVote::Promised));
            }
            self.follow(now, term, None);
        }
        let objection = if term != self.state.term() {
            Some(NoVote::LateTerm)
        } else if has_promised || !self.is_free_to_vote_for(candidate) {
            Some(NoVote::Given)
        } else {
            self.objection_to_log(last)
        };
        let granted = objection.is_none();
        if let Some(why) = objection {
            self.out.note(no_vote(why));
        } else if self.state.hard_state().vote.is_none() {
            self.state.vote_for(candidate);
            // Give the candidate time to win (Raft §5.2).
            self.reset_timer(now);
            self.out.note(Note::Voted { term, candidate });
        }
        let reply = Message::RequestVoteReply { term: self.state.term(), granted };
        self.out.send_when_durable(candidate, reply);
    }

    /// A node has one vote in a term, and none if the term already has a leader.
    fn is_free_to_vote_for(&self, candidate: NodeId) -> bool {
        match self.state.hard_state().vote {
            None => !self.role.knows_leader(),
            Some(voted) => voted == candidate,
        }
    }

    /// The refusal for a candidate whose log is less up to date than this node's (Raft §5.4.1). A
    /// node with an empty log cannot know, and refuses too.
    fn objection_to_log(&self, theirs: Position) -> Option<NoVote> {
        let own = self.state.log().last();
        let is_up_to_date = !self.state.is_blank() && theirs >= own;
        if is_up_to_date { None } else { Some(NoVote::Lacks { own, theirs }) }
    }

    fn hears_a_leader(&self, now: Moment) -> bool {
        self.own.timer.hears_a_leader(now, self.config, self.role)
    }

    /// If the leader itself campaigns, it has stepped down.
    fn hears_a_leader_besides(&self, now: Moment, candidate: NodeId) -> bool {
        self.hears_a_leader(now) && self.role.followed() != Some(candidate)
    }

    // ---- the timer ----

    fn reset_timer(&mut self, now: Moment) {
        self.own.timer.reset(now, self.config, self.state, self.random);
    }

    /// Gives this process time to read its sockets after a pause.
    pub(crate) fn resume(&mut self, now: Moment) {
        self.own.timer.postpone_to(now + self.config.heartbeat);
    }

    /// Handles the end of a peer's own connection to this node.
    pub(crate) fn peer_silenced(&mut self, now: Moment, peer: NodeId) {
        if self.role.followed() == Some(peer) {
            self.own.timer.leader_silenced(now, self.config, self.random);
        }
    }

    /// Restarts the election timer after a slow write of the term or vote, because the messages
    /// that waited for that write are only sent now.
    pub(crate) fn hard_state_stored(&mut self, now: Moment, took: Duration) {
        if is_slow(self.config, took) {
            self.write_delay.record(self.config, took);
            self.own.votes_due = now + self.write_delay.latest() + self.config.heartbeat;
            if !self.role.knows_leader() {
                self.reset_timer(now);
            }
        }
    }

    // ---- following and leading ----

    /// Records contact with the term's leader. Panics on a second leader in the same term: some
    /// node has voted twice, so nothing that follows could be trusted.
    pub(crate) fn hear_leader(&mut self, now: Moment, from: NodeId, term: Term) {
        let is_new_term = term > self.state.term();
        if !is_new_term && let Some(known) = self.role.known_leader(self.state.id()) {
            assert!(known == from, "two leaders in term {term}: node {known} and node {from}");
        }
        // A candidate in this same term also steps back: another node has won (Raft §5.2).
        if is_new_term || self.role.followed() != Some(from) {
            self.follow(now, term, Some(from));
        }
        self.own.timer.hear_leader(now);
        self.reset_timer(now);
        let patience = self.links.extra_patience(now, self.config);
        self.own.timer.postpone_to(self.own.timer.deadline() + patience);
    }

    /// Becomes a follower in `term`, which must not be lower than the current term. A leader first
    /// answers its pending requests.
    pub(crate) fn follow(&mut self, now: Moment, term: Term, leader: Option<NodeId>) {
        let is_new_term = term != self.state.term();
        let is_news = is_new_term || self.role.known_leader(self.state.id()) != leader;
        if is_new_term {
            self.resign(StepDownReason::HigherTerm);
            self.state.enter_term(term);
            self.reset_timer(now);
            self.own.timer.keep_promise(self.config);
        }
        assert!(!self.role.is_leader(), "a leader follows without answering its requests");
        *self.role = Role::Follower { leader };
        if leader.is_some() {
            self.own.has_newer_log = false;
            self.own.timer.end_turns();
        }
        if is_news {
            self.follower_reads.refuse_all(self.out);
            self.out.note(Note::Follows { term, leader });
        }
    }

    /// Takes the lead after winning an election (Raft §5.2). The leader appends a no-op, whose commit
    /// also commits the entries of earlier terms.
    fn become_leader(&mut self, now: Moment) {
        self.write_delay.record(self.config, now.since(self.own.campaigned));
        self.own.timer.end_turns();
        // Allow extra time after a slow election: the first replies will be as slow as the votes.
        let grace = now + (self.write_delay.time_limit(self.config) - self.config.election_timeout);
        *self.role = Role::Leader(Box::new(Leader::new(now, grace, self.state, self.links)));
        self.follower_reads.refuse_all(self.out);
        // A voter that still lacks entries after this term will ask for a pre-vote again.
        self.own.has_newer_log = false;
        self.out
            .note(Note::Leads { term: self.state.term(), from: self.state.last_index().next() });
        // Entries of earlier terms commit with this one, never by counting (Raft §5.4.2).
        self.state.append_own(Payload::Noop);
    }

    /// Makes this leader a follower without a leader, in the same term.
    pub(crate) fn step_down(&mut self, now: Moment, why: StepDownReason) {
        self.resign(why);
        self.reset_timer(now);
        self.own.timer.forget_leader();
        self.out.note(Note::Follows { term: self.state.term(), leader: None });
    }

    /// Ends this node's role. A leader answers all pending requests.
    fn resign(&mut self, why: StepDownReason) {
        let role = std::mem::replace(self.role, Role::Follower { leader: None });
        if let Role::Leader(leader) = role
            && let Some(transfer) = leader.resign(self.state.term(), why, self.out)
        {
            self.handover.begin(transfer, why, self.write_delay.time_limit(self.config), self.out);
        }
    }
}
