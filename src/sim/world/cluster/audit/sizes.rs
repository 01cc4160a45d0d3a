//! I52: compares a node's sizes and forecasts with the oracle's. I46 and I47 build on these figures.

use bytes::Bytes;
use quorate_core::replica::Lookup;
use quorate_protocol::types::NodeId;
use quorate_state::kv::Claim;

use crate::oracle::Sizes;
use crate::world::cluster::Cluster;

impl Cluster {
    fn checks_sizes(&self) -> bool {
        !self.is_restored && self.observer.checks("I52")
    }

    /// Checks a state that has applied an entry, or was just loaded.
    pub(crate) fn check_sizes(&mut self, node: NodeId) {
        let process = self.machine(node).process.as_ref().filter(|_| self.checks_sizes());
        let Some(state) = process.map(|it| &it.state) else { return };
        let Some(expected) = self.observer.known().oracle.sizes_at(state.applied()) else { return };
        let summary = state.summary();
        let found = Sizes::of(state);
        let held = [state.session_shares().total(), state.lease_shares().total()];
        if held != [summary.sessions, summary.leases] {
            let what = format!("the tokens on node {node} have {held:?} sessions and leases");
            self.observer.violated("I52", what);
        } else if found != *expected {
            let what = format!("node {node} has {found:?} instead of {expected:?}");
            self.observer.violated("I52", what);
        }
    }

    /// Checks what a node has looked up. Returns the commands that are not retries.
    pub(crate) fn check_growths(
        &mut self,
        node: NodeId,
        commands: &[Bytes],
        found: &[Lookup],
    ) -> Vec<(Bytes, Claim)> {
        let new = commands.iter().zip(found).filter_map(|(command, found)| match found {
            Lookup::New(claim) => Some((command.clone(), *claim)),
            Lookup::Retry(_) => None,
        });
        let new: Vec<_> = new.collect();
        if let Some(process) = self.machine(node).process.as_ref().filter(|_| self.checks_sizes()) {
            let then = self.observer.known().oracle.keys_at(process.state.revision());
            if let Err(what) =
                new.iter().try_for_each(|(it, claim)| then.check_growth(it, claim.growth))
            {
                self.observer.violated("I52", format!("node {node} {what}"));
            }
        }
        new
    }
}
