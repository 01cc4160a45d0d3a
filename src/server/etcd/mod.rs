//! etcd's API, version 3, on the client address.
//!
//! `methods` lists the calls. Each runs with a `Call`, which holds its client of the gateway.
//! [`quorate_etcd`] translates requests and results. Only `json` and `grpc` know HTTP, and only
//! `encoding` knows how a message is written.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_actors::gateway::Gateway;
use quorate_actors::settings::Settings;
use quorate_actors::sockets::guard::Arriving;
use tokio::sync::Semaphore;

mod alarms;
mod auth;
mod call;
mod credentials;
mod encoding;
pub(crate) mod grpc;
mod header;
mod health;
pub(crate) mod json;
mod kv;
mod leases;
mod locks;
mod maintenance;
mod members;
mod methods;
mod snapshot;
mod streams;
mod unsent;

use call::Call;
use credentials::Credentials;
use encoding::Encoding;
use unsent::Unsent;

/// What all calls on a node share. It lives on the node's thread.
pub(crate) struct Api {
    gateway: Arc<Gateway>,
    settings: Arc<Settings>,
    /// The limit on partly received requests.
    arriving: Arriving,
    /// The limit on large responses that their clients have not read yet.
    unsent: Unsent,
    /// The member ids with which an operator has raised NOSPACE here: 0 or that of this node.
    raised_alarms: RefCell<BTreeSet<u64>>,
    /// Lets one hash be computed at a time, because each holds a copy of the state.
    hashing: Arc<Semaphore>,
    passwords: auth::Hashing,
    /// The newest revision in any result.
    newest_revision: Cell<u64>,
    streams: streams::Streams,
    grpc: grpc::Common,
}

impl Api {
    pub(crate) fn new(gateway: Arc<Gateway>, arriving: Arriving) -> Self {
        let settings = Arc::clone(&gateway.settings);
        Self {
            unsent: Unsent::new(settings.queues.arriving_bytes),
            passwords: auth::Hashing::new(),
            newest_revision: Cell::new(1),
            streams: streams::Streams::default(),
            grpc: grpc::Common::default(),
            raised_alarms: RefCell::default(),
            hashing: Arc::new(Semaphore::new(1)),
            gateway,
            settings,
            arriving,
        }
    }
}
