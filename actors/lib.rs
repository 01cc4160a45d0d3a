//! Quorate's actors: thin mailboxes around the pure core.
//!
//! A node is a [`RaftActor`](raft::RaftActor), a [`LogStoreActor`](log_store::LogStoreActor),
//! a [`StateMachineActor`](state_machine::StateMachineActor), a [`PeerActor`](peer::PeerActor)
//! for each other member and a [`ClientSessionActor`](client_session::ClientSessionActor) for
//! each connection of a client. [`node::run`] starts them and keeps them until the node is
//! asked to stop.
//!
//! Commands go down to an `Addr` that the sender owns. Events come up through a `Recipient`
//! that the receiver provided. Handlers only record their input and schedule one drain, which
//! runs when the mailbox is empty and acts on all input at once. No actor awaits another.
//!
//! ```text
//! server ──► client_session ──► raft ──┬─► log_store          the log on disk
//!    │       http ──────────────┘      ├─► peer ─── network ─► server of another node
//!    │                                 ├─► state_machine ──► checkpoint
//!    └─────────────────────────────────┴─► snapshot            for followers far behind
//! ```
//!
//! `messages` defines the actors' messages, `shared` their common state, and `node` starts them.
//!
//! actix is used here and nowhere else.

pub mod access;
pub mod checkpoint;
pub mod client_session;
pub mod forward;
pub mod gateway;
pub mod lifecycle;
pub mod log_store;
pub mod messages;
pub mod metrics;
pub mod peer;
pub mod raft;
pub mod runtime;
pub mod settings;
pub mod snapshot;
pub mod sockets;
pub mod state_machine;
pub mod tunnel;
pub mod view;
