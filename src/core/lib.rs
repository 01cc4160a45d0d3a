//! Internal to Quorate: its deterministic core, which makes all decisions and performs no I/O.
//!
//! **Call [`step`](replica::Replica::step) with any number of inputs, then call
//! [`drain`](replica::Replica::drain) and perform all the effects that it returns, in order.**
//!
//! * [`replica`]: a node's decisions between a request and its reply.
//! * [`start`]: what a node does at its start, and why it may refuse to.
//! * [`founding`]: when a node without data may found a cluster.
//! * [`handshake`]: which peers may connect, so that two stores never mix.
//! * [`verdict`]: whether the log and the checkpoint are whole.
//! * [`floor`]: keeps a restarted node from answering from an older state.
//! * [`compare`]: how a node finds that its state differs from its peers', and what follows.
//! * [`rebuild`]: how a node replaces a state that is damaged in memory.
//! * [`health`]: which members are healthy, and how many may fail.
//! * [`wire`]: the MessagePack protocol between nodes.
//! * [`wal`]: the write-ahead log's format and recovery, over the [`fs::Fs`] trait.
//! * [`gateway`]: whether and where a client's request is executed.
//! * [`forward`]: how any node executes a write exactly once, through the leader.
//! * [`tunnel`]: how a follower serves a client's connection in the leader's place.
//! * [`levels`]: which commands may enter the log while members run different versions.
//! * [`names`]: how the members' names get into the membership.
//! * [`log_feed`]: the committed entries that a node serves to `quorate backup follow`.
//! * [`waste`]: when a node repacks its memory.
//! * [`order`]: keeps a connection's writes in order when some are refused.
//!
//! It builds on [`quorate_protocol`], [`quorate_raft`] and [`quorate_state`]. Like them, it uses no
//! clock, disk, socket or thread. Time is an argument, the disk is a trait, and random numbers come
//! from a seed. `docs/glossary.md` defines the words.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub mod capacity;
pub mod compare;
pub mod floor;
pub mod forward;
pub mod founding;
pub mod fs;
pub mod gateway;
pub mod handshake;
pub mod health;
pub mod levels;
pub mod log_feed;
pub mod names;
pub mod order;
pub mod rebuild;
pub mod replica;
pub mod space;
pub mod start;
pub mod tunnel;
pub mod verdict;
pub mod wal;
pub mod waste;
pub mod wire;
