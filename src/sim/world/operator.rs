//! Simulated operators, which change the membership. They send a request to the current leader,
//! check the result and retry.

use std::collections::VecDeque;

use quorate_core::raft::Status;
use quorate_core::replica::Operation;
use quorate_core::types::{Change, Index, Member, MemberRole, Membership, NodeId};

use super::World;
use super::process::{Input, Reply};
use super::queue::Event;
use crate::chance::Chance;
use crate::facts::Fact;
use crate::known::is_quorum;
use crate::plan::{Order, Power, Target};

/// How long an operator tries before giving up.
const PATIENCE_US: u64 = 4_000_000;

/// One step of an operator's task.
#[derive(Clone, Debug)]
enum Step {
    /// Requests a membership change.
    Change { wish: Wish, force: bool },
    /// Gives a non-member a new disk. The old disk may stay active.
    NewDisk { old_speaks: bool },
    /// Makes sure that the node is running.
    Start,
}

/// The state that an operator wants a node to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Wish {
    Member {
        standby: bool,
    },
    /// Every learner is a voter.
    Promoted,
    NoVoter,
    NoMember,
    /// Every learner is a voter, and the node is no longer a member.
    Swapped,
    /// The node has the peer address with this number.
    Moved(u64),
}

/// An operator's task in progress.
pub(super) struct Errand {
    node: NodeId,
    steps: VecDeque<Step>,
    until: u64,
    chance: Chance,
}

/// A dummy address. Simulated nodes find each other by id.
fn peer_address(number: u64) -> String {
    format!("moved{number}")
}

impl Wish {
    fn holds(self, node: NodeId, members: &Membership) -> bool {
        let role = members.member(node).map(|member| member.role);
        let learners = members.members.iter().any(|member| member.role == MemberRole::Learner);
        match self {
            Wish::Member { .. } => role.is_some(),
            Wish::Promoted => !learners,
            Wish::NoVoter => role != Some(MemberRole::Voter),
            Wish::NoMember => role.is_none(),
            Wish::Swapped => role.is_none() && !learners,
            Wish::Moved(to) => members.member(node).is_none_or(|it| it.peer == peer_address(to)),
        }
    }

    fn changes(self, node: NodeId, members: &Membership) -> Vec<Change> {
        let learners = members.members.iter().filter(|it| it.role == MemberRole::Learner);
        let learners = learners.map(|it| it.id).filter(|id| *id != node).map(Change::Promote);
        match self {
            Wish::Member { standby } => {
                let role = if standby { MemberRole::Standby } else { MemberRole::Learner };
                let peer = String::new();
                let client = format!("n{node}");
                let added = Index(0);
                vec![Change::Add(Member { id: node, peer, client, role, added })]
            }
            Wish::Promoted => learners.collect(),
            Wish::NoVoter => vec![Change::Demote(node)],
            Wish::NoMember => vec![Change::Remove(node)],
            Wish::Swapped => learners.chain([Change::Remove(node)]).collect(),
            Wish::Moved(to) => {
                vec![Change::Move { id: node, peer: Some(peer_address(to)), client: None }]
            }
        }
    }
}

impl World {
    /// Starts an operator's task.
    pub(super) fn order(&mut self, order: Order, mut chance: Chance) {
        let Some(node) = self.node_for(order) else { return };
        if self.errands.values().any(|errand| errand.node == node) {
            return;
        }
        let change = |wish, force| Step::Change { wish, force };
        let steps = match order {
            Order::Add { standby, old_disk_speaks, .. } => {
                let used = !self.machine(node).absent && !self.machine(node).fresh;
                let mut steps = vec![change(Wish::Member { standby }, false), Step::Start];
                if chance.percent(50) {
                    steps.reverse();
                }
                if used || self.machine(node).gone {
                    steps.insert(0, Step::NewDisk { old_speaks: old_disk_speaks });
                }
                steps
            }
            Order::Promote { force } => vec![change(Wish::Promoted, force)],
            Order::Demote { .. } => vec![change(Wish::NoVoter, false)],
            Order::Remove { force, .. } => vec![change(Wish::NoMember, force)],
            Order::Replace { .. } => {
                let add = change(Wish::Member { standby: false }, false);
                vec![
                    change(Wish::NoMember, false),
                    Step::NewDisk { old_speaks: false },
                    add,
                    Step::Start,
                ]
            }
            Order::Swap { .. } => vec![change(Wish::Swapped, false)],
            Order::Move { .. } => vec![change(Wish::Moved(self.next_errand), false)],
        };
        let number = self.next_errand;
        self.next_errand += 1;
        let until = self.now + PATIENCE_US;
        self.errands.insert(number, Errand { node, steps: steps.into(), until, chance });
        self.queue.push(self.now, Event::Errand { number });
    }

    /// The node that a request applies to.
    fn node_for(&self, order: Order) -> Option<NodeId> {
        let members = &self.machine(self.leader()?).status()?.membership;
        match order {
            Order::Add { node, .. } => {
                let free = self.ids().into_iter().filter(|id| members.member(*id).is_none());
                let free: Vec<NodeId> = free.collect();
                let place = usize::try_from(node.checked_rem(free.len() as u64)?).ok()?;
                free.get(place).copied()
            }
            Order::Promote { .. } => {
                members.members.iter().find(|it| it.role == MemberRole::Learner).map(|it| it.id)
            }
            Order::Replace { .. } => {
                let lost = members.ids().find(|id| self.machine(*id).gone);
                lost.or_else(|| self.member_for(members, order.target()?))
            }
            Order::Demote { .. }
            | Order::Remove { .. }
            | Order::Move { .. }
            | Order::Swap { .. } => self.member_for(members, order.target()?),
        }
    }

