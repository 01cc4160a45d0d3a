//! Incoming messages: the checks that all of them pass, and the part that handles each.

use super::Node;
use crate::election::VoteRequest;
use crate::events::{Note, StepDownReason};
use crate::leader::heartbeats::NO_ROUND;
use crate::links::Heartbeat;
use crate::message::{AppendOutcome, Message};
use crate::shortcut::{Offer, Shortcut};
use crate::succession::bid::PriorityStep;
use crate::succession::{Fitness, Succession};
use crate::types::{Index, Moment, NodeId, Position};

impl Node {
    /// Handles a message from another node. An impossible message is logged and dropped without a
    /// reply, so that a faulty node cannot harm this one. The terms are compared next (Raft §5.1),
    /// and only then is the message dispatched.
    pub(super) fn received(&mut self, now: Moment, from: NodeId, message: Message) {
        if let Some(what) = self.reason_to_drop(from, &message) {
            return self.out.note(Note::Dropped { from, what });
        }
        if self.shows_lost_entries(&message) {
            return self.withdraw(now, from, &message);
        }
        if self.state.went_back() {
            return;
        }
        let is_fast = matches!(message, Message::FastHeartbeat { .. });
        if is_fast && !self.links.gets_bytes_from(now, &self.config, from) {
            return;
        }
        if matches!(message, Message::AppendEntries { .. } | Message::Heartbeat { .. }) {
            self.links.bytes_arrive(now, from);
        }
        if self.passes_terms(now, from, &message) {
            self.dispatch(now, from, message);
        }
    }

    /// A heartbeat commits only entries that this node has acknowledged to its sender. A blank node
    /// may get one that was meant for its former disk.
    fn shows_lost_entries(&self, message: &Message) -> bool {
        let Message::Heartbeat { term, commit, .. } = *message else { return false };
        term >= self.state.term() && commit > self.state.last_index() && !self.state.is_blank()
    }

    /// Leaves Raft for good. The only reply is the one that shows this leader the loss.
    fn withdraw(&mut self, now: Moment, leader: NodeId, heartbeat: &Message) {
        let Message::Heartbeat { term, commit, round, .. } = *heartbeat else { return };
        if !self.state.went_back() {
            self.state.set_went_back();
            let (peer, last) = (self.state.id(), self.state.last_index());
            self.out.note(Note::WentBack { peer, acknowledged: commit, last });
        }
        // On a copy from before its election, a node may have won the same term again.
        if self.leads() {
            self.election().step_down(now, StepDownReason::HigherTerm);
        }
        self.election().follow(now, term, None);
        self.answer_round(leader, round);
    }

