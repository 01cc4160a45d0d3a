//! Quorate's actors: thin mailboxes around the pure core.
//!
//! A node is a [`RaftActor`](raft::RaftActor), a [`LogStoreActor`](log_store::LogStoreActor),
//! a [`StateMachineActor`](state_machine::StateMachineActor), a [`PeerActor`](peer::PeerActor)
//! for each other member and a [`ClientSessionActor`](client_session::ClientSessionActor) for
//! each connection of a client. [`node::run`] starts them and keeps them until the process is
//! told to stop.
//!
//! Commands go down to an `Addr` that the sender owns; events come up through a `Recipient`
//! that the receiver gave. A handler only absorbs; the first one asks for one drain, which
//! runs when the mailbox is empty and acts on everything at once. No actor awaits another.
//!
//! ```text
//! server ──► client_session ──► raft ──┬─► log_store          what is proposed, on disk
//!    │       http ──────────────┘      ├─► peer ─── network ─► server of another node
//!    │                                 ├─► state_machine ──► checkpoint
//!    └─────────────────────────────────┴─► snapshot            for who is too far behind
//! ```
//!
//! `messages` has all that they say to each other, `shared` what all may look at, and `node` starts them.
//!
//! actix is used here and nowhere else.

pub mod checkpoint;
pub mod client_session;
pub mod http;
pub mod log_store;
pub mod messages;
pub mod node;
pub mod peer;
pub mod raft;
pub mod server;
pub mod shared;
pub mod snapshot;
pub mod state_machine;
pub mod ui;
