//! Internal to Quorate: the library behind its binary.
//!
//! This package holds the command line ([`cli`]), with everything that belongs to a process:
//! signals, the logger and exit codes. It starts a node with `quorate-node`, from a [`config`] and
//! the files of a [`store`]. Raft and the state machine are in `quorate-core`, and the actors that
//! run them are in `quorate-actors`. The larger commands call `quorate-tools`. Applications use
//! `quorate-client` or `quorate-node`.
//!
//! See `README.md` for an overview, `docs/design/architecture.md` for the design, and `docs/reference/protocol.md`
//! for the client protocol.

#![warn(clippy::print_stdout, clippy::print_stderr)]

pub mod cli;

pub use quorate_config as config;
pub use quorate_node::process;
pub use quorate_store as store;
