//! The MessagePack protocols: between clients and nodes ([`client`]), and among nodes ([`peer`]).

use quorate_protocol::wire::whole;
pub use quorate_protocol::wire::{client, pack, scan};

mod append;
pub mod forward;
pub mod peer;
#[cfg(test)]
mod tests;
