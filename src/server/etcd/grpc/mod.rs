//! gRPC: etcd's calls as HTTP/2 streams.
//!
//! One task serves a connection and all its calls. Requests that arrive in one read are therefore
//! proposed together, and responses that are ready together leave in one write.

use std::cell::{Cell, OnceCell};

mod authority;
mod backlog;
mod connection;
mod exchange;
pub(super) mod health;
mod liveness;
mod metadata;
mod queue;
mod requests;
mod responses;
mod socket;

pub(crate) use connection::serve;

/// What all gRPC connections of a node share.
#[derive(Default)]
pub(super) struct Common {
    backlog: Cell<usize>,
    queue: OnceCell<queue::Queue>,
    health: health::Watchers,
}
