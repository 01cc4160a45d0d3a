//! What the node's checks of itself have found, and the alarms and the trouble that follow from it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_core::health::{Offset, differing_clocks, names};
use quorate_core::raft::Trouble;
use quorate_core::types::{Moment, NodeId};
use quorate_core::wire::client::{
    CANNOT_RECONNECT, CANNOT_RESTART, CLOCKS_DIFFER, DIRECTORY_LOST, DUPLICATE_MEMBER, NOT_MEMBERS,
    SLOW_DISK, VALUES_DAMAGED,
};

use super::View;
use super::space::LOW_SPACE;

/// A disk is slow after this many slow syncs in a row, which took this long together.
const SLOW_RUN: (u32, Duration) = (5, Duration::from_secs(2));
/// How long the alarm lasts after the last of these syncs.
const SLOW_ALARM: Duration = Duration::from_secs(10);
/// How long the node then avoids leading. A disk that is slow only under a leader's load would
/// otherwise get the leadership back at once.
const SLOW_TROUBLE: Duration = Duration::from_secs(60);

/// The latest findings.
#[derive(Debug, Default)]
pub struct Findings {
    is_directory_lost: AtomicBool,
    files_changed: AtomicBool,
    found: Mutex<Found>,
}

#[derive(Debug, Default)]
pub(crate) struct Found {
    /// Why the node would not come back after a restart.
    pub(crate) restart: Option<String>,
    /// The nodes in the configuration.
    pub(crate) listed: Vec<NodeId>,
    pub(crate) never_met: Vec<NodeId>,
    /// What is wrong with the files of large values.
    pub(crate) values: Option<String>,
    /// Whether a follower of version 0.4.0 would refuse this node's snapshot. It outlasts the alarm.
    pub(crate) stores_lost_value: bool,
    directory: Option<String>,
    unreachable: BTreeMap<NodeId, String>,
    /// The clocks of the peers that answer pings with their time.
    pub(crate) clocks: BTreeMap<NodeId, Offset>,
    /// The latest slow syncs in a row, and their time.
    slow_run: (u32, Duration),
    /// The last sync that showed a slow disk.
    slow_at: Option<Moment>,
}

impl Findings {
    /// Whether the node must stay out of Raft and write nothing to its disk.
    pub fn is_directory_lost(&self) -> bool {
        self.is_directory_lost.load(Ordering::Relaxed)
    }

    pub(crate) fn set_directory(&self, fault: Option<String>) {
        self.is_directory_lost.store(fault.is_some(), Ordering::Relaxed);
        self.lock().directory = fault;
    }

    /// Sets the peers to which no new connection can be made, each with the reason.
    pub(crate) fn set_unreachable(&self, peers: BTreeMap<NodeId, String>) {
        self.lock().unreachable = peers;
    }

    /// Notes that new connections use other certificates or secrets.
    pub(crate) fn note_files_changed(&self) {
        self.files_changed.store(true, Ordering::Relaxed);
    }

    pub(crate) fn take_files_changed(&self) -> bool {
        self.files_changed.swap(false, Ordering::Relaxed)
    }

    /// Notes a sync of the log, with its duration if it was slow.
    pub(crate) fn note_sync(&self, now: Moment, slow: Option<Duration>) {
        let mut found = self.lock();
        let (count, time) = found.slow_run;
        found.slow_run = slow.map(|took| (count + 1, time + took)).unwrap_or_default();
        if found.slow_run.0 >= SLOW_RUN.0 && found.slow_run.1 >= SLOW_RUN.1 {
            found.slow_at = Some(now);
        }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Found> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl View {
    /// How far this node is from being a good leader.
    pub(crate) fn trouble(&self) -> Trouble {
        let is_low = self.space.is_low(self.log_bytes.load(Ordering::Relaxed));
        let found = self.findings.lock();
        let is_slow = found.slow_at.is_some_and(|at| self.clock.now().since(at) < SLOW_TROUBLE);
        match (is_low, is_slow, &found.restart) {
            (true, ..) => Trouble::Severe,
            (_, true, _) | (.., Some(_)) => Trouble::Minor,
            _ if found.values.is_some() || found.stores_lost_value => Trouble::Minor,
            _ => Trouble::None,
        }
    }

    /// The alarms that follow from the findings, each in words that follow the node's name.
    pub(crate) fn causes(&self) -> BTreeMap<String, String> {
        let now = self.clock.now();
        let own = self.node();
        let (_, membership) = self.membership();
        let is_current = self.leader().is_some() && membership.member(own).is_some();
        let found = self.findings.lock();
        let strangers =
            found.listed.iter().filter(|id| is_current && membership.member(**id).is_none());
        let strangers = Some(names(strangers.copied())).filter(|names| !names.is_empty());
        let is_slow = found.slow_at.is_some_and(|at| now.since(at) < SLOW_ALARM);
        let causes = [
            (DIRECTORY_LOST, found.directory.as_ref().map(|why| format!(
                "cannot use its data directory ({why}), and counts in no quorum until the files are back. \
                 Its memory still has the data: do not stop it before a backup is saved, if need be with \
                 quorate backup save --stale FILE"
            ))),
            (LOW_SPACE, self.space.cause(self.log_bytes.load(Ordering::Relaxed))),
            (VALUES_DAMAGED, found.values.clone()),
            (CANNOT_RESTART, found.restart.as_ref().map(|why| format!("would not come back after a restart: {why}"))),
            (CANNOT_RECONNECT, found.unreachable.first_key_value().map(|(peer, why)| format!(
                "is connected to n{peer}, but could not connect again: {why}"
            ))),
            (CLOCKS_DIFFER, differing_clocks(&found.clocks)),
            (NOT_MEMBERS, strangers.map(|names| format!(
                "has {names} in its configuration, but the cluster has no such member: run quorate member \
                 add, or remove the [[node]] entry"
            ))),
            (DUPLICATE_MEMBER, self.duplicates.find(now).map(|(peer, [first, second])| format!(
                "has connections from two processes that claim to be n{peer}, at {first} and {second}: stop \
                 the one that runs on a copy of the data directory, and never start it again"
            ))),
            (SLOW_DISK, is_slow.then(|| {
                "has a slow disk, whose syncs take over log.slow_sync_ms: check what else uses that disk".to_owned()
            })),
        ];
        let raised = causes.into_iter().filter_map(|(alarm, cause)| Some((alarm, cause?)));
        raised
            .map(|(alarm, cause)| (alarm.to_owned(), cause.replace(char::is_control, " ")))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_only_after_a_long_run_of_slow_syncs() {
        let is_slow = |syncs: &[u64]| {
            let findings = Findings::default();
            for ms in syncs {
                findings.note_sync(Moment(0), (*ms > 0).then(|| Duration::from_millis(*ms)));
            }
            findings.lock().slow_at.is_some()
        };
        assert!(is_slow(&[400; 5]));
        assert!(!is_slow(&[3_000; 4]));
        assert!(!is_slow(&[100; 19]));
        assert!(!is_slow(&[900, 900, 900, 900, 0, 900]));
    }
}
