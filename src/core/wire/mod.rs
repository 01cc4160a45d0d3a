//! The MessagePack protocols: between clients and nodes ([`client`]), and among nodes ([`peer`]).

mod append;
pub mod client;
pub mod forward;
pub mod pack;
pub mod peer;
pub mod scan;
#[cfg(test)]
mod tests;
pub(crate) mod whole;
