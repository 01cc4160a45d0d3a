//! Restores a state beside the store that it will replace.

use quorate_backup::verified::Verified;
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_state::kv::Outline;

use super::Site;
use crate::cli::cluster::etcd::members::Place;
use crate::cli::repair::doctor::unusable;
use crate::cli::repair::restore::fill::{fill, new_cluster_id, nothing_restored};
use crate::cli::shared::config_file::LOCAL_CONFIG;
use crate::cli::shared::output::Failed;
use crate::store::data_dir::{DataDir, FORCE_FLAG_SEEN, Wanted, write};
use crate::store::replacing::Replacing;
use crate::store::restoring::Restoring;

/// One node's part of a new cluster.
pub(super) struct NewStore<'a> {
    /// The cluster's name.
    pub(super) name: String,
    pub(super) id: NodeId,
    pub(super) backup: Verified<'a>,
    /// The first state, with the new members.
    pub(super) state: Outline,
    /// The limit of the history, if that is kept.
    pub(super) history_bytes: Option<u64>,
    /// The cluster that the node leaves by `--force-new-cluster`.
    pub(super) former: Option<ClusterId>,
}

impl NewStore<'_> {
    /// Returns the new cluster's id.
    pub(super) fn write(self, site: &Site<'_>, replacing: &Replacing) -> Result<ClusterId, Failed> {
        let Self { name, id, backup, state, history_bytes, former } = self;
        let cluster_id = new_cluster_id(&name, &backup.head, &state, history_bytes);
        let members = state.membership().cloned().unwrap_or_default();
        let place = Place::new(name.clone(), id);
        let saved =
            site.translation.text_with(&place, cluster_id, state.position().index, &members);
        let wanted = Wanted { cluster_name: name, cluster_id, node: id, joins: false };
        let failed = |error| unusable(&error);
        let dir = replacing.begin().map_err(failed)?;
        let restoring = Restoring::begin(&[&dir]).map_err(failed)?;
        let mut data = DataDir::open_for(&restoring, &dir, &wanted).map_err(failed)?;
        fill(site.config, &mut data, &backup, &state)?;
        if let Some(former) = former {
            data.set_former_cluster(former).map_err(failed)?;
            write(&dir, FORCE_FLAG_SEEN, "").map_err(|error| nothing_restored(&error))?;
        }
        let finished = write(&dir, LOCAL_CONFIG, &saved).and_then(|()| restoring.finish());
        finished.map(|()| cluster_id).map_err(|error| nothing_restored(&error))
    }
}
