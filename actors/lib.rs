//! Internal to Quorate: the actors around the core, and the gateway to them.
//!
//! ```text
//! client_session ─┐             ┌─► tunnel ──┬─ ws ─► the leader's forward::lane ─► its raft
//! HTTP, etcd ─────┴─► gateway ──┼─► forward ─┤ (on the leader)
//! (quorate-server)       │      └─► dispatch ┴─► raft ─┬─► log_store       the log on disk
//!                        │             │ reads         ├─► peer ── ws ──► another node's raft
//!                        │             ▼               ├─► snapshot        for followers far behind
//!                        │ watches  view::state ◄──┐   │
//!                        └─────────────────────────┴───┴─► state_machine ─► checkpoint
//! ```
//!
//! | way to the leader | used by | who retries |
//! |---|---|---|
//! | redirect | websockets and HTTP, by default | the client, at the leader |
//! | `tunnel` | a websocket that a follower relays | the client, after it has reconnected |
//! | `forward` | etcd's API, and HTTP that a follower relays | this node |
//!
//! Each thread that serves clients has its own gateway, `dispatch` and `forward`.
//!
//! Commands go down to an `Addr` that the sender owns. Events come up through a `Recipient` that the
//! receiver provided. Handlers only record their input and schedule one drain, which runs when the
//! mailbox is empty and acts on all input at once. No actor awaits another.
//!
//! | what the actors share | subject |
//! |---|---|
//! | [`messages`] | every message between them |
//! | [`lifecycle`] | their start, their threads and their stop |
//! | [`board`], [`settings`] | what any thread can read without waiting |
//! | [`view`] | the board and the state, for the threads that serve clients |
//! | [`events`] | what has happened; `observer` owns it |
//! | `directory` | writes the members' disks and levels for Raft's thread |
//! | [`checkup`] | the node's checks of its own files |
//! | [`scrub`] | the slow check of the state's bytes, its rebuild, and the files of a quarantine |
//! | `repack` | moves data out of nearly empty pages of memory |
//! | [`access`] | tokens, users and the audit log |
//! | [`budget`] | each client's share of what can run out |
//! | [`census`] | who uses the node, and for what |
//! | [`metrics`] | the counters of `/metrics` |
//! | [`runtime`] | tasks, threads, the clock, and the end after a fatal error |
//! | [`sockets`] | TLS, limits on memory, keepalive |

pub mod access;
pub mod board;
pub mod budget;
pub mod census;
mod checkpoint;
pub mod checkup;
pub mod client_session;
mod directory;
mod dispatch;
pub mod events;
mod forward;
pub mod gateway;
pub mod lifecycle;
mod log_store;
pub mod messages;
pub mod metrics;
mod observer;
pub mod peer;
pub mod raft;
mod repack;
pub mod runtime;
pub mod scrub;
pub mod settings;
pub mod snapshot;
pub mod sockets;
mod state_machine;
mod tunnel;
pub mod view;
