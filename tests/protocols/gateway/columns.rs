//! The table's columns: a protocol, and the node that the client connects to.

use crate::protocols::gateway::Way;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum At {
    Leader,
    Follower,
    /// At a follower that the client asks to serve it in the leader's place.
    AskedFollower,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub(crate) way: Way,
    pub(crate) at: At,
}

impl Column {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        let places = |way| match way {
            Way::Native | Way::EtcdJson | Way::EtcdGrpc => &[At::Leader, At::Follower][..],
            Way::Http => &[At::Leader],
            Way::RelayedHttp => &[At::Follower],
            // The leader never relays: it serves such a client itself.
            Way::Tunnel => &[At::AskedFollower],
        };
        Way::ALL
            .into_iter()
            .flat_map(move |way| places(way).iter().map(move |&at| Self { way, at }))
    }

    /// Whether the node redirects a writing client to the leader.
    pub(crate) fn redirects_writes(self) -> bool {
        self.way == Way::Native && self.at == At::Follower
    }

    /// Whether the login of any user is accepted, and not only that of `root`.
    pub(crate) fn has_users(self) -> bool {
        match self.way {
            Way::Native | Way::Tunnel | Way::Http | Way::RelayedHttp => false,
            Way::EtcdJson | Way::EtcdGrpc => true,
        }
    }
}
