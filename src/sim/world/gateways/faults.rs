//! Draws and injects the faults of a run. They depend on what the cluster does, so they are not in
//! the plan.

use std::time::Duration;

use quorate_core::replica::{Operation, Proposal};
use quorate_protocol::types::{Change, Member, MemberRole, Membership, Moment, NodeId};
use quorate_protocol::wire::client::{AccessOp, Grant, Role, Token};
use quorate_raft as raft;
use quorate_state::kv::{Command, WriteOp};

use super::gateway::{Gateway, SESSION_TTL_MS};
use super::{CALLS_END, Scene};
use crate::chance::Chance;
use crate::plan::Power;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::{Input, Reply};

/// The tokens that clients use. The second is revoked in some runs.
const TOKENS: [&str; 2] = ["kept", "revoked"];

/// The faults of a run. With fewer faults, the checks are stricter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Faults {
    None,
    /// The leader crashes or freezes once.
    Failover,
    /// A member is added, and later the leader is removed.
    Members,
    /// Disks are slow, and leaders report entries that are then replaced.
    Overwrites,
    All,
}

impl Faults {
    pub(super) fn draw(chance: &mut Chance) -> Self {
        let few = chance.pick(&[Self::None, Self::Failover, Self::Members, Self::Overwrites]);
        chance.pick(&[few, Self::All])
    }

    /// How many nodes wait to be added.
    pub(super) fn spares(self, chance: &mut Chance) -> u64 {
        match self {
            Self::Members => 1,
            Self::All => chance.pick(&[0, 0, 1, 2]),
            Self::None | Self::Failover | Self::Overwrites => 0,
        }
    }

    /// Whether slow or failed calls are allowed only on the node that a fault strikes.
    pub(super) fn are_mild(self) -> bool {
        matches!(self, Self::None | Self::Failover | Self::Members)
    }

    /// A generous limit, or now and then the tight one.
    pub(super) fn limit(self, tight: usize, chance: &mut Chance) -> usize {
        if self.are_mild() || chance.percent(60) { 1_000 } else { tight }
    }
}

pub(super) struct FaultInjector {
    faults_per_mille: u64,
    /// A leader that was cut off, and the time from which it is asked to lead again.
    comeback: Option<(NodeId, Moment)>,
    /// The nodes that are cut off at a later step.
    cuts: Vec<(NodeId, Moment)>,
    has_created_tokens: bool,
}

impl FaultInjector {
    pub(super) fn new(chance: &mut Chance) -> Self {
        let faults_per_mille = chance.pick(&[4, 12]);
        Self { faults_per_mille, comeback: None, cuts: Vec::new(), has_created_tokens: false }
    }

    pub(super) fn step(&mut self, cluster: &mut Cluster, all: &mut [Gateway], scene: &mut Scene) {
        if scene.now >= CALLS_END {
            cluster.network.calm = true;
            return;
        }
        let leader = cluster.leader().filter(|id| cluster.machine(*id).paused_until <= cluster.now);
        match (scene.faults, scene.now.0 / 1_000, leader) {
            (Faults::Failover, 3_000, Some(leader)) => {
                let kind = scene.chance.below(2);
                self.strike(kind, leader, cluster, all, scene);
            }
            (Faults::Members, 3_000, Some(leader)) => {
                let spare = NodeId(all.len() as u64);
                order_change(at(all, leader), add(spare));
            }
            (Faults::Members, 6_000, Some(leader)) => {
                at(all, leader).is_spared = false;
                order_change(at(all, leader), Change::Remove(leader));
            }
            (Faults::Overwrites, 2_000 | 4_700 | 7_400, Some(leader)) => {
                self.overwrite(cluster, at(all, leader), scene);
            }
            (Faults::All, ..) => self.strike_at_random(leader, cluster, all, scene),
            _ => {}
        }
        for (node, _) in self.cuts.extract_if(.., |(_, from)| scene.now >= *from) {
            cluster.isolate(node, 1_400);
        }
        if let Some(leader) = leader {
            self.create_tokens(cluster, at(all, leader), scene);
            let is_due = |(to, from): &mut (NodeId, Moment)| scene.now >= *from && *to != leader;
            if let Some((to, _)) = self.comeback.take_if(is_due) {
                order_transfer(at(all, leader), to);
            }
        }
    }

    /// Has the first leader create the tokens, and notes their numbers.
    fn create_tokens(&mut self, cluster: &Cluster, leader: &mut Gateway, scene: &mut Scene) {
        let Some(process) = &cluster.machine(leader.id).process else { return };
        if scene.tokens.len() == 1 {
            scene.tokens.extend(process.state.access().tokens().map(|(number, _)| Some(number)));
        }
        if !std::mem::replace(&mut self.has_created_tokens, true) {
            for (number, name) in (1..).zip(TOKENS) {
                let token = Token { name: name.into(), grant: Grant::of(Role::Writer), ends_at: 0 };
                let create = AccessOp::Create { token, hash: crate::token_workload::hash(number) };
                propose(leader, &access(create), 1);
            }
        }
    }

