//! Changing the members while the group serves: joint consensus (Raft §6), learners, and the
//! rules that keep one change apart from the next.

use std::time::Duration;

use super::config::Config;
use super::effects::Refusal;
use super::node::{Node, Role};
use super::notes::{Note, StepDownReason};
use super::progress::Progress;
use crate::types::{
    Change, ChangeRefusal, Index, MemberRole, Membership, Moment, NodeId, Payload, Ticket,
};

impl Node {
    /// An operator's change. Its ticket ends when the change is complete, or here.
    pub(super) fn change_members(
        &mut self,
        now: Moment,
        ticket: Ticket,
        changes: &[Change],
        force: bool,
    ) {
        match self.judge_change(now, changes, force) {
            Ok(membership) => self.append_membership(now, membership, Some(ticket)),
            Err(refusal) => self.out.refused.push((ticket, refusal)),
        }
    }

    /// The membership that these changes lead to, or why they must wait or never be made: one change at a time, none
    /// before an entry of this term is committed (dissertation §4.1 and its erratum), and no voter that lacks the log.
    fn judge_change(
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
        // A leader that is being removed completes that, and begins nothing else.
        let leaves = !self.membership.votes(self.config.id);
        if leaves || self.change_under_way() {
            return Err(Refusal::Change(ChangeRefusal::UnderWay));
        }
        let index = self.log.last().index.next();
        let new = self.membership.changed(changes, index).map_err(Refusal::Change)?;
        for change in changes {
            // It holds nothing that it was added with yet, and as a voter would have to; nor by force.
            if let Change::Promote(id) = change
                && let Some(member) = self.membership.member(*id)
                && self.progress_of(*id).is_some_and(|progress| progress.match_index < member.added)
            {
                return Err(Refusal::Change(ChangeRefusal::NotCaughtUp(*id)));
            }
        }
        // By force also where too few are reachable: those may be the ones to be removed.
        if !force && new.is_joint() {
            self.judge_reach(now, &new, changes).map_err(Refusal::Change)?;
        }
        Ok(new)
    }

    /// Whether the newest membership is not committed, or joint: then no other may follow.
    pub(super) fn change_under_way(&self) -> bool {
        self.membership.is_joint() || self.log.membership_index() > self.commit
    }

    /// A change must not stop the group: who becomes a voter has caught up, and a quorum of the
    /// new voters is there.
    fn judge_reach(
        &self,
        now: Moment,
        new: &Membership,
        changes: &[Change],
    ) -> Result<(), ChangeRefusal> {
        let enough = self.caught_up_from();
        let timeout = self.config.election_timeout;
        let own = self.config.id;
        let heard = |progress: &Progress| takes_part(progress, now, timeout);
        for change in changes {
            let ready = |progress: &Progress| heard(progress) && caught_up(progress, enough);
            if let Change::Promote(id) = change
                && !self.progress_of(*id).is_some_and(ready)
            {
                return Err(ChangeRefusal::NotCaughtUp(*id));
            }
        }
        let reachable = |id: NodeId| id == own || self.progress_of(id).is_some_and(heard);
        if new.completed().reached(|id| u8::from(reachable(id))) == 0 {
            return Err(ChangeRefusal::WouldLoseQuorum);
        }
        Ok(())
    }

    /// Who holds everything up to here is caught up: the end of the log but for some entries, or,
    /// where many come in, for those of the last moment (dissertation §4.2.1).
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
        let entry = self.append_own(Payload::Membership(new));
        self.adopt_membership();
        self.reconcile_progress(now);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.uncommitted_bytes += entry.weight();
        // A joint one is half of the change: who asked waits for the other half.
        match ticket {
            Some(ticket) if joint => leader.change = Some(ticket),
            Some(ticket) => leader.waiting.push_back((entry.index, ticket)),
            None => {}
        }
        // With fewer voters, what waits may be on a quorum already.
        self.advance_commit();
    }

    /// Takes the newest membership of the log into effect, committed or not (Raft §6). Where a truncation
    /// removes it, the one before is in effect again.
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
        // The caller makes ways to those who came, and ends those to whoever left.
        self.out.membership = Some(newest.clone());
        self.membership = newest;
    }

    /// A leader keeps a progress for each other member, and for nobody else.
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

    /// A leader's part of the drain: completes what is joint and committed, promotes who has
    /// caught up, and goes when it is no voter any more.
    pub(super) fn lead_members(&mut self, now: Moment) {
        let uncommitted = self.log.membership_index() > self.commit;
        if uncommitted {
            return;
        }
        if self.membership.is_joint() {
            // Both majorities have the joint one, so none can decide by the old voters alone any more.
            let done = self.membership.completed();
            let Role::Leader(leader) = &mut self.role else { return };
            let ticket = leader.change.take();
            self.append_membership(now, done, ticket);
        } else if !self.membership.votes(self.config.id) {
            // Who waits on this leadership is answered first. Nothing was taken since the removal
            // was appended, so that comes. Of the voters enough hold the log once its own entry is
            // committed: one that never had a vote leads for that.
            let is_settled =
                matches!(&self.role, Role::Leader(own) if own.term_start <= self.commit);
            let answered = self.applying.handed >= self.commit;
            if is_settled && answered {
                self.leave(now);
            }
        } else if self.config.promote_learners {
            self.promote(now);
        }
    }

    /// It was removed, and that is committed: the best of the others is asked to take over, so
    /// that nobody waits for a timeout (Raft §6, third problem; dissertation §4.2.2).
    fn leave(&mut self, now: Moment) {
        if let Some(to) = self.best_successor() {
            self.send(to, super::message::Message::TimeoutNow { term: self.term() });
        }
        self.beat(now);
        self.step_down(now, StepDownReason::Removed);
    }

    /// Makes voters of the learners that have been level for long enough (dissertation §4.2.1).
    fn promote(&mut self, now: Moment) {
        let learners = self.membership.members.iter().filter(|m| m.role == MemberRole::Learner);
        let learners: Vec<NodeId> = learners.map(|member| member.id).collect();
        if learners.is_empty() {
            return;
        }
        let enough = self.caught_up_from();
        let timeout = self.config.election_timeout;
        let patience = self.config.promote_after;
        let Role::Leader(leader) = &mut self.role else { return };
        let mut ready = Vec::new();
        for id in learners {
            let Some(progress) = leader.progress.get_mut(&id) else { continue };
            let there = takes_part(progress, now, timeout);
            // One moment in which it lags, and its time begins anew.
            if !there || !caught_up(progress, enough) {
                progress.caught_up = None;
            } else if now.since(*progress.caught_up.get_or_insert(now)) >= patience {
                ready.push(Change::Promote(id));
            }
        }
        // What is refused now is tried again with the next drain.
        if !ready.is_empty()
            && let Ok(new) = self.judge_change(now, &ready, false)
        {
            self.append_membership(now, new, None);
        }
    }

    /// The voter that lacks least, of those that are there.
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

/// It is heard, and stores entries: a member that only answers heartbeats helps no commit.
fn takes_part(progress: &Progress, now: Moment, timeout: Duration) -> bool {
    let is_heard = progress.connected && now.since(progress.last_contact) < timeout;
    is_heard && !progress.keeping_up.is_overdue()
}

/// It holds everything up to `enough`; and it has said so: a short log is no proof.
fn caught_up(progress: &Progress, enough: Index) -> bool {
    !progress.needs_snapshot() && progress.match_index > Index(0) && progress.match_index >= enough
}
