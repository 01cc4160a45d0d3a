//! Internal to Quorate: a node's listeners, and the protocols that they speak.
//!
//! Each protocol decodes a request, hands it to the [gateway](quorate_actors::gateway), and encodes
//! the answer.
//!
//! | module | job |
//! |---|---|
//! | [`run`] | runs a node: starts the actors and the listeners, and stops them in order |
//! | `embedded_queries` | answers the program that runs the node |
//! | `listen`, `routing`, `routes` | pass each connection and request to its protocol |
//! | `native` | gives each client's websocket a ClientSessionActor |
//! | `http` | keys, sessions, backups, metrics and the web UI's requests over plain HTTP |
//! | `etcd` | etcd's API, over gRPC and JSON |
//! | `peers` | accepts the other nodes |
//! | [`ui`] | what the web UI shows, and its page |
//! | `accept`, `browsers` | the limits and TLS of connections; the guards against foreign pages |

mod accept;
mod browsers;
mod embedded_queries;
mod etcd;
mod http;
mod http2_detection;
mod listen;
mod native;
mod peers;
mod routes;
mod routing;
pub mod run;
mod sockets;
pub mod ui;

/// The parsers of what clients send, for `tests/parsers`.
pub mod parsers {
    pub use crate::accept::request_heads::RewrittenHeads;
    pub use crate::etcd::grpc::framing::Framing;
    pub use crate::etcd::grpc::invalid_authority::AnyAuthority;
    pub use crate::etcd::json::object_splitter::json_objects;
}
