//! gRPC: etcd's calls as HTTP/2 streams. Other requests by HTTP/2 go on to the web server's routes.
//!
//! One task serves a connection and all its calls. Requests that arrive in one read are therefore
//! proposed together, and responses that are ready together leave in one write.

use std::sync::atomic::AtomicUsize;

mod authority;
mod backlog;
mod connection;
mod exchange;
mod gzip;
pub(super) mod health;
mod liveness;
mod metadata;
mod requests;
mod response_bytes;
mod responses;
mod retry_elsewhere;
mod socket;
mod stream_timeouts;
mod time_slices;
mod unread_requests;
mod web;

pub(crate) use connection::serve;
pub(crate) use web::WebServer;

/// What all gRPC connections of a node share.
#[derive(Default)]
pub(super) struct Common {
    /// See [`unread_requests::Unread`].
    unread_requests: AtomicUsize,
    health: health::Watchers,
}
