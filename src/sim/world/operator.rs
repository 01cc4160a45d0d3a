//! Simulated operators, which change the membership. They send a request to the current leader,
//! check the result and retry. Under faults an errand may never be accepted, so it ends after a while.
//! I55 checks each change that is accepted.

use std::collections::{BTreeMap, VecDeque};

use quorate_core::replica::Operation;
use quorate_protocol::types::{Change, Index, Member, MemberRole, Membership, NodeId};
use quorate_raft::{self as raft, Status};

use crate::chance::Chance;
use crate::facts::Fact;
use crate::plan::{Order, Power, Target};
use crate::world::cluster::Cluster;
use crate::world::cluster::process::{Input, Reply};
use crate::world::queue::Event;

/// How long an operator tries before giving up.
const TIMEOUT_US: u64 = 4_000_000;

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
    /// The node has announced the name with this number.
    Named(u64),
}

/// The operators' tasks in progress.
pub(crate) struct Operators {
    pub(crate) errands: BTreeMap<u64, Errand>,
    next_errand: u64,
}

impl Default for Operators {
    fn default() -> Self {
        Self { errands: BTreeMap::new(), next_errand: 1 }
    }
}

/// An operator's task in progress.
pub(crate) struct Errand {
    node: NodeId,
    steps: VecDeque<Step>,
    until: u64,
    chance: Chance,
}

/// A dummy address. Simulated nodes find each other by id.
fn peer_address(number: u64) -> String {
    format!("moved{number}")
}

/// A later name sorts after an earlier one, which I16 and I55 rely on.
fn name(number: u64) -> String {
    format!("name{number:06}")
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
            Wish::Named(to) => members.member(node).is_none_or(|it| it.name == name(to)),
        }
    }

    fn changes(self, node: NodeId, members: &Membership) -> Vec<Change> {
        let learners = members.members.iter().filter(|it| it.role == MemberRole::Learner);
        let learners = learners.map(|it| it.id).filter(|id| *id != node).map(Change::Promote);
        match self {
            Wish::Member { standby } => {
                let role = if standby { MemberRole::Standby } else { MemberRole::Learner };
                vec![Change::Add(Member { role, ..Member::voter(node, "", format!("n{node}")) })]
            }
            Wish::Promoted => learners.collect(),
            Wish::NoVoter => vec![Change::Demote(node)],
            Wish::NoMember => vec![Change::Remove(node)],
            Wish::Swapped => learners.chain([Change::Remove(node)]).collect(),
            Wish::Moved(to) => {
                vec![Change::Move { id: node, peer: Some(peer_address(to)), client: None }]
            }
            Wish::Named(_) => {
                let client = members.member(node).map(|it| it.client.clone());
                vec![Change::Move { id: node, peer: None, client }]
            }
        }
    }
}

