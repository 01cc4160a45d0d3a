//! Membership changes in a running cluster: joint consensus (Raft §6), learners, and the rules that
//! allow only one change at a time.

use std::time::Duration;

use crate::config::Config;
use crate::effects::Refusal;
use crate::leader::Leader;
use crate::leader::progress::Progress;
use crate::links::Links;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{
    Change, ChangeRefusal, Index, MemberRole, Membership, Moment, NodeId, Payload, Ticket,
    addresses_collide,
};

/// Checks, starts and completes a leader's changes of the members.
pub(crate) struct MemberChanges<'a> {
    pub(crate) config: &'a Config,
    pub(crate) links: &'a Links,
    pub(crate) state: &'a mut RaftState,
    pub(crate) leader: &'a mut Leader,
    pub(crate) out: &'a mut Outbox,
}

impl MemberChanges<'_> {
    /// Starts or refuses an operator's change. If it starts, the ticket is answered on completion.
    pub(crate) fn start(&mut self, now: Moment, ticket: Ticket, changes: &[Change]) {
        let new = self.check_rules(changes).and_then(|new| self.check_risks(now, new, changes));
        self.append_or_refuse(now, new, ticket);
    }

    /// Like `start`, even if the change may stall the cluster: the unreachable members may be the
    /// ones to remove.
    pub(crate) fn force(&mut self, now: Moment, ticket: Ticket, changes: &[Change]) {
        self.append_or_refuse(now, self.check_rules(changes), ticket);
    }

    fn append_or_refuse(&mut self, now: Moment, new: Result<Membership, Refusal>, ticket: Ticket) {
        match new {
            Ok(membership) => self.append(now, membership, Some(ticket)),
            Err(refusal) => self.out.refuse([ticket], refusal),
        }
    }

    /// Returns the resulting membership, or why the changes are refused. Only one change runs at a
    /// time, and none starts before an entry of this term is committed (dissertation §4.1 and its
    /// erratum). A member that lacks the entry that added it cannot become a voter.
    fn check_rules(&self, changes: &[Change]) -> Result<Membership, Refusal> {
        if let Some(transfer) = self.leader.transfer {
            return Err(Refusal::Transferring(transfer.target()));
        }
        if !self.leader.has_committed(self.state) {
            return Err(Refusal::Change(ChangeRefusal::NotSettled));
        }
        // A leader that is being removed starts no other change.
        if !self.state.is_voter() || self.state.is_changing_members() {
            return Err(Refusal::Change(ChangeRefusal::UnderWay));
        }
        let index = self.state.last_index().next();
        let new = self.state.membership().changed(changes, index).map_err(Refusal::Change)?;
        for change in changes {
            if let Change::Promote(id) = change
                && let Some(progress) = self.leader.follower(*id)
                && progress.match_index < self.state.addition_of(*id)
            {
                return Err(Refusal::Change(ChangeRefusal::NotCaughtUp(*id)));
            }
        }
        Ok(new)
    }

    /// Returns the membership, unless it could stall the cluster.
    fn check_risks(
        &self,
        now: Moment,
        new: Membership,
        changes: &[Change],
    ) -> Result<Membership, Refusal> {
        self.check_addresses(&new).map_err(Refusal::Change)?;
        self.check_links(now, &new).map_err(Refusal::Change)?;
        if new.is_joint() {
            self.check_reachability(now, &new, changes).map_err(Refusal::Change)?;
        }
        Ok(new)
    }

    /// Checks that the change will not stall the cluster: each new voter has caught up, and a
    /// quorum of the resulting voters is reachable.
    fn check_reachability(
        &self,
        now: Moment,
        new: &Membership,
        changes: &[Change],
    ) -> Result<(), ChangeRefusal> {
        let enough = self.caught_up_from();
        let timeout = self.config.election_timeout;
        let heard = |progress: &Progress| takes_part(progress, now, timeout);
        for change in changes {
            let ready = |progress: &Progress| heard(progress) && caught_up(progress, enough);
            if let Change::Promote(id) = change
                && !self.leader.follower(*id).is_some_and(ready)
            {
                return Err(ChangeRefusal::NotCaughtUp(*id));
            }
        }
        if !new.completed().reached(|id| self.is_reachable(now, id)) {
            return Err(ChangeRefusal::WouldLoseQuorum);
        }
        Ok(())
    }

    /// Checks that no member is added or moved to the address of another one. A member that
    /// advertises its new peer address does listen there, so the other one's record is outdated.
    fn check_addresses(&self, new: &Membership) -> Result<(), ChangeRefusal> {
        let moved = self.cut_off_by(new);
        let is_placed = |id| self.state.membership().member(id).is_none() || moved.contains(&id);
        for member in new.members.iter().filter(|it| is_placed(it.id)) {
            let mut others = new.members.iter().filter(|it| it.id != member.id);
            let addresses = [member.peer.as_str(), &member.client];
            if let Some(it) = others.find(|it| addresses_collide(addresses, [&it.peer, &it.client]))
            {
                return Err(ChangeRefusal::AddressTaken(it.id));
            }
        }
        Ok(())
    }

    /// Checks that the change can be committed even if its new peer addresses are wrong. Each node
    /// dials a new address as soon as it has the entry, and a correction would need a quorum too.
    fn check_links(&self, now: Moment, new: &Membership) -> Result<(), ChangeRefusal> {
        let own = self.state.id();
        let cut = self.cut_off_by(new);
        let Some(voter) = cut.iter().find(|id| new.votes(**id)) else { return Ok(()) };
        // A single voter needs no link.
        if new.reached(|id| id == own) {
            return Ok(());
        }
        let stays = |id| self.is_reachable(now, id) && !cut.contains(&id);
        if !new.reached(stays) {
            return Err(ChangeRefusal::WouldCutVoter(*voter));
        }
        // Followers reply on connections that they dial, so all replies would go astray.
        if cut.contains(&own) {
            return Err(ChangeRefusal::WouldCutLeader(own));
        }
        Ok(())
    }

    /// The members that get a new peer address which they do not advertise themselves.
    fn cut_off_by(&self, new: &Membership) -> Vec<NodeId> {
        let cut = new.members.iter().filter(|member| {
            self.state.membership().member(member.id).is_some_and(|old| old.peer != member.peer)
                && !self.links.advertises(member.id, &member.peer)
        });
        cut.map(|member| member.id).collect()
    }

    /// Whether a member would help this leader to commit an entry now.
    fn is_reachable(&self, now: Moment, id: NodeId) -> bool {
        let timeout = self.config.election_timeout;
        id == self.state.id()
            || self.leader.follower(id).is_some_and(|it| takes_part(it, now, timeout))
    }

    /// The index that a member must have to count as caught up. It may lack a fixed number of
    /// entries or, under load, those of the last two heartbeats (dissertation §4.2.1).
    fn caught_up_from(&self) -> Index {
        let few = Index(self.state.last_index().0.saturating_sub(Config::CAUGHT_UP));
        self.leader.rounds.earlier_end().map_or(few, |end| end.min(few))
    }

    /// Appends a membership, which is in effect from here on.
    fn append(&mut self, now: Moment, new: Membership, ticket: Option<Ticket>) {
        let is_joint = new.is_joint();
        let cut = self.cut_off_by(&new);
        let index = self.leader.append(self.state, Payload::Membership(new));
        self.state.adopt_membership(self.out);
        self.leader.track_members(now, self.state, self.links);
        for (id, progress) in &mut self.leader.progress {
            if cut.contains(id) || cut.contains(&self.state.id()) {
                progress.cut_at = index;
            }
        }
        // A joint membership is only the first step, so the request waits for the second.
        match ticket {
            Some(ticket) if is_joint => self.leader.change = Some(ticket),
            Some(ticket) => self.leader.waiting.push_back((index, ticket)),
            None => {}
        }
        // With fewer voters, pending entries may already be on a quorum.
        self.leader.advance_commit(self.state, self.out);
    }

    /// Runs in each drain. Completes a committed joint membership, or promotes learners that have
    /// caught up.
    pub(crate) fn advance(&mut self, now: Moment) {
        let members = self.state.membership();
        if !self.state.is_membership_committed() {
            return;
        }
        if members.is_joint() {
            // Both majorities have the joint entry, so the old voters can no longer decide alone.
            let done = members.completed();
            let ticket = self.leader.change.take();
            self.append(now, done, ticket);
        } else if self.config.promote_learners && self.state.is_voter() {
            self.promote(now);
        }
    }

    /// Promotes the learners that have stayed caught up for long enough (dissertation §4.2.1).
    fn promote(&mut self, now: Moment) {
        let enough = self.caught_up_from();
        let (timeout, wait) = (self.config.election_timeout, self.config.promote_after);
        let mut ready = Vec::new();
        let members = self.state.membership().members.iter();
        for learner in members.filter(|member| member.role == MemberRole::Learner) {
            let Some(progress) = self.leader.progress.get_mut(&learner.id) else { continue };
            // Any lag restarts the learner's waiting time.
            if !takes_part(progress, now, timeout) || !caught_up(progress, enough) {
                progress.caught_up = None;
            } else if now.since(*progress.caught_up.get_or_insert(now)) >= wait {
                ready.push(Change::Promote(learner.id));
            }
        }
        // A refused promotion is tried again in the next drain.
        if !ready.is_empty()
            && let Ok(new) = self.check_rules(&ready)
            && let Ok(new) = self.check_risks(now, new, &ready)
        {
            self.append(now, new, None);
        }
    }
}

/// Whether a member answers and stores entries. Heartbeat replies alone do not help to commit.
fn takes_part(progress: &Progress, now: Moment, timeout: Duration) -> bool {
    let is_heard = progress.connected && now.since(progress.last_contact) < timeout;
    is_heard && !progress.keeping_up.is_overdue() && progress.match_index >= progress.cut_at
}

/// Whether a member has acknowledged all entries up to `enough`. It must have acknowledged
/// something, even if the log is so short that `enough` is 0.
fn caught_up(progress: &Progress, enough: Index) -> bool {
    !progress.needs_snapshot() && progress.match_index > Index(0) && progress.match_index >= enough
}
