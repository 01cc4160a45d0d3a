//! Internal to Quorate: its deterministic core, which makes all decisions and performs no I/O.
//!
//! **Call [`step`](replica::Replica::step) with any number of inputs, then call
//! [`drain`](replica::Replica::drain) and perform all the effects that it returns, in order.**
//!
//! * [`replica`]: a node's decisions between a request and its reply.
//! * [`raft`]: consensus, which the replica drives in the same way.
//! * [`founding`]: when a node without data may found a cluster.
//! * [`kv`]: the state machine, with its keys, revisions and sessions.
//! * [`verdict`]: whether a node may start from its data directory.
//! * [`floor`]: keeps a restarted node from answering from an older state.
//! * [`health`]: which members are healthy, and how many may fail.
//! * [`watch`]: the watches of one node, and the events sent to them.
//! * [`wire`]: the MessagePack protocols for clients and between nodes.
//! * [`wal`]: the write-ahead log's format and recovery, over the [`fs::Fs`] trait.
//! * [`client`]: a client's session without I/O: ids, retries, failover.
//! * [`gateway`]: whether and where a client's request is executed.
//! * [`forward`]: how any node executes a write exactly once, through the leader.
//! * [`tunnel`]: how a follower serves a client's connection in the leader's place.
//! * [`levels`]: which commands may enter the log while members run different versions.
//! * [`order`]: keeps a connection's writes in order when some are refused.
//!
//! `quorate-protocol`, `quorate-raft` and `quorate-state` hold some of these, so that they build in
//! parallel and a client needs no Raft. The core uses no clock, disk, socket or thread. Time is an argument, the disk is a trait, and
//! random numbers come from a seed.
//!
//! `docs/glossary.md` defines the words. The [`store`] module and [`store::LogStore`] use one of
//! them differently: they are about the log on disk.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub use quorate_protocol::{client, membership, store, types};
pub use quorate_raft as raft;
pub use quorate_state::{kv, watch};

pub mod capacity;
pub mod excerpt;
pub mod floor;
pub mod forward;
pub mod founding;
pub mod fs;
pub mod gateway;
pub mod health;
pub mod levels;
pub mod order;
pub mod replica;
pub mod space;
pub mod tunnel;
pub mod verdict;
pub mod wal;
pub mod wire;
