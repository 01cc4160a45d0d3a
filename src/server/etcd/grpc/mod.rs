//! gRPC: etcd's calls as HTTP/2 streams. Other requests by HTTP/2 go on to the web server's routes.
//!
//! One task serves a connection and all its calls. Requests that arrive in one read are therefore
//! proposed together, and responses that are ready together leave in one write.

mod batched_writes;
mod connection;
pub(crate) mod framing;
mod gzip;
pub(super) mod health;
pub(crate) mod invalid_authority;
mod keepalive_pings;
mod message_reader;
mod message_writer;
mod metadata;
mod non_grpc_requests;
mod response_bytes;
mod retry_elsewhere;
mod serve_call;
mod status_headers;
mod stream_timeouts;
mod time_slices;
mod unread_requests;
mod unsent_responses;

pub(crate) use connection::serve;
pub(crate) use non_grpc_requests::WebServer;
