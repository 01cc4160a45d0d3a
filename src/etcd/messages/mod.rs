//! The messages of etcd's version 3 API. One struct serves both protobuf and JSON.
//!
//! A `oneof` is written as optional fields with the same numbers, which gives the same bytes.

#![expect(missing_docs, reason = "etcd's API reference defines the fields, under the same names")]

mod auth;
mod cluster;
mod election;
mod enums;
mod header;
mod kv;
mod lease;
mod lock;
mod maintenance;
mod migration;
mod session;
mod watch;

pub use auth::*;
pub use cluster::*;
pub use election::*;
pub use enums::*;
pub use header::*;
pub use kv::*;
pub use lease::*;
pub use lock::*;
pub use maintenance::*;
pub use migration::*;
pub use session::*;
pub use watch::*;
