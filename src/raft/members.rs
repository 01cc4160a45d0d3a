//! Membership changes in a running cluster: joint consensus (Raft §6), learners, and the rules that
//! allow only one change at a time.

use std::time::Duration;

use super::config::Config;
use super::effects::Refusal;
use super::events::{Note, StepDownReason};
use super::leader::progress::Progress;
use super::node::{Node, Role};
use crate::types::{
    Change, ChangeRefusal, Index, MemberRole, Membership, Moment, NodeId, Payload, Ticket,
    addresses_collide,
};

impl Node {
    /// Starts or refuses an operator's change. If it starts, the ticket is answered on completion.
    pub(super) fn change_members(
        &mut self,
        now: Moment,
        ticket: Ticket,
        changes: &[Change],
        force: bool,
    ) {
        match self.check_change(now, changes, force) {
            Ok(membership) => self.append_membership(now, membership, Some(ticket)),
            Err(refusal) => self.out.refused.push((ticket, refusal)),
        }
    }

    /// Returns the resulting membership, or why the changes are refused. Only one change runs at a
    /// time, and none starts before an entry of this term is committed (dissertation §4.1 and its
    /// erratum). A member that lacks the log cannot become a voter.
    fn check_change(
        &self,
        now: Moment,
        changes: &[Change],
        force: bool,
    ) -> Result<Membership, Refusal> {
        let Role::Leader(leader) = &self.role else {
            return Err(self.leader.map_or(Refusal::NoLeader, Refusal::NotLeader));
        };
        if let Some(transfer) = &leader.transfer {
            return Err(Refusal::Transferring(transfer.to));
        }
        if self.commit < leader.term_start {
            return Err(Refusal::Change(ChangeRefusal::NotSettled));
        }
        // A leader that is being removed starts no other change.
        let leaves = !self.membership.votes(self.config.id);
        if leaves || self.change_under_way() {
            return Err(Refusal::Change(ChangeRefusal::UnderWay));
        }
        let index = self.log.last().index.next();
        let new = self.membership.changed(changes, index).map_err(Refusal::Change)?;
        for change in changes {
            // A voter must have the entry that added it. `force` does not override this.
            if let Change::Promote(id) = change
                && let Some(member) = self.membership.member(*id)
                && self.progress_of(*id).is_some_and(|progress| progress.match_index < member.added)
            {
                return Err(Refusal::Change(ChangeRefusal::NotCaughtUp(*id)));
            }
        }
        // `force` skips these checks: the unreachable members may be the ones to remove.
        if !force {
            self.check_addresses(&new).map_err(Refusal::Change)?;
            self.check_links(now, &new).map_err(Refusal::Change)?;
        }
        if !force && new.is_joint() {
            self.check_reachability(now, &new, changes).map_err(Refusal::Change)?;
        }
        Ok(new)
    }

