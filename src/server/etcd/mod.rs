//! etcd's API, version 3, on the client address.
//!
//! `methods` lists the calls. Each runs with a `Call`, which holds its client of the gateway.
//! [`quorate_etcd`] translates requests and results. Only `json` and `grpc` know HTTP, and only
//! `encoding` knows how a message is written.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_actors::budget::Budget;
use quorate_actors::gateway::Gateway;
use quorate_actors::lifecycle::Actors;
use quorate_actors::node_status::NodeStatus;
use quorate_actors::runtime::sockets::websocket::Arriving;
use quorate_actors::settings::Settings;
use quorate_sync::Mutex;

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
mod method;
mod methods;
mod metrics;
mod migration;
mod node_series;
pub(crate) mod outgoing;
mod range_stream;
mod require_leader;
mod sessions;
mod snapshot;
mod streams;
mod unfinished_calls;

pub(crate) use auth::require_logins;
use call::Call;
use credentials::Credentials;
use encoding::Encoding;

/// The most long JSON requests that are decoded at a time.
const DECODERS: usize = 4;

/// What the calls on one thread share.
pub(crate) struct Api {
    gateway: Arc<Gateway>,
    node_status: Arc<NodeStatus>,
    settings: Arc<Settings>,
    shared: Arc<Shared>,
    monitor: streams::Monitor,
}

/// What the calls on all threads of a node share.
pub(crate) struct Shared {
    /// The limit on partly received websocket messages.
    arriving: Arriving,
    /// The member ids with which an operator has raised NOSPACE here: 0 or that of this node.
    raised_alarms: Mutex<BTreeSet<u64>>,
    /// Lets one hash be computed at a time, because each holds a copy of the state.
    hashing: Budget,
    /// The threads that decode long JSON requests.
    decoders: Budget,
    passwords: auth::Hashing,
    health_watchers: grpc::health::Watchers,
    pub(crate) unfinished_calls: unfinished_calls::UnfinishedCalls,
    series: Arc<metrics::Series>,
}

impl Api {
    pub(crate) fn new(actors: &Actors, shared: Arc<Shared>) -> Self {
        let gateway = Arc::clone(&actors.gateway);
        let node_status = Arc::clone(&actors.node_status);
        let settings = Arc::clone(&gateway.settings);
        Self { gateway, node_status, settings, shared, monitor: streams::Monitor::default() }
    }
}

impl Shared {
    pub(crate) fn new(arriving: Arriving, settings: &Settings) -> Self {
        Self {
            arriving,
            raised_alarms: Mutex::default(),
            hashing: Budget::new(1, usize::MAX, "hashes of the keys"),
            decoders: Budget::new(DECODERS, usize::MAX, "long JSON requests"),
            passwords: auth::Hashing::new(settings.room.table.total),
            health_watchers: grpc::health::Watchers::default(),
            unfinished_calls: unfinished_calls::UnfinishedCalls::default(),
            series: Arc::new(metrics::Series::new()),
        }
    }
}
