//! Restores a state beside the store that it will replace.

use quorate_backup::verified_source::Verified;
use quorate_etcd::takeover::salted;
use quorate_protocol::types::{ClusterId, NodeId};
use quorate_state::kv::Outline;
use quorate_store::data_dir::{DataDir, Wanted, write};
use quorate_store::layout::FORCE_FLAG_SEEN;
use quorate_store::replacing::Replacing;
use quorate_store::restoring::Restoring;

use super::Context;
use super::obstacles::check_space;
use crate::Error;
use crate::etcd_launcher::bootstrap::Bootstrap;
use crate::files::LOCAL_CONFIG;
use crate::offline::unusable;
use crate::restore::write_data_dir::{fill, new_cluster_id, nothing_restored};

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
    pub(super) salt: u64,
    /// The cluster that the node leaves by `--force-new-cluster`.
    pub(super) former: Option<ClusterId>,
}

impl NewStore<'_> {
    /// Returns the new cluster's id.
    pub(super) fn write(
        self,
        context: &Context<'_>,
        replacing: &Replacing,
    ) -> Result<ClusterId, Error> {
        let Self { name, id, backup, state, history_bytes, salt, former } = self;
        let cluster_id = salted(new_cluster_id(&name, &backup.head, &state, history_bytes), salt);
        let members = state.membership().cloned().unwrap_or_default();
        let bootstrap = Bootstrap::new(name.clone(), id);
        let saved =
            context.translation.text_with(&bootstrap, cluster_id, state.position().index, &members);
        let wanted = Wanted { cluster_name: name, cluster_id, node: id, joins: false };
        let failed = |error| unusable(&error);
        let dir = replacing.begin().map_err(failed)?;
        let restoring = Restoring::begin(&[&dir]).map_err(failed)?;
        let mut data = DataDir::open_for(&restoring, &dir, &wanted).map_err(failed)?;
        fill(context.config, &mut data, &backup, &state)?;
        check_space(context.config, 0)?;
        if let Some(former) = former {
            data.set_former_cluster(former).map_err(failed)?;
        }
        if former.is_some() || context.node.data_dir.join(FORCE_FLAG_SEEN).exists() {
            write(&dir, FORCE_FLAG_SEEN, "").map_err(|error| nothing_restored(&error))?;
        }
        let finished = write(&dir, LOCAL_CONFIG, &saved).and_then(|()| restoring.finish());
        finished.map(|()| cluster_id).map_err(|error| nothing_restored(&error))
    }
}