    fn reason_to_drop(&self, from: NodeId, message: &Message) -> Option<&'static str> {
        if self.disturbs(from, message) {
            Some("the sender was removed")
        } else if from == self.state.id() || from == NodeId(0) {
            Some("the sender is not another node")
        } else if !message.is_plausible() {
            Some("it has an impossibly large number")
        } else {
            None
        }
    }

    /// Whether this is a vote request from a removed node, which could only disrupt the cluster.
    ///
    /// Other messages from non-members are accepted: this node's membership may be out of date, and
    /// non-members count in no quorum. A removed node may have been added again and may even lead,
    /// so its request is also accepted if its log is newer than this node's.
    fn disturbs(&self, from: NodeId, message: &Message) -> bool {
        let (Message::PreVote { last, .. } | Message::RequestVote { last, .. }) = message else {
            return false;
        };
        let is_removed = self.state.membership().removed.contains(&from);
        is_removed && self.state.is_membership_committed() && *last <= self.state.log().last()
    }

    /// Compares terms (Raft §5.1) and returns whether to handle the message. A higher term makes
    /// this node a follower. A request with a lower term is answered with our term, so that the
    /// sender learns it. A reply with a lower term is ignored.
    fn passes_terms(&mut self, now: Moment, from: NodeId, message: &Message) -> bool {
        let theirs = message.term();
        let ours = self.state.term();
        match message {
            // These handlers check the term themselves, because they do not always adopt it.
            Message::PreVote { .. } | Message::RequestVote { .. } => true,
            Message::PreVoteReply { granted: true, .. } => true,
            Message::PreVoteReply { granted: false, .. }
            | Message::RequestVoteReply { .. }
            | Message::AppendEntriesReply { .. }
            | Message::HeartbeatReply { .. }
            | Message::FastHeartbeat { .. }
            | Message::FastHeartbeatReply { .. }
            | Message::WantSnapshot { .. }
            | Message::Shortcut { .. }
            | Message::Priority { .. }
            | Message::ReadIndexReply { .. }
            | Message::ReadIndex { .. }
            | Message::TimeoutNow { .. } => {
                if theirs > ours {
                    self.election().follow(now, theirs, None);
                }
                // A refused pre-vote of an older term still counts as an answer.
                theirs == ours || matches!(message, Message::PreVoteReply { .. })
            }
            Message::AppendEntries { .. } if theirs < ours => {
                // Carries only our term; says nothing about this log.
                let outcome = AppendOutcome::Rejected(Position::default());
                let reply = Message::AppendEntriesReply { term: ours, prev: Index(0), outcome };
                self.out.send_when_durable(from, reply);
                false
            }
            Message::Heartbeat { .. } if theirs < ours => {
                // Do not echo a round from another term. If the sender also leads this term, it
                // could mistake the number for a current round and wrongly confirm reads.
                self.answer_round(from, NO_ROUND);
                false
            }
            Message::AppendEntries { .. } | Message::Heartbeat { .. } => true,
        }
    }

    fn dispatch(&mut self, now: Moment, from: NodeId, message: Message) {
        match message {
            Message::PreVote { term, last } => {
                self.election().pre_vote_asked(now, from, term, last);
            }
            Message::PreVoteReply { term, granted } => {
                self.election().pre_vote_answered(now, from, term, granted);
            }
            Message::RequestVote { term, last, transfer: is_transfer } => {
                if is_transfer {
                    self.succession.expect(term, from);
                }
                let request = VoteRequest { candidate: from, term, last, is_transfer };
                self.election().vote_asked(now, request);
            }
            Message::RequestVoteReply { granted, .. } => {
                self.election().vote_answered(now, from, granted);
            }
            // An append shows that the leader is alive, even if its entries do not match.
            Message::AppendEntries { term, prev, commit, entries } => {
                self.election().hear_leader(now, from, term);
                self.caught_up.hear(commit);
                self.follower_log().append_entries(from, prev, commit, entries);
            }
            Message::AppendEntriesReply { prev, outcome, .. } => {
                self.append_answered(now, from, prev, outcome);
            }
            Message::Heartbeat { term, commit, round, kept_behind } => {
                self.heartbeat(from, Heartbeat { at: now, term, round, commit }, kept_behind);
            }
            Message::HeartbeatReply { round, last, .. } => {
                self.heartbeat_answered(now, from, round, last);
            }
            Message::FastHeartbeat { commit, round, .. } => {
                self.fast_heartbeat(now, from, commit, round);
            }
            Message::FastHeartbeatReply { round, .. } => {
                if let Some(mut heartbeats) = self.heartbeats() {
                    heartbeats.round_answered(now, from, round, None);
                }
            }
            Message::TimeoutNow { .. } => self.timeout_now(now, from),
            Message::ReadIndex { id, .. } => {
                // Any other node ignores it, and the follower times out.
                if let Some(leader) = self.role.as_leader_mut() {
                    leader.reads_mut().queue_for(from, id);
                }
            }
            Message::ReadIndexReply { term, id, index } => {
                // With the leader's commit index, the reads need no further message.
                self.state.commit_reported(Position { term, index });
                self.follower_reads.answered(id, index, &mut self.out);
            }
            Message::WantSnapshot { .. } => self.replicate(|it| it.snapshot_wanted(from)),
            Message::Shortcut { step, .. } => self.shortcut(from, step),
            Message::Priority { step, .. } => self.priority(now, from, step),
        }
    }

    // ---- from the leader ----

    /// A heartbeat does not check the log, so it commits only entries that this node has. The reply
    /// carries the round, which the leader uses to confirm reads.
    fn heartbeat(&mut self, from: NodeId, heartbeat: Heartbeat, kept_after: Index) {
        let Heartbeat { at: now, term, round, commit } = heartbeat;
        let previous = self.links.replace_heartbeat(heartbeat);
        self.election().hear_leader(now, from, term);
        self.state.commit_to(commit.min(self.state.last_index()));
        self.lagging.keep_after(kept_after);
        self.trimmer().trim_kept_entries(now);
        if !heartbeat.only_announces_commit(&previous) {
            self.answer_round(from, round);
        }
        if self.applying.asks_for_snapshot(self.state.log()) {
            self.out.send(from, Message::WantSnapshot { term });
        }
        self.bid_if_due(now, from);
    }

    fn answer_round(&mut self, leader: NodeId, round: u64) {
        let (term, last) = (self.state.term(), self.state.last_index());
        self.out.send(leader, Message::HeartbeatReply { term, round, last });
    }

    pub(crate) fn bid_if_due(&mut self, now: Moment, leader: NodeId) {
        let fitness = Fitness {
            may_campaign: self.candidacy().may_campaign(now),
            is_caught_up: self.caught_up.is_reached_by(self.applying.applied()),
            is_stuck: self.state_pace.is_stuck(),
        };
        let Self { succession, config, state, role, out, .. } = self;
        if succession.is_bid_due(now, config, state, fitness) {
            succession.track_leadership(now, config, state, role);
            succession.bid(now, leader, fitness, config, state, out);
        }
    }

    fn fast_heartbeat(&mut self, now: Moment, from: NodeId, commit: Index, round: u64) {
        // A blank node does not reply, because a fast reply cannot report that the log is lost.
        if self.state.is_blank() {
            return;
        }
        let term = self.state.term();
        self.election().hear_leader(now, from, term);
        self.state.commit_to(commit.min(self.state.last_index()));
        self.out.send(from, Message::FastHeartbeatReply { term, round });
    }

    /// Handles a part of a long message.
    pub(super) fn bytes_arrive(&mut self, now: Moment, from: NodeId) {
        self.links.bytes_arrive(now, from);
        if let Some(leader) = self.role.as_leader_mut() {
            leader.bytes_arrive(now, from);
        } else if self.role.followed() == Some(from) {
            self.links.check_congestion(now, &self.config);
            let term = self.state.term();
            self.election().hear_leader(now, from, term);
            self.answer_round(from, NO_ROUND);
        }
    }

    /// Campaigns at the leader's request.
    fn timeout_now(&mut self, now: Moment, from: NodeId) {
        if self.role.followed() == Some(from)
            && self.candidacy().may_campaign(now)
            && !self.succession.withdraws_bid(now, &self.config)
        {
            self.succession.expect(self.state.term().next(), self.state.id());
            self.election().take_over(now);
        }
    }

    // ---- from a follower ----

    fn append_answered(&mut self, now: Moment, from: NodeId, prev: Index, outcome: AppendOutcome) {
        match outcome {
            AppendOutcome::Rejected(hint)
                if prev > Index(0) && self.has_lost_disk(from, hint.index) =>
            {
                self.ignore_blank_voter(from);
            }
            AppendOutcome::Accepted(_) | AppendOutcome::Rejected(_) => {
                self.replicate(|it| it.append_answered(now, from, prev, outcome));
            }
        }
    }

    fn heartbeat_answered(&mut self, now: Moment, from: NodeId, round: u64, last: Index) {
        if self.has_lost_disk(from, last) {
            self.ignore_blank_voter(from);
        } else if let Some(mut heartbeats) = self.heartbeats() {
            heartbeats.answered(now, from, round, last);
        }
        if round == NO_ROUND
            && let Some(mut heartbeats) = self.heartbeats()
        {
            heartbeats.bytes_reported(now, from);
        }
    }

    /// Whether a voter reports an empty log; see `RaftState::is_blank`.
    fn has_lost_disk(&self, member: NodeId, last: Index) -> bool {
        last == Index(0) && self.state.membership().votes(member)
    }

    /// Its replies do not count, even for check-quorum: this leader's membership may be out of date.
    fn ignore_blank_voter(&mut self, from: NodeId) {
        self.out.note(Note::Dropped { from, what: "a voter without a log" });
    }

    // ---- from any member ----

    fn shortcut(&mut self, from: NodeId, step: Shortcut) {
        match step {
            Shortcut::Stored(index) => self.early_commits.record(&self.state, from, index),
            Shortcut::Ask(id) => self.asked_directly(from, id),
            Shortcut::Confirm(id) => self.follower_reads.term_confirmed(&self.state, from, id),
            Shortcut::Offer(id, offer) => {
                self.state
                    .commit_reported(Position { term: self.state.term(), index: offer.commit });
                self.follower_reads.offered(&self.state, from, id, *offer);
            }
        }
    }

    fn asked_directly(&mut self, from: NodeId, id: u64) {
        let (term, index) = (self.state.term(), self.read_index());
        let Some(leader) = self.role.as_leader_mut() else {
            // A node that lost its disk may have voted in a later term.
            if !self.state.is_blank() {
                self.out.send(from, Shortcut::Confirm(id).in_term(term));
            }
            return;
        };
        let is_settled = leader.is_settled(&self.state);
        if is_settled {
            let voters = self.state.membership().voters().collect();
            let offer = Offer { index, commit: self.state.commit(), voters };
            self.out.send(from, Shortcut::Offer(id, Box::new(offer)).in_term(term));
        }
        // The follower may be unable to reach the other voters, so run a round of heartbeats as
        // well.
        if !is_settled || !self.state.are_a_quorum([self.state.id(), from]) {
            leader.reads_mut().queue_for(from, id);
        }
    }

    pub(crate) fn priority(&mut self, now: Moment, from: NodeId, step: PriorityStep) {
        self.succession.track_leadership(now, &self.config, &self.state, &self.role);
        match step {
            PriorityStep::Probe => Succession::echo(from, &self.state, &mut self.out),
            PriorityStep::Echo => self.succession.echoed(now, from),
            PriorityStep::Bid(bid) => {
                if let Some(mut transfers) = self.transfers() {
                    transfers.bid_received(now, from, *bid);
                }
            }
            PriorityStep::Chosen => self.succession.chosen(now, self.state.term().next()),
            PriorityStep::Wanted => {
                self.succession.wanted(now, &self.config);
                self.state_pace.excuse(now);
            }
        }
    }
}
