//! Gives the cluster this node's client address and [name](quorate_core::member_names), if the node
//! was added without that address or has a name.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::types::MemberRole;
use quorate_protocol::wire::client::Admin;
use tokio::time::sleep;

use super::POLL_INTERVAL;
use crate::gateway::Gateway;
use crate::gateway::forward::Call;
use crate::node_status::NodeStatus;

/// How often a node that has started checks what the cluster has on record.
const INTERVAL: Duration = Duration::from_millis(500);

/// Never returns: a node that catches up may first see an earlier member with the same id.
pub(super) async fn run(gateway: Arc<Gateway>, node_status: Arc<NodeStatus>) {
    let settings = &gateway.settings;
    let id = settings.id;
    let address = &settings.client_advertise;
    let name = &settings.web.etcd_name;
    let mut is_starting = !name.is_empty();
    // A leader records only a name that it has heard, and none that is too long. So each leader is
    // asked once.
    let mut announced_in = None;
    loop {
        sleep(if is_starting { POLL_INTERVAL } else { INTERVAL }).await;
        let term = Some(node_status.raft().term);
        let (status, members) = node_status.membership();
        let own = members.member(id).filter(|_| node_status.not_ready().is_none());
        let Some(own) = own else { continue };
        let lacks_address = own.client != *address && (is_starting || own.client == own.peer);
        let lacks_name = !name.is_empty() && own.name != *name && announced_in != term;
        // etcd's members have their vote as soon as they are ready.
        let awaits_vote = own.role == MemberRole::Learner && settings.raft.promote_learners;
        let is_settled = status.committed && !members.is_joint() && !awaits_vote;
        if lacks_address || lacks_name {
            let client = Some(if lacks_address { address } else { &own.client }.clone());
            let admin = Admin::MoveMember { id, peer: None, client };
            match gateway.forward(Call::Admin(admin)).await.result {
                Ok(_) => {
                    announced_in = term;
                    log::info!("node: announced its client address {address}");
                }
                // Members that start together change the list one after another.
                Err(failure) if !name.is_empty() => log::debug!("node: {}", failure.message),
                Err(failure) => {
                    log::warn!("node: cannot announce {address} yet: {}", failure.message);
                }
            }
        } else if is_settled && std::mem::take(&mut is_starting) {
            // Programs that start etcd wait for this exact log line.
            log::info!("node: ready to serve client requests");
        }
    }
}
