//! Lends the node's parts to the types that work on several of them. Each borrows only what it needs.
//! Those of a leader exist only while the node leads.

use super::Node;
use crate::election::Election;
use crate::election::candidacy::Candidacy;
use crate::follower_log::FollowerLog;
use crate::inability::Symptoms;
use crate::leader::heartbeats::Heartbeats;
use crate::leader::member_changes::MemberChanges;
use crate::leader::replication::Replication;
use crate::leader::stalled_disk::StalledDisk;
use crate::log::lagging_members::Trimmer;
use crate::succession::successors::Successors;
use crate::succession::transfers::Transfers;

impl Node {
    pub(super) fn election(&mut self) -> Election<'_> {
        let Self { config, links, disk, state, role, election: own, write_delay, .. } = self;
        let (follower_reads, handover) = (&mut self.follower_reads, &mut self.handover);
        let (random, out) = (&mut self.random, &mut self.out);
        Election {
            config,
            links,
            disk,
            state,
            role,
            own,
            write_delay,
            follower_reads,
            handover,
            random,
            out,
        }
    }

    pub(super) fn candidacy(&self) -> Candidacy<'_> {
        let Self { config, state, election, disk, applying, state_pace, .. } = self;
        Candidacy { config, state, election, disk, applying, state_pace }
    }

    pub(super) fn follower_log(&mut self) -> FollowerLog<'_> {
        let Self { state, disk, out, .. } = self;
        FollowerLog { state, disk, out }
    }

    pub(super) fn trimmer(&mut self) -> Trimmer<'_> {
        let Self { config, role, disk, applying, checkpoints, lagging, state, out, .. } = self;
        let leader = role.as_leader();
        Trimmer { config, leader, disk, applying, checkpoints, lagging, state, out }
    }

    pub(super) fn symptoms(&self) -> Symptoms<'_> {
        let Self { config, state, role, links, disk, applying, state_pace, write_delay, .. } = self;
        let outage = self.outage;
        Symptoms { config, state, role, links, disk, applying, state_pace, write_delay, outage }
    }

    pub(super) fn replication(&mut self) -> Option<Replication<'_>> {
        let Self { config, checkpoints, lagging, state, role, out, .. } = self;
        let leader = role.as_leader_mut()?;
        Some(Replication { config, checkpoints, lagging, state, leader, out })
    }

    pub(super) fn heartbeats(&mut self) -> Option<Heartbeats<'_>> {
        let Self { config, state, lagging, write_delay, role, out, .. } = self;
        let leader = role.as_leader_mut()?;
        Some(Heartbeats { config, state, lagging, write_delay, leader, out })
    }

    pub(super) fn member_changes(&mut self) -> Option<MemberChanges<'_>> {
        let Self { config, links, state, role, out, .. } = self;
        let leader = role.as_leader_mut()?;
        Some(MemberChanges { config, links, state, leader, out })
    }

    pub(crate) fn transfers(&mut self) -> Option<Transfers<'_>> {
        let Self { config, applying, write_delay, state, succession, state_pace, out, .. } = self;
        let leader = self.role.as_leader_mut()?;
        Some(Transfers {
            config,
            applying,
            write_delay,
            state,
            leader,
            succession,
            state_pace,
            out,
        })
    }

    pub(crate) fn successors(&self) -> Option<Successors<'_>> {
        let Self { config, state, succession, .. } = self;
        Some(Successors { config, state, leader: self.role.as_leader()?, succession })
    }

    pub(super) fn stalled_disk(&self) -> Option<StalledDisk<'_>> {
        let Self { config, state, disk, applying, write_delay, .. } = self;
        let leader = self.role.as_leader()?;
        Some(StalledDisk { config, state, leader, disk, applying, write_delay })
    }
}
