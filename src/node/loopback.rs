//! The ports and settings of nodes that have no configuration file.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use quorate_server::run::Listeners;
use quorate_sync::Mutex;

use crate::{Error, ErrorKind};

/// The file in which a lone node keeps its ports, so that its clients find it after a restart.
const PORTS_FILE: &str = "ports";

/// The client ports of the nodes that this process started last. All lone nodes have one cluster
/// name, and all temporary clusters another, so the client of a stopped node can write to another
/// node that gets its port.
static RECENT_PORTS: Mutex<VecDeque<u16>> = Mutex::new(VecDeque::new());
const MOST_RECENT_PORTS: usize = 1_000;
/// How many recent ports are declined in a row. The system may have no others.
const MOST_DECLINED_PORTS: usize = 20;

/// A node's two addresses on the loopback interface.
#[derive(Clone, Copy)]
pub(crate) struct LoopbackAddresses {
    client: SocketAddr,
    peer: SocketAddr,
}

impl LoopbackAddresses {
    fn of_ports(client: u16, peer: u16) -> Self {
        let address = |port| SocketAddr::from(([127, 0, 0, 1], port));
        Self { client: address(client), peer: address(peer) }
    }

    /// The addresses of the last start. They are only a preference, so any error means `None`.
    pub(crate) fn load(dir: &Path) -> Option<Self> {
        let text = std::fs::read_to_string(dir.join(PORTS_FILE)).ok()?;
        let (client, peer) = text.trim().split_once(' ')?;
        Some(Self::of_ports(client.parse().ok()?, peer.parse().ok()?))
    }

    /// Saves the ports of `listeners` for [`Self::load`].
    pub(crate) fn save(listeners: &Listeners, dir: &Path) -> Result<(), Error> {
        let Self { client, peer } = Self::of(listeners)?;
        let path = dir.join(PORTS_FILE);
        let text = format!("{} {}\n", client.port(), peer.port());
        std::fs::write(&path, text).map_err(|error| Error::file(&path, &error))
    }

    fn of(listeners: &Listeners) -> Result<Self, Error> {
        Ok(Self { client: address_of(&listeners.clients)?, peer: address_of(&listeners.peers)? })
    }

    fn bind(self) -> Result<Listeners, Error> {
        Ok(Listeners::bind(&self.client.to_string(), &self.peer.to_string())?)
    }

    /// The `[[node]]` section of a node with these addresses.
    pub(crate) fn node(self, id: u64, data_dir: &str) -> String {
        let Self { client, peer } = self;
        format!(
            "[[node]]\nid = {id}\nclient = '{client}'\npeer = '{peer}'\ndata_dir = '{data_dir}'\n"
        )
    }
}

/// Listens on the preferred addresses if they are free, and otherwise on any free ports.
pub(crate) fn listen(
    preferred: Option<LoopbackAddresses>,
) -> Result<(Listeners, LoopbackAddresses), Error> {
    let mut recent = RECENT_PORTS.lock();
    let listeners = match preferred.map(LoopbackAddresses::bind) {
        Some(Ok(listeners)) => listeners,
        Some(Err(_)) | None => listen_avoiding(&recent)?,
    };
    let addresses = LoopbackAddresses::of(&listeners)?;
    recent.push_front(addresses.client.port());
    recent.truncate(MOST_RECENT_PORTS);
    Ok((listeners, addresses))
}

/// Listens on free ports. If possible, the client port is not one of `recent`.
fn listen_avoiding(recent: &VecDeque<u16>) -> Result<Listeners, Error> {
    // These stay open, so that the system does not offer their ports again.
    let mut declined = Vec::new();
    loop {
        let listeners = LoopbackAddresses::of_ports(0, 0).bind()?;
        let port = address_of(&listeners.clients)?.port();
        if !recent.contains(&port) || declined.len() == MOST_DECLINED_PORTS {
            return Ok(listeners);
        }
        declined.push(listeners);
    }
}

/// The address on which the first of an address's sockets listens.
pub(crate) fn address_of(sockets: &[TcpListener]) -> Result<SocketAddr, Error> {
    let failed = |error| format!("cannot read the address of a socket: {error}");
    sockets[0]
        .local_addr()
        .map_err(|error| Error::new(ErrorKind::Internal, "server", failed(error)))
}

/// The sections before `[[node]]`.
pub(crate) fn settings(cluster: &str) -> String {
    format!("[cluster]\nname = '{cluster}'\n{}", include_str!("small.toml"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_new_node_does_not_get_the_client_port_of_a_stopped_one() {
        let ports: BTreeSet<_> = (0..800).map(|_| listen(None).unwrap().1.client.port()).collect();
        assert_eq!(ports.len(), 800);
    }
}
