//! gRPC: etcd's calls as HTTP/2 streams. Other requests by HTTP/2 go on to the web server's routes.
//!
//! One task serves a connection and all its calls. Requests that arrive in one read are therefore
//! proposed together, and responses that are ready together leave in one write.

use std::sync::atomic::AtomicUsize;

mod authority;
mod backlog;
mod connection;
mod elsewhere;
mod exchange;
mod gzip;
pub(super) mod health;
mod intake;
mod liveness;
mod metadata;
mod piece;
mod progress;
mod requests;
mod responses;
mod slices;
mod socket;
mod web;

pub(crate) use connection::serve;
pub(crate) use web::WebServer;

/// What all gRPC connections of a node share.
#[derive(Default)]
pub(super) struct Common {
    /// See [`intake::Unread`].
    unread_requests: AtomicUsize,
    health: health::Watchers,
}
