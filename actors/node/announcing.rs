//! Gives the cluster the client address of a member that was added without one.
//!
//! etcd's `member add` names only a peer address. That stands in for the client address until the
//! node has joined, because older programs expect every member to have a valid one.

use std::sync::Arc;
use std::time::Duration;

use quorate_core::wire::client::{Admin, MemberInfo};
use tokio::time::sleep;

use crate::client_session::Shared;
use crate::forward::Call;
use crate::shared::settings::Settings;

const PAUSE: Duration = Duration::from_millis(500);

/// Whether the member's client address is known.
pub(crate) fn is_announced(member: &MemberInfo) -> bool {
    member.client != member.peer
}

/// Never returns: a node that catches up may first see an earlier member with its id.
pub(super) async fn announce(shared: Shared, settings: Arc<Settings>) {
    let id = settings.id;
    let address = &settings.client_advertise;
    let lacks_address =
        |member: &MemberInfo| member.id == id && !is_announced(member) && member.client != *address;
    loop {
        sleep(PAUSE).await;
        if shared.view.not_ready().is_some() || !shared.view.members().iter().any(lacks_address) {
            continue;
        }
        let admin = Admin::MoveMember { id, peer: None, client: Some(address.clone()) };
        match shared.execute(Call::Admin(admin)).await.result {
            Ok(_) => log::info!("node: announced its client address {address}"),
            Err(failure) => log::warn!("node: cannot announce {address} yet: {}", failure.message),
        }
    }
}
