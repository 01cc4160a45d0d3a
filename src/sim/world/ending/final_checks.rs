//! The last checks of a run: the replicas' states and logs, and the clients' history.

use std::collections::BTreeMap;

use quorate_protocol::types::{Entry, NodeId};
use quorate_raft::{Follower, ProgressState};

use crate::coverage::Sometimes;
use crate::history::reported_order;
use crate::world::World;

impl World {
    /// The final checks: recomputes the state hashes and checks the clients' history.
    pub(crate) fn finish(&mut self, core: &[NodeId]) {
        if self.cluster.observer.violation.is_some() {
            return;
        }
        for id in core {
            let Some(process) = &self.cluster.machine(*id).process else { continue };
            if process.state.hash() != process.state.recompute_hash() {
                let text = format!("node {id}: the kept hash is not that of its state");
                self.cluster.observer.violated("I10", text);
            }
        }
        self.check_pasts(core);
        if let Some(text) = self.overlong_log(core) {
            self.cluster.observer.violated("L3", text);
        }
        self.cluster.observer.tally.committed =
            self.cluster.observer.known().committed.last().index.0;
        self.cluster.observer.end(core);
        if !self.cluster.is_restored {
            self.check_history();
        }
    }

    /// Checks that nodes at the same applied index have identical histories.
    fn check_pasts(&mut self, core: &[NodeId]) {
        let mut pasts = BTreeMap::new();
        let mut differ = None;
        for id in core {
            let machine = self.cluster.machines.get_mut(id);
            let Some(process) = machine.and_then(|it| it.process.as_mut()) else { continue };
            let oldest = process.state.history().oldest();
            process.state.open_history(oldest);
            let events = process.state.history().from(oldest);
            let past = (oldest, events.map(|change| change.event(true)).collect::<Vec<_>>());
            let first = pasts.entry(process.state.applied()).or_insert_with(|| past.clone());
            if *first != past {
                differ = Some(*id);
            }
        }
        if let Some(id) = differ {
            self.cluster.observer.violated("I10", format!("node {id} has another history"));
        }
    }

    /// Describes a log that is too long. Each holds roughly the entries since the second-to-last
    /// checkpoint, plus the trailing entries. After a slow checkpoint, the next checkpoint may wait
    /// for five times the usual number of entries. All nodes also keep entries that a member lacks,
    /// for example after it lost its disk. A removed node keeps what it had, because it gets no
    /// further updates.
    pub(super) fn overlong_log(&self, core: &[NodeId]) -> Option<String> {
        let upkeep = &self.cluster.plan.upkeep;
        let statuses = core.iter().filter_map(|id| self.cluster.machine(*id).status());
        let somebody_lags = statuses.into_iter().any(|status| {
            let has_all = |follower: &Follower| {
                follower.state != ProgressState::Snapshot && follower.match_index >= status.commit
            };
            !status.followers.iter().all(has_all)
        });
        let lightest = Entry::OVERHEAD as u64;
        let for_it = if somebody_lags { upkeep.catch_up_bytes as u64 / lightest } else { 0 };
        let members = self.common_leader(core).map_or_else(Vec::new, |(_, members)| members);
        members.iter().find_map(|id| {
            let status = self.cluster.machine(*id).status()?;
            let kept = status.last_index.0 + 1 - status.first_index.0;
            let most = 6 * upkeep.snapshot_entries + upkeep.trailing_entries + 300 + for_it;
            (kept > most).then(|| format!("node {id} keeps {kept} entries; {most} would do"))
        })
    }

    fn check_history(&mut self) {
        let log = self.cluster.observer.known().oracle.logged_writes();
        match reported_order::check_with_log(&self.clients.history, &log) {
            Err(violation) => self.cluster.observer.violated("H1", violation.to_string()),
            Ok(witnessed) => self.cover_unknown(&witnessed),
        }
    }

    fn cover_unknown(&mut self, witnessed: &reported_order::OrderSummary) {
        if witnessed.unknown_applied > 0 {
            self.cluster.observer.sometimes(Sometimes::UnknownHappened);
        }
        if witnessed.unknown > witnessed.unknown_applied {
            self.cluster.observer.sometimes(Sometimes::UnknownDidNotHappen);
        }
    }
}
