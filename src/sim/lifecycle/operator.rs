//! The operator's steps in a drawn order, and the correct procedures that end a run.

use quorate_core::replica::Operation;
use quorate_protocol::types::{NodeId, StoreId};
use quorate_protocol::wire::client::Admin;

use super::directory::{Checkpoint, Directory};
use super::launch::Flag;
use super::node::{Input, Request};
use super::{BOOTSTRAP_MEMBERS, HOSTS, Site};

/// How many rounds a healthy cluster may need to elect a leader, or to complete a change.
pub(super) const TIMEOUT_ROUNDS: u64 = 750;
/// How many rounds the operator waits for an answer, while faults go on.
const ANSWER_TIMEOUT_ROUNDS: u64 = 60;
/// How many choices [`Site::take_step`] has.
const STEPS: u64 = 22;

impl Site {
    pub(super) fn live(&mut self) {
        // Each seed has only some kinds of step, so that long chains of those are likely.
        let mut steps: Vec<u64> = (3..STEPS).filter(|_| self.chance.percent(50)).collect();
        steps.extend([0, 1, 2]);
        self.start_all(&BOOTSTRAP_MEMBERS);
        for _ in 0..self.chance.between(6, 20) {
            let longest = self.chance.pick(&[3, 80, 200, 200]);
            let rounds = self.chance.between(1, longest);
            self.pass(rounds);
            let step = self.chance.pick(&steps);
            self.take_step(step);
        }
        self.links.apart.clear();
        HOSTS.into_iter().for_each(|id| self.directory_mut(id).power_for = None);
        self.start_all(&HOSTS);
        self.pass(100);
        // A node that has just learned its number is refused at its next message.
        let stores = |site: &Self| HOSTS.map(|id| site.nodes.get(&id).map(|it| it.state.store()));
        let before = stores(self);
        self.pass(100);
        if stores(self) == before {
            self.check_reports();
        }
        let leader =
            self.some_leader().filter(|it| self.history.is_sound(self.nodes[it].incarnation()));
        let ended = match leader.filter(|_| self.chance.percent(70)) {
            Some(leader) => self.bring_all_in(leader),
            None => self.restore_all(),
        };
        ended.unwrap_or_else(|what| self.history.violated("O4", what));
    }

    fn take_step(&mut self, step: u64) {
        let host = self.chance.pick(&HOSTS);
        let some: Vec<NodeId> = BOOTSTRAP_MEMBERS
            .into_iter()
            .filter(|id| *id != host && self.chance.percent(90))
            .collect();
        if self.backup.is_none() || self.chance.percent(5) {
            let running = self.nodes.values().find(|node| node.state.store().is_known());
            self.backup = running.map(|node| node.snapshot()).or(self.backup.take());
        }
        match step {
            0..=2 => self.start_all(&BOOTSTRAP_MEMBERS),
            3 | 4 => self.start(host, Flag::None),
            5 => self.stop(host),
            6 => self.restart(host, Flag::None),
            19 | 20 => self.some_leader().into_iter().for_each(|id| self.restart(id, Flag::None)),
            7 | 8 => self.begin_again(&some, None),
            9..=11 => {
                self.backup.clone().into_iter().for_each(|it| self.begin_again(&some, Some(&it)));
            }
            12 => self.restart(host, Flag::Force),
            13 => self.copy_or_put_back(host),
            14 | 15 => self
                .some_leader()
                .into_iter()
                .for_each(|at| drop(self.replace(at, host, ANSWER_TIMEOUT_ROUNDS))),
            16 => {
                let remove = Admin::RemoveMember { id: host, force: false };
                self.some_leader()
                    .into_iter()
                    .for_each(|at| drop(self.change(at, &remove, ANSWER_TIMEOUT_ROUNDS)));
            }
            17 => {
                self.links.apart = HOSTS.into_iter().filter(|_| self.chance.percent(30)).collect();
            }
            18 => self.links.apart.clear(),
            _ => self.directory_mut(host).power_for = Some(self.chance.below(30)),
        }
    }

    fn directory_mut(&mut self, id: NodeId) -> &mut Directory {
        let running = self.nodes.get_mut(&id).map(|node| &mut node.directory);
        running.or(self.stopped.get_mut(&id)).expect("a host runs or is stopped")
    }

    pub(super) fn start_all(&mut self, hosts: &[NodeId]) {
        hosts.iter().for_each(|id| self.start(*id, Flag::None));
    }

    fn restart(&mut self, host: NodeId, flag: Flag) {
        self.stop(host);
        self.start(host, flag);
    }

    pub(super) fn wipe(&mut self, host: NodeId) {
        self.stop(host);
        self.stopped.insert(host, Directory::default());
    }

    /// Empties or restores some hosts, and starts them. The others are mostly stopped first.
    fn begin_again(&mut self, hosts: &[NodeId], backup: Option<&Checkpoint>) {
        if self.chance.percent(70) {
            HOSTS.into_iter().for_each(|id| self.stop(id));
        }
        for host in hosts {
            self.wipe(*host);
            let power_for = self.chance.percent(20).then(|| self.chance.below(25));
            let mut directory = Directory { power_for, ..Directory::default() };
            // An interrupted restore leaves what it has written.
            drop(backup.map(|backup| self.restore(&mut directory, backup, &BOOTSTRAP_MEMBERS)));
            self.stopped.insert(*host, directory);
        }
        self.start_all(hosts);
    }

