//! Internal to Quorate: its deterministic core, which makes all decisions and performs no I/O.
//!
//! **Call [`step`](raft::Node::step) with any number of inputs, then call
//! [`drain`](raft::Node::drain) and perform all the effects that it returns, in order.**
//!
//! * [`raft`]: consensus, driven by `step` and `drain`.
//! * [`founding`]: when a node without data may found a cluster.
//! * [`kv`]: the state machine, with its keys, revisions and sessions.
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
//! The crate uses no clock, disk, socket or thread. Time is an argument, the disk is a trait, and
//! random numbers come from a seed.
//!
//! # Glossary
//!
//! Raft's terms come from Ongaro's dissertation, and those for the data from etcd.
//!
//! | word | meaning |
//! |---|---|
//! | term | a period with at most one leader |
//! | index | a position in the log, counted from 1 |
//! | entry | one record of the log: term, index, payload |
//! | commit index | the highest index known to be on a quorum |
//! | applied index | the highest index the state machine has executed |
//! | match index | the highest index known to be durable on a follower |
//! | next index | the next entry to send to a follower |
//! | pre-vote | asking whether a vote could be won, before any term is raised |
//! | ReadIndex | a read's commit index, confirmed by a round of heartbeats |
//! | session | a client's identity, within which each write id is executed at most once |
//! | revision | the store's version: every write that changes something raises it by one |
//! | ticket | the id of a request that is pending inside a node |
//! | checkpoint | a node's own durable copy of the state, which lets it trim its log |
//! | snapshot | a copy of the state that is sent to another node |
//! | floor | the entry that a restarted node must apply before it answers from its own state |
//! | lease | a time to live that a client renews; its keys are deleted when it expires |
//! | read lease | the time in which a leader may answer reads without a round of heartbeats |
//! | learner | a member that receives the log, but does not vote until it is promoted |
//! | standby | a learner that is not promoted automatically |
//! | incarnation | the random id of a data directory, which reveals a replaced disk |
//! | store | all data of one cluster; its sessions and revisions are not valid in another |
//! | level | a number for the set of commands that a version of Quorate can read |
//!
//! Some names use these words differently. `quorate snapshot` and the settings `raft.snapshot_*`
//! are about checkpoints. The [`store`] module and [`store::LogStore`] are about the log on disk.

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

pub mod capacity;
pub mod client;
pub mod floor;
pub mod forward;
pub mod founding;
pub mod fs;
pub mod gateway;
pub mod health;
pub mod kv;
pub mod levels;
pub mod membership;
pub mod order;
pub mod raft;
pub mod store;
pub mod tunnel;
pub mod types;
pub mod wal;
pub mod watch;
pub mod wire;
