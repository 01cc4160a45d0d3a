//! The claims of a takeover.

use quorate_protocol::types::ClusterId;

use super::hosts::World;
use super::{Broken, HOSTS, Set, each, is_majority, those};

impl World {
    fn switched_to(&self, cluster: ClusterId) -> Set {
        those(|at| self.hosts[at].store.as_ref().is_some_and(|it| it.cluster == cluster))
    }

    /// Checks K1 and K2. The clusters in `retired` have moved on from the data that they began with.
    pub(super) fn check_stores(&self, retired: &[ClusterId]) -> Result<(), Broken> {
        for at in 0..HOSTS {
            let Some(store) = &self.hosts[at].store else { continue };
            if retired.contains(&store.cluster) {
                return Err(("K1", format!("host {at} was restored with an earlier cluster's id")));
            }
            let fellows = self.switched_to(store.cluster);
            let mut stores = each(fellows).filter_map(|it| self.hosts[it].store.as_ref());
            if let Some(other) = stores.find(|it| it.data != store.data) {
                return Err(("K1", format!("host {at} has {store:?}, and another has {other:?}")));
            }
            // To restore a majority is to give up the writes after the snapshot.
            let restored = self.etcd.hosts(|it| it.is_restored());
            let files = self.etcd.of(at);
            if !is_majority(fellows, store.voters)
                || is_majority(fellows & restored, store.voters)
                || files.is_restored()
            {
                continue;
            }
            let mut needed = self.etcd.acknowledged.get(&files.origin).copied().unwrap_or(0);
            // To force a new cluster is to give up the writes that this member has not received.
            if store.former.is_some() {
                needed &= files.logged();
            }
            if needed & !store.data != 0 {
                let what = format!("host {at} has the writes {:b} of {needed:b}", store.data);
                return Err(("K2", what));
            }
        }
        Ok(())
    }

    /// Checks K3.
    pub(super) fn check_all_switched(&self, members: Set) -> Result<(), Broken> {
        let first = each(members).find_map(|at| self.hosts[at].store.as_ref());
        let switched = first.map_or(0, |it| self.switched_to(it.cluster));
        let Some(at) = each(members & !switched).next() else { return Ok(()) };
        let host = &self.hosts[at];
        Err(("K3", format!("host {at} has the store {:?}, after {:?}", host.store, host.reason)))
    }
}
