//! Internal to Quorate: its deterministic core, which makes all decisions and performs no I/O.
//!
//! **Call [`step`](replica::Replica::step) with any number of inputs, then call
//! [`drain`](replica::Replica::drain) and perform all the effects that it returns, in order.**
//!
//! * [`replica`]: a node's decisions between a request and its reply.
//! * [`start`]: what a node does at its start, and why it may refuse to.
//! * [`bootstrap`]: when a node without data may bootstrap a cluster.
//! * [`handshake`]: which peers may connect, so that two stores never mix.
//! * [`file_consistency`]: whether the log and the checkpoint are whole.
//! * [`applied_watermark`]: keeps a restarted node from answering from an older state.
//! * [`store_presence`]: keeps a node without state from passing for an empty store.
//! * [`corruption_check`]: how a node finds that its state differs from its peers', and what
//!   follows.
//! * [`state_rebuild`]: how a node replaces a state that is damaged in memory.
//! * [`health`]: which members are healthy, and how many may fail.
//! * [`wire`]: the MessagePack protocol between nodes.
//! * [`wal`]: the write-ahead log's format and recovery, over the [`fs::Fs`] trait.
//! * [`locator`]: which bit has flipped in a long record or value.
//! * [`connection`]: when the requests of a client's websocket start, and what their answers may show.
//! * [`gateway`]: whether and where a client's request is executed.
//! * [`forward`]: how any node executes a write exactly once, through the leader.
//! * [`tunnel`]: how a follower serves a client's connection in the leader's place.
//! * [`feature_levels`]: which commands may enter the log while members run different versions.
//! * [`member_names`]: how the members' names get into the membership.
//! * [`log_feed`]: the committed entries that a node serves to `quorate backup follow`.
//! * [`repack_schedule`]: when a node repacks its memory.
//! * [`write_order`]: keeps a connection's writes in order when some are refused.
//!
//! It builds on [`quorate_protocol`], [`quorate_raft`] and [`quorate_state`]. Like them, it uses no
//! clock, disk, socket or thread. Time is an argument, the disk is a trait, and random numbers come
//! from a seed. `docs/reference/glossary.md` defines the words.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub mod applied_watermark;
pub mod bootstrap;
pub mod capacity;
pub mod connection;
pub mod corruption_check;
pub mod feature_levels;
pub mod file_consistency;
pub mod forward;
pub mod fs;
pub mod full_store;
pub mod gateway;
pub mod handshake;
pub mod health;
pub mod locator;
pub mod log_feed;
pub mod member_names;
pub mod repack_schedule;
pub mod replica;
pub mod start;
pub mod state_rebuild;
pub mod store_presence;
pub mod tunnel;
pub mod wal;
pub mod wire;
pub mod write_order;