    fn member_for(&self, members: &Membership, target: Target) -> Option<NodeId> {
        let id = self.resolve(target);
        members.member(id).map(|member| member.id)
    }

    /// Continues an operator's task.
    pub(super) fn errand(&mut self, number: u64) {
        let Some(mut errand) = self.errands.remove(&number) else { return };
        if self.calm || self.now > errand.until {
            return;
        }
        while let Some(step) = errand.steps.front().cloned() {
            if !self.take_step(&mut errand, &step) {
                break;
            }
            errand.steps.pop_front();
        }
        if !errand.steps.is_empty() {
            let again = self.now + errand.chance.between(20_000, 300_000);
            self.errands.insert(number, errand);
            self.queue.push(again, Event::Errand { number });
        }
    }

    /// Attempts a step. Returns whether it is complete.
    fn take_step(&mut self, errand: &mut Errand, step: &Step) -> bool {
        let node = errand.node;
        match step {
            Step::Change { wish, force } => self.wish(node, *wish, *force),
            Step::NewDisk { old_speaks } => {
                if !self.is_free(node) {
                    errand.until = 0;
                    return false;
                }
                self.new_disk(node, *old_speaks);
                true
            }
            Step::Start => {
                self.bring_up(node);
                true
            }
        }
    }

    /// Returns whether the wanted state is reached. If not, sends the request to the leader.
    fn wish(&mut self, node: NodeId, wish: Wish, force: bool) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(Status { membership, membership_committed, .. }) =
            self.machine(leader).status().cloned()
        else {
            return false;
        };
        if membership_committed && !membership.is_joint() && wish.holds(node, &membership) {
            return true;
        }
        let changes = wish.changes(node, &membership);
        let after = membership.changed(&changes, Index(u64::MAX / 2));
        // Never request a change that would lose the quorum permanently, even with `force`.
        let fatal = after.is_ok_and(|after| !self.can_go_on(&after, None));
        if changes.is_empty() || fatal {
            return false;
        }
        self.step(
            leader,
            Input::Operate(Operation::ChangeMembers { changes, force }, Reply::Change),
        );
        false
    }

    /// Every membership that may be in effect on some node, now or later.
    pub(super) fn memberships(&self) -> Vec<Membership> {
        let known = self.observer.known();
        let live = known.nodes.iter().filter(|(id, _)| !self.machine(**id).gone);
        let logs = live.flat_map(|(_, image)| [&image.log, &image.durable_log]);
        let newest = logs.chain([&known.committed]).filter_map(|log| log.membership().cloned());
        let processes = self.machines.values().filter_map(|machine| machine.process.as_ref());
        let newest =
            newest.chain(processes.map(|process| process.replica.node().status().membership));
        let mut all: Vec<Membership> = Vec::new();
        for membership in newest {
            let done = membership.completed();
            let learners = done.members.iter().filter(|it| it.role == MemberRole::Learner);
            let promotions: Vec<Change> = learners.map(|it| Change::Promote(it.id)).collect();
            // Learners may be promoted one at a time or all together.
            let promotions = promotions.chunks(1).chain([promotions.as_slice()]);
            let joint = promotions.filter_map(|them| done.changed(them, Index(0)).ok());
            let mut now: Vec<Membership> = joint.collect();
            now.extend([membership, done]);
            for one in now {
                let done = one.completed();
                for one in [one, done] {
                    if !one.members.is_empty() && !all.contains(&one) {
                        all.push(one);
                    }
                }
            }
        }
        all
    }

    /// Whether a quorum of voters, not counting `without`, still have their disks and checkpoints.
    /// This must hold even if a learner that has just lost them is promoted.
    pub(super) fn can_go_on(&self, membership: &Membership, without: Option<NodeId>) -> bool {
        let there = |id| {
            let machine = self.machine(id);
            let away = machine.gone || machine.rotten || machine.absent;
            let away = away || machine.lacks_state();
            Some(id) != without && !away
        };
        let learners = membership.members.iter().filter(|it| it.role == MemberRole::Learner);
        let away = learners.map(|it| it.id).filter(|id| !there(*id));
        let away: Vec<Change> = away.map(Change::Promote).collect();
        let promoted = membership.completed().changed(&away, Index(0));
        is_quorum(membership, there) && promoted.is_ok_and(|them| is_quorum(&them, there))
    }

    /// Whether a node is not a member, and no node believes that it was added again.
    fn is_free(&self, id: NodeId) -> bool {
        let known = self.observer.known();
        let at = known.committed.membership_index();
        let is_in = |membership: &Membership| membership.member(id).is_some();
        let newer = known.nodes.values().filter(|image| image.log.membership_index() > at);
        let mut newer = newer.filter_map(|image| image.log.membership());
        !known.committed.membership().is_some_and(is_in) && !newer.any(is_in)
    }

    /// Gives a node an empty disk. The old disk may stay active under the same id.
    fn new_disk(&mut self, id: NodeId, old_speaks: bool) {
        let machine = self.machine_mut(id);
        let old = (machine.incarnation, machine.added().unwrap_or_default());
        machine.old_disk = (old_speaks && !machine.absent).then_some(old);
        if machine.absent {
            machine.gone = false;
            return;
        }
        self.crash(id, Power::Synced, u64::MAX / 4);
        self.machine_mut(id).replace_disk();
        self.observer.tell(self.now, &Fact::Replaced { node: id });
    }

    /// Starts a stopped node.
    fn bring_up(&mut self, id: NodeId) {
        self.machine_mut(id).absent = false;
        self.start(id);
        for other in self.ids().into_iter().filter(|other| *other != id) {
            self.begin_to_dial(id, other);
            self.begin_to_dial(other, id);
        }
    }
}
