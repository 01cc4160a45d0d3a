//! Finds members that listen at their configured address instead of the one in the member list.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_protocol::wire::client::MemberInfo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::config::{Config, Node};

/// The timeout for connecting to an address.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Suggests a command for each member that has moved. The configuration itself may be out of date,
/// so a member counts as moved only if its listed address is dead and its configured one answers.
pub(super) async fn moved(config: &Config, members: &[MemberInfo]) -> Vec<String> {
    let node = |member: &MemberInfo| config.nodes.iter().find(|node| node.id == member.id);
    let known = members.iter().filter_map(|member| Some((member, node(member)?)));
    let asked = known.map(|(member, node)| async move {
        let peer = has_moved(&member.peer, &node.peer_advertise);
        let client = has_moved(&member.client, &node.client_advertise);
        (peer.await || client.await).then(|| command(member, node))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

fn command(member: &MemberInfo, node: &Node) -> String {
    let Node { id, peer_advertise, client_advertise, .. } = node;
    format!(
        "n{id} has moved, but the member list still has it at {} (peer) and {} (client): quorate \
         member set {id} --peer {peer_advertise} --client {client_advertise}",
        member.peer, member.client
    )
}

async fn has_moved(listed: &str, configured: &str) -> bool {
    listed != configured && !answers(listed).await && answers(configured).await
}

async fn answers(address: &str) -> bool {
    timeout(TIMEOUT, TcpStream::connect(address)).await.is_ok_and(|connected| connected.is_ok())
}
