//! Keeps a member that has lost its directory from founding its cluster again.

use std::thread::sleep;
use std::time::Duration;

use quorate_actors::peer::handshake::outlived;
use quorate_node::founding::record_outlived;

use super::lobby::Lobby;
use super::peers::Stage;
use super::{Site, wrong_directory};
use crate::cli::shared::output::Failed;
use crate::store::replacing::Replacing;

/// Members dial a missing one at least twice a second.
const LISTENING_TIME: Duration = Duration::from_millis(800);

/// Looks for members with data. The node's first start asks only those that it lists, and
/// recognizes only those that run Quorate.
pub(super) fn check(site: &Site<'_>) -> Result<(), Failed> {
    let listed: Vec<_> = site.config.cluster.other_peers().map(|(_, it)| it.to_owned()).collect();
    let why = if listed.is_empty() { caller(site)? } else { etcd_among(site, &listed) };
    let Some(why) = why else { return Ok(()) };
    // A supervisor restarts this node, and one day the member with the data will be down.
    let dir = &site.node.data_dir;
    let recorded = Replacing::lock(dir).map(|_lock| record_outlived(dir, &why));
    Err(wrong_directory(recorded.unwrap_or_else(|error| format!("{why}. Also, {error}"))))
}

fn caller(site: &Site<'_>) -> Result<Option<String>, Failed> {
    let lobby = Lobby::open(site, Vec::new(), Stage::Empty)?;
    sleep(LISTENING_TIME);
    Ok(lobby.caller().map(|from| outlived(&format!("a member at {from}"))))
}

fn etcd_among(site: &Site<'_>, listed: &[String]) -> Option<String> {
    let mut stages = site.peers.stages(listed).into_iter();
    let (address, _) = stages.find(|(_, it)| matches!(it, Stage::Etcd | Stage::Waiting { .. }))?;
    Some(format!(
        "the member at {address} has etcd's data, and this one has none, so it does not found an \
         empty cluster. Put this member's directory back, or replace it in etcd, and then start \
         Quorate on all members. To begin without any data, empty all data directories"
    ))
}
