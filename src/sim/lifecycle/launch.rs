//! Carries out the start's decision, as a launcher does, and fills directories as a restore does.

use std::rc::Rc;

use quorate_core::bootstrap::FIRST_TERM;
use quorate_core::file_consistency::StartupCheck;
use quorate_core::start::{
    self, Answers, Configured, Decision, EtcdFlags, Files, FirstStart, Flags, InterruptedRestore,
    Owner, RunningCluster, Step, decide,
};
use quorate_protocol::types::{ClusterId, HardState, Index, NodeId, StoreId};
use quorate_state::kv::Jump;

use super::directory::{Checkpoint, Directory, Identity};
use super::node::{Ended, Node};
use super::{Site, voters};

/// The id that follows from the configuration's list.
const LISTED: ClusterId = ClusterId(1);

/// What the operator adds to the usual command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Flag {
    None,
    /// `--join` with that host's address.
    Join(NodeId),
    /// `--force-new-cluster`.
    Force,
}

impl Site {
    /// Starts a host's node, unless it runs, is refused, or loses its power.
    pub(super) fn start(&mut self, id: NodeId, flag: Flag) {
        let Some(mut directory) = self.stopped.remove(&id) else { return };
        let parts =
            self.prepare(id, &mut directory, flag).and_then(|()| Node::recover(id, &mut directory));
        let Ok(parts) = parts else { return drop(self.stopped.insert(id, directory)) };
        let seed = self.chance.draw();
        let mut node = Node::new(id, directory, parts, (seed, self.snapshot_entries), self.now());
        node.is_impatient = self.has_impatient_members;
        self.history.add_disk(id, node.incarnation());
        self.nodes.insert(id, node);
        self.check_new_disk(id);
    }

    fn prepare(&mut self, id: NodeId, directory: &mut Directory, flag: Flag) -> Result<(), Ended> {
        let mut flags = Flags {
            node: Some(Configured { id, cluster_id: LISTED, ..Configured::default() }),
            joins: matches!(flag, Flag::Join(_)),
            etcd: (flag == Flag::Force).then(|| EtcdFlags { forces: true, ..EtcdFlags::default() }),
        };
        let asked = if let Flag::Join(host) = flag { self.nodes.get(&host) } else { None };
        let cluster = asked.map(|it| RunningCluster { id: it.cluster_id(), ..Default::default() });
        let answers = Answers { cluster, ..Answers::default() };
        loop {
            let decision = decide(&files(id, directory), &flags, &answers);
            self.coverage.hit_start(&decision);
            match decision {
                Decision::Start => return Ok(()),
                Decision::Bootstrap => self.create(directory, LISTED, false)?,
                Decision::Join(cluster_id) => self.create(directory, cluster_id, true)?,
                Decision::Prepare(Step::Discard) => directory.discard()?,
                Decision::Force => {
                    flags.etcd = None;
                    *directory = self.forced(id, directory)?;
                }
                Decision::Refuse(_) | Decision::Wait(_) => return Err(Ended::Refused),
                other => panic!("no directory of this simulation leads to {other:?}"),
            }
        }
    }

    fn create(
        &mut self,
        directory: &mut Directory,
        cluster_id: ClusterId,
        has_joined: bool,
    ) -> Result<(), Ended> {
        let incarnation = self.chance.draw();
        directory.write(|it| it.first_start.take_if(|_| has_joined).map_or((), drop))?;
        let identity = Identity { cluster_id, incarnation, has_joined, store: StoreId::UNKNOWN };
        directory.write(|it| it.identity = Some(identity))
    }

    /// Restores a backup into an empty directory. Equal backups and members give equal cluster ids.
    pub(super) fn restore(
        &mut self,
        directory: &mut Directory,
        backup: &Checkpoint,
        members: &[NodeId],
    ) -> Result<(), Ended> {
        let state = backup.state.point_in_time().restored(voters(members), Jump::ToClock);
        let position = state.position();
        let cluster_id =
            ClusterId(backup.state.hash() ^ members.iter().map(|id| 1 << id.0).sum::<u64>());
        directory.write(|it| it.is_restoring = true)?;
        self.create(directory, cluster_id, false)?;
        directory.save(Checkpoint { state: Rc::new(state), writes: backup.writes.clone() })?;
        directory.reset(position)?;
        directory.write(|it| it.hard_state = HardState { term: position.term, vote: None })?;
        directory.write(|it| it.is_restoring = false)
    }

    /// A cluster of one with a directory's data. The old directory stays until it is complete.
    fn forced(&mut self, id: NodeId, old: &mut Directory) -> Result<Directory, Ended> {
        let recovered = old.recovered().ok_or(Ended::Refused)?;
        let mut new = Directory { power_for: old.power_for.take(), ..Directory::default() };
        self.restore(&mut new, &recovered, &[id])?;
        Ok(new)
    }
}

/// What a launcher reads from a directory.
fn files(node: NodeId, directory: &Directory) -> Files {
    let owner = |Identity { cluster_id, incarnation, .. }| {
        start::Identity::Of(Owner { cluster_id, node, incarnation, ..Owner::default() })
    };
    let first_start = directory.first_start.as_ref();
    Files {
        identity: directory.identity.map(owner).unwrap_or_default(),
        has_log: directory.hard_state.term >= FIRST_TERM,
        first_start: first_start.map(|by| FirstStart { was_refused: !by.is_empty() }),
        restore: directory.is_restoring.then(InterruptedRestore::default),
        fenced: directory.is_fenced.then(String::new),
        is_unused: Some(
            directory.hard_state.term <= FIRST_TERM && directory.base.index == Index(0),
        ),
        startup_check: Some(StartupCheck::Start),
        ..Files::default()
    }
}
