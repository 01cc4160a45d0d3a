//! A life in which accidents cost disks, and the operator then follows the real diagnosis.
//!
//! The operator is obedient and no more: they take each step in its order, and empty a directory as
//! soon as the advice allows it. Every acknowledged write that a directory or an applied state had
//! must end up in the serving cluster. After a split, it may be in a backup or a kept directory instead.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_core::health::{Advice, Loss, Otherwise, Source, Verdict, assess};
use quorate_protocol::types::{Index, NodeId, StoreId};
use quorate_protocol::wire::client::{DIRECTORY_LOST, Status};

use super::directory::Checkpoint;
use super::launch::Flag;
use super::node::Node;
use super::operator::TIMEOUT_ROUNDS;
use super::{BOOTSTRAP_MEMBERS, HOSTS, Site};

/// How many rounds the nodes get to notice a change, before the operator asks them.
const SETTLE_ROUNDS: u64 = 100;
/// How often the operator asks for a diagnosis at most.
const DIAGNOSES: usize = 8;

/// What the operator has at hand.
struct Desk {
    /// Whether `cluster.join` is set, so that an empty node joins instead of bootstrapping a
    /// cluster.
    joins: bool,
    /// The backups that the operator has saved.
    backups: Vec<Checkpoint>,
    /// The acknowledged writes that the nodes had at some diagnosis.
    owed: BTreeSet<Bytes>,
}

/// What follows a step.
#[derive(PartialEq, Eq)]
enum Next {
    Step,
    Diagnosis,
    End,
}

impl Site {
    pub(super) fn live_by_advice(&mut self) {
        self.start_all(&BOOTSTRAP_MEMBERS);
        if self.await_service(&BOOTSTRAP_MEMBERS).is_err() {
            return self.history.violated("O4", "the bootstrap members do not serve".to_owned());
        }
        if let Some(leader) = self.some_leader().filter(|_| self.chance.percent(30)) {
            drop(self.replace(leader, NodeId(4), TIMEOUT_ROUNDS));
        }
        let joins = self.chance.percent(60);
        for _ in 0..self.chance.between(2, 8) {
            let longest = self.chance.pick(&[2, 20, 100]);
            let rounds = self.chance.between(1, longest);
            self.pass(rounds);
            self.have_accident(joins);
        }
        self.links.apart.clear();
        let mut desk = Desk { joins, backups: Vec::new(), owed: BTreeSet::new() };
        if let Err(what) = self.follow_diagnoses(&mut desk)
            && self.history.are_all_sound()
        {
            self.history.violated("O6", what);
        }
    }

    fn have_accident(&mut self, joins: bool) {
        let host = self.chance.pick(&BOOTSTRAP_MEMBERS);
        let others = BOOTSTRAP_MEMBERS.into_iter().filter(|id| *id != host);
        match self.chance.below(10) {
            0..=2 => self.lose_directory(host),
            3 | 4 => {
                self.wipe(host);
                self.start_service(host, joins);
            }
            5 => self.stop(host),
            6 => self.start_service(host, joins),
            7 | 8 => self.links.apart = [host].into(),
            // Out of the third node's reach, two empty, impatient ones can bootstrap a second
            // cluster.
            _ => {
                self.links.apart = [host].into();
                others.clone().for_each(|id| self.wipe(id));
                others.for_each(|id| self.start_service(id, joins));
            }
        }
    }

    /// The node goes on with its memory, and leaves nothing when it stops.
    fn lose_directory(&self, host: NodeId) {
        if let Some(node) = self.nodes.get(&host) {
            node.shared.set_directory_lost(true);
        }
    }

    fn start_service(&mut self, host: NodeId, joins: bool) {
        let asked = self.nodes.keys().next().copied().unwrap_or(host);
        self.start(host, if joins { Flag::Join(asked) } else { Flag::None });
    }

    fn follow_diagnoses(&mut self, desk: &mut Desk) -> Result<(), String> {
        for _ in 0..DIAGNOSES {
            self.pass(SETTLE_ROUNDS);
            let reports: Vec<Status> = self.nodes.values().map(|it| self.report_of(it)).collect();
            let reports: Vec<&Status> = reports.iter().collect();
            let health = assess(&reports);
            let advice = health.advice(&reports);
            // A new leader needs a moment to miss a member, and `doctor` is not satisfied meanwhile.
            let is_cured = advice.is_empty() && health.verdict == Verdict::Healthy;
            let acknowledged = &self.history.acknowledged;
            desk.owed
                .extend(self.on_hosts().into_iter().filter(|it| acknowledged.contains_key(it)));
            let has_all = |id: &NodeId| desk.owed.is_subset(&self.directory(*id).commands());
            if is_cured && !HOSTS.iter().any(has_all) {
                return Err("no advice is left, but no node has all writes".to_owned());
            }
            let mut next = Next::Step;
            for step in &advice {
                next = self.follow(*step, desk).map_err(|what| format!("{what}: {advice:?}"))?;
                let mut left = self.on_hosts();
                left.extend(desk.backups.iter().flat_map(|it| &it.writes).cloned());
                if !desk.owed.is_subset(&left) {
                    return Err(format!("{step:?} has destroyed the last copy: {advice:?}"));
                }
                if next != Next::Step {
                    break;
                }
            }
            if next == Next::End || is_cured {
                break;
            }
        }
        Ok(())
    }

