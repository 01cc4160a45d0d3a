//! Internal to Quorate: the actors around the core, and the gateway to them.
//!
//! ```text
//! client_session ─┐               ┌─► tunnel ──┬─ ws ─► the leader's forward::lane ─► its raft
//! HTTP, etcd ─────┴─► gateway ────┼─► forward ─┘
//! (quorate-server)       │        │      │ (on the leader)
//!                        │        └──────┴─► raft ─┬─► log_store       the log on disk
//!                        │                         ├─► peer ── ws ──► another node's raft
//!                        │ stale reads, watches    ├─► snapshot        for followers far behind
//!                        └────────────────────────►└─► state_machine ─► checkpoint
//! ```
//!
//! | way to the leader | used by | who retries |
//! |---|---|---|
//! | redirect | websockets and HTTP, by default | the client, at the leader |
//! | `tunnel` | a websocket that a follower relays | the client, after it has reconnected |
//! | `forward` | etcd's API, and HTTP that a follower relays | this node |
//!
//! Commands go down to an `Addr` that the sender owns. Events come up through a `Recipient` that the
//! receiver provided. Handlers only record their input and schedule one drain, which runs when the
//! mailbox is empty and acts on all input at once. No actor awaits another.
//!
//! | what the actors share | subject |
//! |---|---|
//! | [`messages`] | every message between them |
//! | [`lifecycle`] | their start, their threads and their stop |
//! | [`view`], [`settings`] | what can be read without asking an actor |
//! | [`access`] | tokens, users and the audit log |
//! | [`metrics`] | the counters of `/metrics` |
//! | [`runtime`] | tasks, threads, the clock, and the end after a fatal error |
//! | [`sockets`] | TLS, limits on memory, keepalive |

pub mod access;
mod checkpoint;
pub mod client_session;
mod forward;
pub mod gateway;
pub mod lifecycle;
mod log_store;
pub mod messages;
pub mod metrics;
pub mod peer;
pub mod raft;
pub mod runtime;
pub mod settings;
pub mod snapshot;
pub mod sockets;
mod state_machine;
mod tunnel;
pub mod view;
