//! The gRPC transport.

mod bounds;
mod calls;
pub(crate) mod client;
mod frames;
pub(crate) mod from_json;
mod kubernetes;
mod range_stream;
mod sessions;
mod streams;
mod web;
