//! The MessagePack protocol between clients and nodes, and the means to read and write it.

pub mod client;
pub mod deserialize;
pub mod pack;
pub mod scan;
#[cfg(test)]
mod tests;
