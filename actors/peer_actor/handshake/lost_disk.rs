//! Stops a node that has bootstrapped its cluster again after losing its disk.

use quorate_core::wire::peer::PeerHello;
use quorate_protocol::types::Index;

use crate::node_status::NodeStatus;
use crate::node_status::metadata_handle::Write;
use crate::settings::Settings;

/// Stops this node if it believes that it has always been its cluster's only member, but a peer with
/// data takes it for a fellow member. This node has then lost its disk, and would serve an empty
/// store next to the real one. A peer that still has etcd's files sends no hello.
pub async fn stop_if_fenced(
    settings: &Settings,
    node_status: &NodeStatus,
    hello: Option<&PeerHello>,
) {
    if settings.fenced_file.is_none() {
        return;
    }
    let (_, membership) = node_status.membership();
    let was_always_alone = membership.removed.is_empty()
        && matches!(&membership.members[..], [only] if only.id == settings.id && only.added == Index(0));
    let is_fellow = if let Some(peer) = hello.filter(|it| it.cluster_id == settings.cluster_id) {
        peer.added > Some(Index(0))
    } else {
        // A restore or a takeover gives a cluster a new id, so this peer may be a fellow member too.
        settings.has_bootstrapped
    };
    if was_always_alone && is_fellow {
        let why = quorate_core::start::bootstrapped_again(
            &hello.map_or("a member of etcd".to_owned(), |it| format!("node {}", it.from)),
        );
        node_status.metadata.write(Write::Fenced(why));
        std::future::pending::<()>().await;
    }
}