    fn report_of(&self, node: &Node) -> Status {
        let mut status = self.status_of(node);
        status.cluster_id = node.cluster_id().0;
        status.has_store = Some(node.shared.has_store());
        status.alarms.extend(node.shared.is_directory_lost().then(|| DIRECTORY_LOST.to_owned()));
        let has_met = |id: &NodeId| node.directory.disks.keys().any(|(met, _)| met == id);
        status.never_met = HOSTS.into_iter().filter(|id| *id != node.id && !has_met(id)).collect();
        status
    }

    /// The writes that can still be saved from the hosts.
    fn on_hosts(&self) -> BTreeSet<Bytes> {
        let of_host = |id| match self.nodes.get(&id) {
            Some(node) if node.shared.is_directory_lost() => node.writes.clone(),
            Some(_) | None => self.directory(id).commands(),
        };
        HOSTS.into_iter().flat_map(of_host).collect()
    }

    fn follow(&mut self, step: Advice, desk: &mut Desk) -> Result<Next, String> {
        match step {
            Advice::SaveMemory(id) => {
                desk.backups.extend(self.nodes.get(&id).map(Node::snapshot));
                Ok(Next::Step)
            }
            Advice::KeepBothClusters => self.keep_one_running().map(|()| Next::End),
            Advice::BringBack { id, loss, otherwise } => {
                Ok(self.bring_back(id, loss, otherwise, desk.joins))
            }
            Advice::Rebuild(source) => self.rebuild(source, desk),
        }
    }

    /// Stops the nodes of all stores but one.
    fn keep_one_running(&mut self) -> Result<(), String> {
        let with_data = self.nodes.values().filter(|it| it.shared.status().last_index > Index(1));
        // The nodes of an unfinished second bootstrap may have adopted the first store's number.
        let has_other_log =
            with_data.clone().any(|it| it.shared.store_number().is_missing_in_log());
        let stores: Vec<StoreId> = with_data.map(Node::store).collect();
        if !has_other_log && stores.iter().all(|it| it.is_known() && Some(it) == stores.first()) {
            return Err("one store is called two clusters".to_owned());
        }
        let kept = self.chance.pick(&stores);
        let others = self.nodes.values().filter(|it| it.store() != kept).map(|it| it.id);
        others.collect::<Vec<_>>().into_iter().for_each(|id| self.stop(id));
        Ok(())
    }

    fn bring_back(&mut self, id: NodeId, loss: Loss, otherwise: Otherwise, joins: bool) -> Next {
        let directory = self.directory(id);
        let has_data = directory.checkpoint.is_some() || directory.entries.len() > 1;
        if loss == Loss::Contact && has_data {
            self.start_service(id, joins);
            return Next::Diagnosis;
        }
        match self.some_leader().filter(|_| otherwise == Otherwise::Replace) {
            Some(leader) => {
                self.stop(id);
                drop(self.replace(leader, id, TIMEOUT_ROUNDS));
                Next::Diagnosis
            }
            None => Next::Step,
        }
    }

    fn rebuild(&mut self, source: Source, desk: &mut Desk) -> Result<Next, String> {
        self.backup = match source {
            Source::Memory(id) => self.nodes.get(&id).map(Node::snapshot),
            Source::Directory(id) => {
                HOSTS.into_iter().for_each(|id| self.stop(id));
                self.directory(id).recovered()
            }
            // No node runs that has data, so there is nothing to decide.
            Source::Elsewhere => return Ok(Next::End),
        };
        self.restore_all()?;
        let restored = self.nodes.get(&NodeId(1)).map(|node| &node.writes);
        let lost = desk.owed.iter().filter(|it| restored.is_none_or(|all| !all.contains(*it)));
        match lost.count() {
            0 => Ok(Next::End),
            count => Err(format!("the restored cluster lacks {count} writes")),
        }
    }
}