impl Operators {
    /// Starts an operator's task.
    pub(crate) fn order(&mut self, cluster: &mut Cluster, order: Order, mut chance: Chance) {
        let Some(node) = node_for(cluster, order) else { return };
        if self.errands.values().any(|errand| errand.node == node) {
            return;
        }
        let change = |wish, force| Step::Change { wish, force };
        let mut steps = match order {
            Order::Add { standby, old_disk_speaks, .. } => {
                let used = !cluster.machine(node).absent && !cluster.machine(node).fresh;
                let mut steps = vec![change(Wish::Member { standby }, false), Step::Start];
                if chance.percent(50) {
                    steps.reverse();
                }
                if used || cluster.machine(node).gone {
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
        if cluster.plan.members.names {
            steps.insert(0, change(Wish::Named(2 * number), false));
            steps.push(change(Wish::Named(2 * number + 1), false));
        }
        self.next_errand += 1;
        let until = cluster.now + TIMEOUT_US;
        self.errands.insert(number, Errand { node, steps: steps.into(), until, chance });
        cluster.queue.push(cluster.now, Event::Errand { number });
    }

    /// Continues an operator's task.
    pub(crate) fn errand(&mut self, cluster: &mut Cluster, number: u64) {
        let Some(mut errand) = self.errands.remove(&number) else { return };
        if cluster.calm || cluster.now > errand.until {
            return;
        }
        while let Some(step) = errand.steps.front().cloned() {
            if !take_step(cluster, &mut errand, &step) {
                break;
            }
            errand.steps.pop_front();
        }
        if !errand.steps.is_empty() {
            let again = cluster.now + errand.chance.between(20_000, 300_000);
            self.errands.insert(number, errand);
            cluster.queue.push(again, Event::Errand { number });
        }
    }
}

/// The node that a request applies to.
fn node_for(cluster: &Cluster, order: Order) -> Option<NodeId> {
    let members = &cluster.machine(cluster.leader()?).status()?.membership;
    match order {
        Order::Add { node, .. } => {
            let free = cluster.ids().into_iter().filter(|id| members.member(*id).is_none());
            let free: Vec<NodeId> = free.collect();
            let place = usize::try_from(node.checked_rem(free.len() as u64)?).ok()?;
            free.get(place).copied()
        }
        Order::Promote { .. } => {
            members.members.iter().find(|it| it.role == MemberRole::Learner).map(|it| it.id)
        }
        Order::Replace { .. } => {
            let lost = members.ids().find(|id| cluster.machine(*id).gone);
            lost.or_else(|| member_for(cluster, members, order.target()?))
        }
        Order::Demote { .. } | Order::Remove { .. } | Order::Move { .. } | Order::Swap { .. } => {
            member_for(cluster, members, order.target()?)
        }
    }
}

fn member_for(cluster: &Cluster, members: &Membership, target: Target) -> Option<NodeId> {
    let id = cluster.resolve(target);
    members.member(id).map(|member| member.id)
}

/// Attempts a step. Returns whether it is complete.
fn take_step(cluster: &mut Cluster, errand: &mut Errand, step: &Step) -> bool {
    let node = errand.node;
    match step {
        Step::Change { wish, force } => pursue(cluster, node, *wish, *force),
        Step::NewDisk { old_speaks } => {
            if !is_free(cluster, node) {
                errand.until = 0;
                return false;
            }
            new_disk(cluster, node, *old_speaks);
            true
        }
        Step::Start => {
            cluster.bring_up(node);
            true
        }
    }
}

/// Returns whether the wanted state is reached. If not, sends the request to the leader.
fn pursue(cluster: &mut Cluster, node: NodeId, wish: Wish, force: bool) -> bool {
    let Some(leader) = cluster.leader() else { return false };
    let Some(Status { membership, membership_committed, .. }) =
        cluster.machine(leader).status().cloned()
    else {
        return false;
    };
    if membership_committed && !membership.is_joint() && wish.holds(node, &membership) {
        return true;
    }
    let changes = wish.changes(node, &membership);
    let after = membership.changed(&changes, Index(u64::MAX / 2));
    // Never request a change that would lose the quorum permanently, even with `force`.
    let fatal = after.is_ok_and(|after| !cluster.can_go_on(&after, None));
    if changes.is_empty() || fatal {
        return false;
    }
    let mut asked = changes.clone();
    if let (Wish::Named(to), Some(process)) = (wish, &cluster.machine(leader).process) {
        process.shared.names.learn(node, Some(name(to).as_bytes()));
        asked.push(Change::Name(node, name(to)));
    }
    let request = Input::Operate(Operation::ChangeMembers { changes, force }, Reply::Change(asked));
    if let Wish::Moved(to) = wish {
        request_move(cluster, leader, (node, to), request);
    } else {
        cluster.step(leader, request);
    }
    false
}

/// Every second address is one that the node advertises. The others may be an operator's slip.
fn request_move(cluster: &mut Cluster, leader: NodeId, (node, to): (NodeId, u64), request: Input) {
    if to.is_multiple_of(2) {
        cluster.feed(leader, raft::Input::Advertised { node, address: peer_address(to) });
        return cluster.step(leader, request);
    }
    let status = |cluster: &Cluster| {
        cluster.machine(leader).process.as_ref().map(|it| it.replica.node().status())
    };
    let before = status(cluster);
    cluster.step(leader, request);
    if let Some((before, after)) = before.zip(status(cluster))
        && before.membership.member(node) != after.membership.member(node)
    {
        cluster.observer.tell(cluster.now, &Fact::MovedBlindly { node, leader: &before });
    }
}

/// Whether a node is not a member, and no node believes that it was added again.
fn is_free(cluster: &Cluster, id: NodeId) -> bool {
    let known = cluster.observer.known();
    let at = known.committed.membership_index();
    let is_in = |membership: &Membership| membership.member(id).is_some();
    let newer = known.nodes.values().filter(|image| image.log.membership_index() > at);
    let mut newer = newer.filter_map(|image| image.log.membership());
    !known.committed.membership().is_some_and(is_in) && !newer.any(is_in)
}

/// Gives a node an empty disk. The old disk may stay active under the same id.
fn new_disk(cluster: &mut Cluster, id: NodeId, old_speaks: bool) {
    let machine = cluster.machine_mut(id);
    let old = (machine.incarnation, machine.added().unwrap_or_default());
    machine.old_disk = (old_speaks && !machine.absent).then_some(old);
    if machine.absent {
        machine.gone = false;
        return;
    }
    cluster.crash(id, Power::Synced, u64::MAX / 4);
    cluster.machine_mut(id).replace_disk();
    cluster.observer.tell(cluster.now, &Fact::Replaced { node: id });
}
