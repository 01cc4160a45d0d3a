//! The MessagePack protocol among nodes. That of clients is in [`quorate_protocol::wire`].

mod append;
pub mod forward;
pub mod peer;
#[cfg(test)]
mod tests;
