//! Injects the faults of a run.

use std::time::Duration;

use quorate_core::kv::Command;
use quorate_core::raft;
use quorate_core::replica::{Input, Operation, Proposal};
use quorate_core::types::{Change, Member, MemberRole, Moment, NodeId};
use quorate_core::wire::client::AccessOp;

use super::disk::{TOKENS, access, token_name};
use super::faults::Faults;
use super::links::Packet;
use super::server::{SESSION_TTL_MS, Server};
use super::{CALLS_END, Scene};
use crate::chance::Chance;

/// Injects the faults.
pub(super) struct Saboteur {
    faults_per_mille: u64,
    /// A leader that was cut off, and from when it is asked to lead again.
    comeback: Option<(NodeId, Moment)>,
}

impl Saboteur {
    pub(super) fn new(chance: &mut Chance) -> Self {
        Self { faults_per_mille: chance.pick(&[4, 12]), comeback: None }
    }

    pub(super) fn step(&mut self, servers: &mut [Server], scene: &mut Scene) {
        if scene.now >= CALLS_END {
            return scene.links.heal();
        }
        let leader = servers.iter().position(|server| server.leads(scene.now));
        match (scene.faults, scene.now.0 / 1_000, leader) {
            (Faults::Failover, 3_000, Some(leader)) => {
                let kind = scene.chance.below(2);
                self.strike(kind, leader, servers, scene);
            }
            (Faults::Members, 3_000, Some(leader)) => {
                let spare = NodeId(servers.len() as u64);
                order_change(&mut servers[leader], add(spare));
            }
            (Faults::Members, 6_000, Some(leader)) => {
                let leader = &mut servers[leader];
                leader.is_spared = false;
                order_change(leader, Change::Remove(leader.id));
            }
            (Faults::Overwrites, 2_000 | 4_700 | 7_400, Some(leader)) => {
                self.overwrite(leader, servers, scene);
            }
            (Faults::All, ..) => self.strike_at_random(leader, servers, scene),
            _ => {}
        }
        self.bring_back(servers, scene.now);
    }

    fn strike_at_random(&mut self, leader: Option<usize>, all: &mut [Server], scene: &mut Scene) {
        let chance = &mut scene.chance;
        let any = usize::try_from(chance.below(all.len() as u64)).unwrap_or(0);
        let has_spares = all.len() > scene.memberships[0].members.len();
        if let Some(leader) = leader.filter(|_| has_spares && chance.percent(1)) {
            change_member(all[any].id, &mut all[leader], chance);
        }
        if chance.below(1_000) < self.faults_per_mille {
            let place = leader.filter(|_| chance.percent(60)).unwrap_or(any);
            let kind = chance.below(14);
            self.strike(kind, place, all, scene);
        }
    }

    fn strike(&mut self, kind: u64, place: usize, servers: &mut [Server], scene: &mut Scene) {
        let now = scene.now;
        let until = now + Duration::from_millis(scene.chance.pick(&[300, 1_500, 3_000, 6_000]));
        let ids: Vec<NodeId> = servers.iter().map(|server| server.id).collect();
        let other = scene.chance.pick(&ids);
        let server = &mut servers[place];
        server.is_spared = false;
        match kind {
            0 => {
                // Sockets close if the process dies, but not if the power fails.
                if scene.chance.percent(50) {
                    for to in ids.into_iter().filter(|to| *to != server.id) {
                        scene.links.send(now, server.id, to, Packet::Closed(server.id));
                    }
                }
                scene.checks.crashed(server.id);
                server.restart(until, &mut scene.chance);
            }
            1 => server.frozen_until = server.frozen_until.max(until),
            2 => scene.links.cut(server.id, now..until),
            3 => server.overloaded_until = until,
            4 => server.full_until = until,
            5 => servers.iter_mut().for_each(|server| server.connection += 1),
            6 => propose(server, &access(AccessOp::Revoke(token_name(TOKENS[2]))), 1),
            7 | 8 => {
                let expire = Command::Clock { advance_ms: SESSION_TTL_MS, renewed: Vec::new() };
                propose(server, &expire, 1);
            }
            9 => server.process.disk.stalled_until = until,
            10 | 11 => scene.links.lose_appends(server.id, other, until),
            12 => order_transfer(server, other),
            _ => self.overwrite(place, servers, scene),
        }
    }

    /// A leader reports many entries as stored that reach at most one follower, and is then cut
    /// off. The next leader's log is shorter than that report for a long time.
    fn overwrite(&mut self, leader: usize, servers: &mut [Server], scene: &mut Scene) {
        let now = scene.now;
        let id = servers[leader].id;
        let cut = now + Duration::from_millis(200)..now + Duration::from_millis(1_600);
        let reached = NodeId(scene.chance.between(1, 2 * servers.len() as u64));
        for server in servers.iter().filter(|server| server.id != reached) {
            scene.links.lose_appends(id, server.id, cut.end);
        }
        self.comeback = Some((id, cut.end));
        scene.links.cut(id, cut);
        propose(&mut servers[leader], &Command::CloseSession { session: 1 }, 120);
        servers[leader].orders.push(Input::Raft(raft::Input::Expedite));
    }

    fn bring_back(&mut self, servers: &mut [Server], now: Moment) {
        let Some((to, _)) = self.comeback.filter(|(_, from)| now >= *from) else { return };
        if let Some(leader) = servers.iter_mut().find(|it| it.leads(now) && it.id != to) {
            order_transfer(leader, to);
            self.comeback = None;
        }
    }
}

fn propose(server: &mut Server, command: &Command, times: usize) {
    let proposal = |_| Proposal { command: command.encode(), reply: None, place: None };
    server.orders.push(Input::Propose((0..times).map(proposal).collect()));
}

/// A node that was removed stays out: it would need a new disk, which the handshake enforces.
fn change_member(id: NodeId, leader: &mut Server, chance: &mut Chance) {
    let members = &leader.process.status.membership;
    let change = match members.member(id).map(|member| member.role) {
        None if !members.removed.contains(&id) => add(id),
        Some(MemberRole::Standby) => Change::Promote(id),
        Some(MemberRole::Voter) if members.voters().count() >= 3 => {
            if chance.percent(60) {
                Change::Remove(id)
            } else {
                Change::Demote(id)
            }
        }
        _ => return,
    };
    order_change(leader, change);
}

fn add(id: NodeId) -> Change {
    let member = Member::voter(id, format!("peer{id}:1"), format!("client{id}:1"));
    Change::Add(Member { role: MemberRole::Learner, ..member })
}

fn order_change(leader: &mut Server, change: Change) {
    let operation = Operation::ChangeMembers { changes: vec![change], force: false };
    leader.orders.push(Input::Operate(operation, None));
}

fn order_transfer(leader: &mut Server, to: NodeId) {
    leader.orders.push(Input::Operate(Operation::TransferLeadership { to: Some(to) }, None));
}
