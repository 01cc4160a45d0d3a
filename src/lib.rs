//! Quorate: a fault-tolerant key-value store on Raft.
//!
//! This package holds the outer layer: the configuration ([`config`]), disk storage ([`store`]) and
//! the command line ([`cli`]). Raft and the state machine are in `quorate-core`, and the actors
//! that run them are in `quorate-actors`. Applications use `quorate-client`.
//!
//! See `README.md` for an overview, `docs/architecture.md` for the design, and `docs/protocol.md`
//! for the client protocol.

#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod cli;
pub mod config;
pub mod process;
pub mod signals;
pub mod store;
pub mod unfinished;
