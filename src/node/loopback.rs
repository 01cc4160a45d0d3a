//! The ports and settings of nodes that have no configuration file.

use std::net::{SocketAddr, TcpListener};
use std::path::Path;

use quorate_server::run::Listeners;

use crate::{Error, ErrorKind};

/// The file in which a lone node keeps its ports, so that its clients find it after a restart.
const PORTS_FILE: &str = "ports";

/// A node's two addresses on the loopback interface.
#[derive(Clone, Copy)]
pub(crate) struct Addresses {
    client: SocketAddr,
    peer: SocketAddr,
}

impl Addresses {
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
pub(crate) fn listen(preferred: Option<Addresses>) -> Result<(Listeners, Addresses), Error> {
    let listeners = match preferred.map(Addresses::bind) {
        Some(Ok(listeners)) => listeners,
        Some(Err(_)) | None => Addresses::of_ports(0, 0).bind()?,
    };
    let addresses = Addresses::of(&listeners)?;
    Ok((listeners, addresses))
}

/// The address on which a socket listens.
pub(crate) fn address_of(listener: &TcpListener) -> Result<SocketAddr, Error> {
    let failed = |error| format!("cannot read the address of a socket: {error}");
    listener.local_addr().map_err(|error| Error::new(ErrorKind::Internal, "server", failed(error)))
}

/// The sections before `[[node]]`.
pub(crate) fn settings(cluster: &str) -> String {
    format!("[cluster]\nname = '{cluster}'\n{}", include_str!("small.toml"))
}
