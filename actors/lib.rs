//! Internal to Quorate: the actors around the core, and the gateway to them.
//!
//! Five actors carry a request, and [`messages`] lists all that they send each other.
//!
//! ```text
//! ClientSessionActor ─┐                     ┌─► LogStoreActor       the log on disk
//! HTTP, etcd's API ───┴─► gateway ─► RaftActor ─► PeerActor ── ws ──► another node's RaftActor
//! (quorate-server)           │              ▼
//!                            └─────► StateMachineActor              reads and watches
//! ```
//!
//! Commands go down to an `Addr` that the sender owns. Events come up through a `Recipient` that the
//! receiver provided. Handlers only record their input and schedule one drain, which acts on all of
//! it at once. It runs when the mailbox is empty, or after at most 512 messages: actix takes up to 256
//! at a time, and takes a second lot before it runs a new notification (`actix:src/context_impl.rs`).
//! `limits.batch` lowers that for Raft and the log. No actor awaits another.
//!
//! | around the five actors | subject |
//! |---|---|
//! | [`gateway`] | the way from a client to them: authentication, limits and routes |
//! | [`background`] | checkpoints, snapshots, the scrub and housekeeping |
//! | [`monitoring`] | metrics, the audit log and client statistics |
//! | [`budget`] | each client's share of what can run out |
//! | [`node_status`], [`applied_state`] | what the parts publish, which is read without waiting; the keys and tokens, under a lock |
//! | [`events`] | what has happened, for `quorate events` and the web UI |
//! | [`settings`], [`jwt`] | the node's configuration; the keys for JWTs, and the JWTs that they have verified |
//! | [`lifecycle`] | their start and their stop |
//! | [`runtime`] | tasks, threads, sockets, the clock, and the end after a fatal error |
//!
//! These parts and the actors form layers, which `tests/tidy/main.rs` lists. A part imports only those
//! below it.
//!
//! | way to the leader | used by | who retries |
//! |---|---|---|
//! | redirect | websockets, by default | the client, at the leader |
//! | `gateway::tunnel` | a websocket that a follower relays | the client, after it has reconnected |
//! | `gateway::forward` | etcd's API, and HTTP at a follower | this node |
//!
//! Each thread that serves clients has its own gateway, with a DispatchActor and a ForwardActor.

pub mod client_session_actor;
mod log_store_actor;
pub mod peer_actor;
pub mod raft_actor;
mod state_machine_actor;

pub mod messages;

pub mod applied_state;
pub mod background;
pub mod budget;
pub mod events;
pub mod gateway;
pub mod jwt;
pub mod lifecycle;
pub mod monitoring;
pub mod node_status;
pub mod runtime;
pub mod settings;
