//! Internal to Quorate: translates etcd's version 3 API into commands and reads, and results back.
//!
//! The crate does no I/O and knows no transport. A call is an `async fn` over a [`Store`], because
//! some requests take several reads. It needs no runtime: with a store that answers at once, it
//! finishes at the first poll. The headers of its responses have only a revision; the gateway adds
//! the rest.
//!
//! It also reads etcd's [files](mod@file), and decides their [`takeover`]. etcd's flags are in
//! `src/tools/etcd_launcher`.

mod errors;
pub mod file;
pub mod json;
mod keys;
pub mod kv;
pub mod lease;
pub mod messages;
pub mod protobuf;
mod store;
pub mod takeover;
pub mod watch;

pub use errors::{Code, Error};
pub use keys::key_range;
pub use store::{Store, mismatch};
