//! etcd's `--force-new-cluster`: `recover` and `restore --single-node`, in the node's own directory.
//!
//! It acts only at the first start that has it. etcd removes the other members at every such start,
//! which splits a cluster that has grown again.

use std::io;
use std::path::Path;
use std::thread::sleep;

use quorate_actors::node_status::level_exchange::draw;
use quorate_backup::verified_source::Verified;
use quorate_etcd::takeover::{Stage, force_new_cluster};
use quorate_protocol::types::{ClusterId, Membership, NodeId};
use quorate_state::kv::Jump;
use quorate_state::kv::backup::Head;
use quorate_store::data_dir::{DataDir, write};
use quorate_store::layout::FORCE_FLAG_SEEN;
use quorate_store::replacing::Replacing;
use quorate_store::salvage::salvage;

use super::new_store::NewStore;
use super::server::TakeoverServer;
use super::{Context, LINGER, not_changed};
use crate::Error;
use crate::offline::{offline, unusable};
use crate::recover::{missing, require_state};
use crate::restore::AccessReport;

/// Records in a locked directory whether this start has the flag.
pub(in crate::etcd_launcher) fn remember(dir: &Path, has_flag: bool) -> io::Result<()> {
    match (has_flag, dir.join(FORCE_FLAG_SEEN).try_exists()?) {
        (true, false) => write(dir, FORCE_FLAG_SEEN, ""),
        (false, true) => std::fs::remove_file(dir.join(FORCE_FLAG_SEEN)),
        _ => Ok(()),
    }
}

/// Makes a node with data the only member of a new cluster.
pub(super) fn force(context: &Context<'_>) -> Result<(), Error> {
    let dir = &context.node.data_dir;
    let data = DataDir::look(dir).map_err(|error| unusable(&error))?;
    let found = offline(context.frontend, &data, salvage)?;
    let old = found.best.state.membership().cloned().unwrap_or_default();
    let id = data.node();
    if matches!(&old.members[..], [only] if only.id == id && only.peer == context.node.peer_advertise)
    {
        return Ok(());
    }
    require_state(dir, &found)?;
    if !missing(dir, &found).is_empty() {
        return Err(not_changed(&format!(
            "--force-new-cluster is refused, because this node's data is damaged. Use another \
             member, or save what is left: `quorate recover --from {} --out FILE`",
            crate::text::shell_word(&dir.to_string_lossy())
        )));
    }
    let former = data.cluster_id();
    let peers = old.members.iter().map(|it| it.peer.clone()).collect();
    let _server = TakeoverServer::open(context, peers, Stage::Leaving(former))?;
    check(context, former, &old, id)?;
    let name = data.cluster().to_owned();
    let state = found.best.state.nameless();
    let head = state.backup_head(&name, former, env!("CARGO_PKG_VERSION"));
    let head = Head { archives: quorate_node::last_heard::known_archives(dir), ..head };
    let (backup, state) = Verified::of_state(context.frontend, dir, head, state)?;
    let state = state.restored(context.alone(id), Jump::ToClock);
    let access = AccessReport::new(context.config, state.access(), state.access());
    let replacing = Replacing::of(data);
    NewStore { name, id, backup, state, history_bytes: None, salt: draw(), former: Some(former) }
        .write(context, &replacing)?;
    let kept = replacing.set_prepared("{}").and_then(|()| replacing.switch());
    log::warn!(
        "node: this is now the only member of a new cluster, which lacks any writes that this node \
         had not received. The old files are kept in {}",
        kept.map_err(|error| unusable(&error))?.display()
    );
    // The missing writes may include revocations.
    access.lines().iter().for_each(|line| log::warn!("node: {line}"));
    Ok(())
}

/// Refuses if the other members would go on as a second store.
fn check(
    context: &Context<'_>,
    old: ClusterId,
    members: &Membership,
    own: NodeId,
) -> Result<(), Error> {
    let stages = context.peers.stages(&force_new_cluster::others(
        members,
        own,
        &context.node.peer_advertise,
    ));
    force_new_cluster::check(old, members, &stages).map_err(|why| {
        if stages.iter().any(|(_, stage)| matches!(stage, Stage::Leaving(_))) {
            sleep(LINGER);
        }
        not_changed(&why)
    })
}
