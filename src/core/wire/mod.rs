//! The MessagePack protocol among nodes. That of clients is in [`quorate_protocol::wire`].

mod append;
mod decode_error;
pub mod forward;
pub mod peer;
#[cfg(test)]
mod tests;

pub use decode_error::DecodeError;