    fn copy_or_put_back(&mut self, host: NodeId) {
        self.stop(host);
        match self.copies.remove(&host) {
            Some(older) => {
                if let Some(it) = &older.identity {
                    self.history.note_older_copy(it.incarnation);
                }
                self.stopped.insert(host, older);
            }
            None => drop(self.copies.insert(host, self.directory(host).clone())),
        }
        self.start(host, Flag::None);
    }

    pub(super) fn some_leader(&mut self) -> Option<NodeId> {
        let leaders =
            self.nodes.values().filter(|it| it.shared.leads() && it.state.store().is_known());
        let leaders: Vec<NodeId> = leaders.map(|node| node.id).collect();
        (!leaders.is_empty()).then(|| self.chance.pick(&leaders))
    }

    fn leader_of(&self, store: StoreId) -> Option<NodeId> {
        let mut nodes = self.nodes.values();
        nodes.find(|it| it.shared.leads() && it.state.store() == store).map(|it| it.id)
    }

    /// Asks the store of a node for a change, and asks again while it is refused. Returns the leader
    /// that has the wanted members.
    fn change(&mut self, at: NodeId, admin: &Admin, rounds: u64) -> Result<NodeId, String> {
        let store = self.nodes.get(&at).map(|node| node.state.store()).unwrap_or_default();
        let end = self.round + rounds;
        while self.round < end {
            if let Some(leader) = self.leader_of(store) {
                let input =
                    Input::Operate(Operation::from(admin.clone()), Request::ChangeOfMembers);
                self.with_node(leader, |node, now| {
                    node.changed = None;
                    node.run(now, vec![input])
                });
                let answer =
                    |site: &Self| site.nodes.get(&leader).map_or(Some(false), |it| it.changed);
                self.pass_until(end - self.round, |site| answer(site).is_some());
                if answer(self) == Some(true) {
                    return Ok(leader);
                }
            }
            self.pass(10);
        }
        Err(format!("store {store:x} does not accept {admin:?}"))
    }

    /// Follows the advice of `doctor`: removes the host if it is listed, adds it, and starts it empty.
    pub(super) fn replace(
        &mut self,
        mut at: NodeId,
        id: NodeId,
        rounds: u64,
    ) -> Result<NodeId, String> {
        if at == id {
            return Ok(at);
        }
        if self.nodes.get(&at).is_some_and(|it| it.shared.status().membership.member(id).is_some())
        {
            at = self.change(at, &Admin::RemoveMember { id, force: false }, rounds)?;
        }
        self.wipe(id);
        let add = Admin::AddMember {
            id,
            peer: format!("p{id}"),
            client: format!("c{id}"),
            standby: false,
        };
        at = self.change(at, &add, rounds)?;
        self.history.note_added(self.nodes[&at].incarnation(), id);
        self.start(id, Flag::Join(at));
        Ok(at)
    }

    /// Keeps a leader's store: stops the nodes that do not follow it, and adds them again.
    fn bring_all_in(&mut self, mut leader: NodeId) -> Result<(), String> {
        let store = self.nodes[&leader].state.store();
        let members = self.nodes[&leader].shared.status().membership.clone();
        let follows = |id: &NodeId| {
            let node = self.nodes.get(id).filter(|_| members.member(*id).is_some());
            node.is_some_and(|it| it.state.store() == store && it.shared.leader().is_some())
        };
        let strays: Vec<NodeId> = HOSTS.into_iter().filter(|id| !follows(id)).collect();
        strays.iter().for_each(|id| self.stop(*id));
        for id in strays {
            leader = self.replace(leader, id, TIMEOUT_ROUNDS)?;
        }
        self.await_service(&HOSTS)
    }

    /// Stops all nodes, and restores one backup on the bootstrap members. The fourth host returns
    /// afterwards.
    pub(super) fn restore_all(&mut self) -> Result<(), String> {
        HOSTS.into_iter().for_each(|id| self.stop(id));
        let backup = self.backup.take();
        for id in BOOTSTRAP_MEMBERS {
            let mut directory = Directory::default();
            drop(
                backup
                    .as_ref()
                    .map(|backup| self.restore(&mut directory, backup, &BOOTSTRAP_MEMBERS)),
            );
            self.stopped.insert(id, directory);
        }
        self.start_all(&BOOTSTRAP_MEMBERS);
        self.await_service(&BOOTSTRAP_MEMBERS)?;
        self.start_all(&HOSTS);
        self.pass(50);
        self.await_service(&BOOTSTRAP_MEMBERS)
    }

    /// Waits until all these hosts have applied one write that is acknowledged from now on.
    pub(super) fn await_service(&mut self, hosts: &[NodeId]) -> Result<(), String> {
        let earlier = self.history.acknowledged.clone();
        let serves = |site: &Self| {
            let has = |id, write| site.nodes.get(id).is_some_and(|it| it.writes.contains(write));
            let mut new = site.history.acknowledged.keys().filter(|it| !earlier.contains_key(*it));
            site.round.is_multiple_of(10) && new.any(|write| hosts.iter().all(|id| has(id, write)))
        };
        if self.pass_until(TIMEOUT_ROUNDS, serves) {
            return Ok(());
        }
        let state = |id| {
            self.nodes.get(id).map(|it| (it.store(), it.shared.status().role, it.state.applied()))
        };
        Err(format!("not all hosts serve: {:?}", Vec::from_iter(hosts.iter().map(state))))
    }
}