    /// Whether the newest membership is uncommitted or joint. No other change may start meanwhile.
    pub(super) fn change_under_way(&self) -> bool {
        self.membership.is_joint() || self.log.membership_index() > self.commit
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
                && !self.progress_of(*id).is_some_and(ready)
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
        let is_placed = |id| self.membership.member(id).is_none() || moved.contains(&id);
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
        let own = self.config.id;
        let cut = self.cut_off_by(new);
        let Some(voter) = cut.iter().find(|id| new.votes(**id)) else { return Ok(()) };
        // A single voter needs no link.
        if new.reached(|id| id == own) {
            return Ok(());
        }
        if !new.reached(|id| self.is_reachable(now, id) && !cut.contains(&id)) {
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
            self.membership.member(member.id).is_some_and(|old| old.peer != member.peer)
                && self.advertised.get(&member.id) != Some(&member.peer)
        });
        cut.map(|member| member.id).collect()
    }

    /// Records a member's own word on its address. Other nodes are ignored, which bounds the map.
    pub(super) fn note_advertised(&mut self, node: NodeId, address: String) {
        if node == self.config.id || self.membership.member(node).is_some() {
            self.advertised.insert(node, address);
        }
    }

    /// Whether a member would help this leader to commit an entry now.
    fn is_reachable(&self, now: Moment, id: NodeId) -> bool {
        let timeout = self.config.election_timeout;
        id == self.config.id || self.progress_of(id).is_some_and(|it| takes_part(it, now, timeout))
    }

    /// The index that a member must have to count as caught up. It may lack a fixed number of
    /// entries or, under load, those of the last two heartbeats (dissertation §4.2.1).
    fn caught_up_from(&self) -> Index {
        let last = self.log.last().index;
        let few = Index(last.0.saturating_sub(Config::CAUGHT_UP));
        match &self.role {
            Role::Leader(leader) => few.min(leader.ends[0]),
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => few,
        }
    }

    /// What this leader knows of another member.
    fn progress_of(&self, id: NodeId) -> Option<&Progress> {
        match &self.role {
            Role::Leader(leader) => leader.progress.get(&id),
            Role::Follower | Role::PreCandidate(_) | Role::Candidate(_) => None,
        }
    }

    /// Appends a membership, which is in effect from here on.
    fn append_membership(&mut self, now: Moment, new: Membership, ticket: Option<Ticket>) {
        let joint = new.is_joint();
        let cut = self.cut_off_by(&new);
        let entry = self.append_own(Payload::Membership(new));
        self.adopt_membership();
        self.reconcile_progress(now);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.uncommitted_bytes += entry.weight();
        for (id, progress) in &mut leader.progress {
            if cut.contains(id) || cut.contains(&self.config.id) {
                progress.cut_at = entry.index;
            }
        }
        // A joint membership is only the first step, so the request waits for the second.
        match ticket {
            Some(ticket) if joint => leader.change = Some(ticket),
            Some(ticket) => leader.waiting.push_back((entry.index, ticket)),
            None => {}
        }
        // With fewer voters, pending entries may already be on a quorum.
        self.advance_commit();
    }

    /// Puts the log's newest membership into effect, committed or not (Raft §6). If a truncation
    /// removes it, the previous membership applies again.
    pub(super) fn adopt_membership(&mut self) {
        let newest = self.log.membership();
        if newest == self.membership {
            return;
        }
        let voters: Vec<NodeId> = newest.voters().collect();
        let others = newest.ids().filter(|id| !voters.contains(id)).collect();
        let index = self.log.membership_index();
        let joint = newest.is_joint();
        self.note(Note::Members { index, voters, others, joint });
        // The caller connects to new members and disconnects from former ones.
        self.out.membership = Some(newest.clone());
        self.membership = newest;
    }

    /// Starts tracking the progress of new members, and stops tracking former ones.
    fn reconcile_progress(&mut self, now: Moment) {
        let last = self.log.last().index;
        let own = self.config.id;
        let ids: Vec<NodeId> = self.membership.ids().filter(|id| *id != own).collect();
        let Role::Leader(leader) = &mut self.role else { return };
        leader.progress.retain(|id, _| ids.contains(id));
        for id in ids {
            let connected = self.connected.get(&id).copied().unwrap_or(true);
            leader.progress.entry(id).or_insert_with(|| Progress::new(last, now, connected));
        }
    }

    /// Runs in each drain of a leader. Completes a committed joint membership, promotes learners
    /// that have caught up, and steps down if this node is no longer a voter.
    pub(super) fn lead_members(&mut self, now: Moment) {
        let uncommitted = self.log.membership_index() > self.commit;
        if uncommitted {
            return;
        }
        if self.membership.is_joint() {
            // Both majorities have the joint entry, so the old voters can no longer decide alone.
            let done = self.membership.completed();
            let Role::Leader(leader) = &mut self.role else { return };
            let ticket = leader.change.take();
            self.append_membership(now, done, ticket);
        } else if !self.membership.votes(self.config.id) {
            // Answer the pending requests first. That wait ends, because none were accepted after
            // the removal was appended. Also wait for this term's first commit: a non-voter leads
            // only to get its log to a quorum of the voters.
            let is_settled =
                matches!(&self.role, Role::Leader(own) if own.term_start <= self.commit);
            let answered = self.applying.handed >= self.commit || self.state_pace.is_late(now);
            if is_settled && answered {
                self.leave(now, StepDownReason::Removed);
            }
        } else if self.config.promote_learners {
            self.promote(now);
        }
    }

    /// Steps down because this node must not lead. The best successor is asked to campaign
    /// at once, which saves an election timeout (Raft §6, third problem; dissertation §4.2.2).
    pub(super) fn leave(&mut self, now: Moment, why: StepDownReason) {
        if let Some(to) = self.best_successor() {
            self.send(to, super::message::Message::TimeoutNow { term: self.term() });
        }
        self.beat(now);
        self.step_down(now, why);
    }

    /// Promotes the learners that have stayed caught up for long enough (dissertation §4.2.1).
    fn promote(&mut self, now: Moment) {
        let learners = self.membership.members.iter().filter(|m| m.role == MemberRole::Learner);
        let learners: Vec<NodeId> = learners.map(|member| member.id).collect();
        if learners.is_empty() {
            return;
        }
        let enough = self.caught_up_from();
        let timeout = self.config.election_timeout;
        let time_limit = self.config.promote_after;
        let Role::Leader(leader) = &mut self.role else { return };
        let mut ready = Vec::new();
        for id in learners {
            let Some(progress) = leader.progress.get_mut(&id) else { continue };
            let there = takes_part(progress, now, timeout);
            // Any lag restarts the learner's waiting time.
            if !there || !caught_up(progress, enough) {
                progress.caught_up = None;
            } else if now.since(*progress.caught_up.get_or_insert(now)) >= time_limit {
                ready.push(Change::Promote(id));
            }
        }
        // A refused promotion is tried again in the next drain.
        if !ready.is_empty()
            && let Ok(new) = self.check_change(now, &ready, false)
        {
            self.append_membership(now, new, None);
        }
    }

    /// The connected voter with the highest match index.
    pub(super) fn best_successor(&self) -> Option<NodeId> {
        let Role::Leader(leader) = &self.role else { return None };
        let candidates = leader.progress.iter().filter(|(id, progress)| {
            progress.connected
                && !progress.needs_snapshot()
                && self.membership.voters().any(|voter| voter == **id)
        });
        let best =
            candidates.max_by_key(|(_, progress)| (progress.match_index, progress.last_contact));
        best.map(|(id, _)| *id)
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