    fn strike_at_random(
        &mut self,
        leader: Option<NodeId>,
        cluster: &mut Cluster,
        all: &mut [Gateway],
        scene: &mut Scene,
    ) {
        let chance = &mut scene.chance;
        let any = chance.pick(&cluster.ids());
        if let Some(leader) =
            leader.filter(|_| cluster.plan.members.spares > 0 && chance.percent(1))
            && let Some(status) = cluster.machine(leader).status()
            && let Some(change) = draw_change(any, &status.membership, chance)
        {
            order_change(at(all, leader), change);
        }
        if chance.below(1_000) < self.faults_per_mille {
            let id = leader.filter(|_| chance.percent(60)).unwrap_or(any);
            let kind = chance.below(14);
            self.strike(kind, id, cluster, all, scene);
        }
    }

    fn strike(
        &mut self,
        kind: u64,
        id: NodeId,
        cluster: &mut Cluster,
        all: &mut [Gateway],
        scene: &mut Scene,
    ) {
        let ms = scene.chance.pick(&[300, 1_500, 3_000, 6_000]);
        let until = scene.now + Duration::from_millis(ms);
        let other = scene.chance.pick(&cluster.ids());
        cluster.wellness.disturb();
        let machine = cluster.machine_mut(id);
        let gateway = at(all, id);
        gateway.is_spared = false;
        match kind {
            0 => cluster.crash(id, scene.chance.pick(&[Power::Process, Power::Synced]), ms * 1_000),
            1 => machine.paused_until = machine.paused_until.max(until.0),
            2 => cluster.isolate(id, ms),
            3 => gateway.overloaded_until = until,
            4 => gateway.full_until = until,
            5 => all.iter_mut().for_each(|gateway| gateway.connection += 1),
            6 => propose(gateway, &access(AccessOp::Revoke(TOKENS[1].into())), 1),
            7 | 8 => {
                let expire = Command::Clock { advance_ms: SESSION_TTL_MS, renewed: Vec::new() };
                propose(gateway, &expire, 1);
            }
            9 => machine.stalled_until = until.0,
            10 | 11 => cluster.network.lose_appends(id, other, until.0),
            12 => order_transfer(gateway, other),
            _ => self.overwrite(cluster, gateway, scene),
        }
    }

    /// Makes a leader report that it has stored many entries, which reach at most one follower, and
    /// then cuts it off. For a long time, the next leader's log is shorter than the reported one.
    fn overwrite(&mut self, cluster: &mut Cluster, leader: &mut Gateway, scene: &mut Scene) {
        let end = scene.now + Duration::from_millis(1_600);
        let reached = NodeId(scene.chance.between(1, 2 * cluster.plan.machines()));
        for to in cluster.ids().into_iter().filter(|to| *to != reached) {
            cluster.network.lose_appends(leader.id, to, end.0);
        }
        self.comeback = Some((leader.id, end));
        self.cuts.push((leader.id, scene.now + Duration::from_millis(200)));
        propose(leader, &Command::CloseSession { session: 1 }, 120);
        leader.orders.push(Input::Raft(raft::Input::Expedite));
    }
}

fn at(all: &mut [Gateway], id: NodeId) -> &mut Gateway {
    all.iter_mut().find(|gateway| gateway.id == id).expect("every node has a gateway")
}

fn propose(gateway: &mut Gateway, command: &Command, times: usize) {
    let proposal = |_| Proposal { command: command.encode(), reply: Reply::Nobody, place: None };
    gateway.orders.push(Input::Propose((0..times).map(proposal).collect()));
}

fn access(op: AccessOp) -> Command {
    let op = WriteOp::Access(Box::new(op));
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op }
}

/// A removed node is never added again, because it would need a new disk.
fn draw_change(id: NodeId, members: &Membership, chance: &mut Chance) -> Option<Change> {
    match members.member(id).map(|member| member.role) {
        None if !members.removed.contains(&id) => Some(add(id)),
        Some(MemberRole::Standby) => Some(Change::Promote(id)),
        Some(MemberRole::Voter) if members.voters().count() >= 3 => {
            Some(if chance.percent(60) { Change::Remove(id) } else { Change::Demote(id) })
        }
        _ => None,
    }
}

fn add(id: NodeId) -> Change {
    let member = Member::voter(id, format!("peer{id}:1"), format!("client{id}:1"));
    Change::Add(Member { role: MemberRole::Learner, ..member })
}

fn order_change(leader: &mut Gateway, change: Change) {
    let operation = Operation::ChangeMembers { changes: vec![change], force: false };
    leader.orders.push(Input::Operate(operation, Reply::Nobody));
}

fn order_transfer(leader: &mut Gateway, to: NodeId) {
    leader
        .orders
        .push(Input::Operate(Operation::TransferLeadership { to: Some(to) }, Reply::Nobody));
}
