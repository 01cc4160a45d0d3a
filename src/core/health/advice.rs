//! What an operator should do about members that are gone, and in which order.
//!
//! `doctor` puts this advice into words, and the simulator's operator follows it. **An operator who
//! follows it in its order loses no acknowledged write that a directory or an applied state still
//! has.** Advice that costs no data, such as checking a network, is left to the commands.
//!
//! A backup holds only applied entries. So an entry that is left only in the memory of a node which
//! never learned of its commit cannot be saved.

use std::cmp::Reverse;

use super::{Condition, Health, MemberHealth, Verdict};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{DIRECTORY_LOST, LACKS_STATE, STATE_WRONG, Status};

/// One step. The variants are in the order of their urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Save a backup before any node is stopped, because this one has lost its directory.
    SaveMemory(NodeId),
    /// Choose one of two clusters, and keep the directories of both. No other advice follows,
    /// because it would hold for one cluster only.
    KeepBothClusters,
    /// Bring a member back with its data, and then ask for advice again.
    BringBack {
        /// The member.
        id: NodeId,
        /// What has happened to it.
        loss: Loss,
        /// What to do if its data is gone for good.
        otherwise: Otherwise,
    },
    /// If too few members come back, restore all nodes from the newest copy that is left.
    Rebuild(Source),
}

/// Why a member and its data are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// It does not answer.
    Contact,
    /// It has started without the disk that the cluster knows.
    Disk,
    /// It has lost its directory while it ran.
    Directory,
    /// Its log lacks entries that it had acknowledged.
    Entries,
}

/// What to do about a member that cannot be brought back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Otherwise {
    /// Replace it: a quorum has its data.
    Replace,
    /// Keep its directory: the others have never met it, and may have begun anew without it.
    KeepDirectory,
    /// Nothing, because a replacement needs a quorum.
    Wait,
}

/// Where the newest copy of the data is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// In this node's memory, so a backup must be saved before the node stops.
    Memory(NodeId),
    /// In this node's directory, whose log may go on after the applied index.
    Directory(NodeId),
    /// On none of the nodes that have reported.
    Elsewhere,
}

impl Health {
    /// What to do, the most urgent step first. `reports` are those that were assessed.
    #[must_use]
    pub fn advice(&self, reports: &[&Status]) -> Vec<Advice> {
        let in_memory = without_directory(reports).into_iter();
        let mut advice: Vec<_> = in_memory.map(|it| Advice::SaveMemory(NodeId(it.node))).collect();
        if self.verdict == Verdict::Split {
            advice.push(Advice::KeepBothClusters);
            return advice;
        }
        advice.extend(self.members.iter().filter_map(|it| self.bring_back(it, reports)));
        // A member that runs and gives no status may have the newest copy, or even lead.
        let is_hidden = |it: &MemberHealth| {
            it.condition == Condition::NoReport && !self.lost_disks.contains(&it.member.id)
        };
        if self.verdict == Verdict::NoQuorum && !self.members.iter().any(is_hidden) {
            advice.push(Advice::Rebuild(newest_copy(reports)));
        }
        advice
    }

    fn bring_back(&self, it: &MemberHealth, reports: &[&Status]) -> Option<Advice> {
        let id = it.member.id;
        let loss = match it.condition {
            _ if self.lost_disks.contains(&id) => Loss::Disk,
            Condition::DirectoryLost => Loss::Directory,
            Condition::Behind if self.went_back.contains(&id) => Loss::Entries,
            // It may well be in contact with the leader, which has not reported.
            Condition::Unreachable if self.verdict == Verdict::Unknown => return None,
            Condition::Unreachable => Loss::Contact,
            Condition::Well
            | Condition::CutOff
            | Condition::Behind
            | Condition::DiskHangs
            | Condition::NeedsSnapshot
            | Condition::NoReport => return None,
        };
        let is_stranger = || reports.iter().all(|it| it.is_blank() || it.never_met.contains(&id));
        let otherwise = match self.verdict {
            Verdict::NoQuorum | Verdict::Stalled | Verdict::Unknown | Verdict::Split => {
                Otherwise::Wait
            }
            _ if loss == Loss::Contact && is_stranger() => Otherwise::KeepDirectory,
            Verdict::Healthy | Verdict::Degraded | Verdict::NoLeader => Otherwise::Replace,
        };
        Some(Advice::BringBack { id, loss, otherwise })
    }
}

/// The nodes that have their data only in memory, the most advanced first.
pub(super) fn without_directory<'a>(reports: &[&'a Status]) -> Vec<&'a Status> {
    let mut found = reports.to_vec();
    found.retain(|it| it.has_alarm(DIRECTORY_LOST));
    found.sort_by_key(|it| (Reverse(it.applied_index), it.node));
    found
}

/// Compares the copies as an election compares logs (Raft §5.4.1). Of equal ones, a directory is
/// preferred, because it can be read again.
fn newest_copy(reports: &[&Status]) -> Source {
    let rank = |it: &&&Status| {
        let is_usable = !it.has_alarm(STATE_WRONG) && !it.has_alarm(LACKS_STATE);
        (is_usable, end_of_copy(it), !it.has_alarm(DIRECTORY_LOST))
    };
    // Emptied nodes can hold an election among themselves, and so get a later term without any data.
    let applied = reports.iter().map(|it| it.applied_index).max().unwrap_or_default();
    let has_begun_anew = |it: &Status| it.lacks_store() && it.last_index < applied;
    let has_copy = |it: &Status| !it.is_blank() && end_of_copy(it).1 > 0;
    match reports.iter().filter(|it| has_copy(it) && !has_begun_anew(it)).max_by_key(rank) {
        Some(it) if it.has_alarm(DIRECTORY_LOST) => Source::Memory(NodeId(it.node)),
        Some(it) => Source::Directory(NodeId(it.node)),
        None => Source::Elsewhere,
    }
}

/// The term and index of the last entry that can be saved from a node. If the node does not know
/// that entry's term, its current term stands in.
#[must_use]
pub fn end_of_copy(report: &Status) -> (u64, u64) {
    let (term, index) = if report.has_alarm(DIRECTORY_LOST) {
        (report.applied_term, report.applied_index)
    } else {
        (report.last_term, report.last_index)
    };
    (term.unwrap_or(report.term), index)
}
