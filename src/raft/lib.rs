//! Raft consensus as a deterministic state machine.
//!
//! Two calls drive a [`Node`]. `step` takes one input, such as a message, a tick, a completed sync
//! or a proposal, and may be called any number of times. `drain` then checks the deadlines and
//! returns [`Effects`]: messages to send, data to make durable, entries to apply and requests to
//! answer. The caller performs all of them in order, and reports the results as further inputs.
//! This module never reads a clock, uses a disk or a socket, or blocks. The same inputs produce the
//! same effects on every machine.
//!
//! ```text
//!   mailbox ── step(now, Input) ──►  Node  ── drain(now) ──►  Effects
//!                                                              ├ messages   sent at once
//!                                                              ├ persist    one, with `then`
//!                                                              ├ apply      one, with tickets
//!                                                              ├ reads      may be answered
//!                                                              ├ fetches    read from disk
//!                                                              ├ refused    answered with an error
//!                                                              └ notes      for the log
//! ```
//!
//! `Effects` has at most one `Persist` and one `Apply`. All inputs since the last drain therefore
//! share one sync and one pass through the state machine, so batching needs no extra code.
//!
//! # The caller's contract
//!
//! The caller is the replica, whose host follows these rules:
//!
//! * every `Persist` is made durable in the order of its `seq`, then its `then` messages are
//!   sent, then `Input::Persisted` comes back;
//! * `messages` may be lost, duplicated, delayed and reordered;
//! * `Apply`s are applied in order, and `Input::Applied` comes back;
//! * a `Tick` arrives every few milliseconds, or by the time that [`Node::rests_until`] and
//!   [`Node::waits_until`] return.
//!
//! # Files
//!
//! A [`Node`] consists of parts with private fields. Work that needs several parts is a type that
//! borrows just those, such as `Election` or `Replication`; `node/handlers.rs` lists them all.
//!
//! | file or folder | contents |
//! |---|---|
//! | `config`, `effects`, `message` | the start; inputs and outputs; messages between nodes |
//! | `node/` | `step` and `drain`; the term check for all incoming messages; what a caller can ask |
//! | `state`, `role`, `outbox` | the term, vote, log and commit index; the role; the effects so far |
//! | `election/` | pre-votes and votes, the timer, and every change of the role |
//! | `leader/` | proposals and commits; appends; heartbeats and reads; membership changes |
//! | `follower_log`, `follower_reads` | storing the leader's entries; reads at a follower |
//! | `log/` | the entries in memory; writing and applying them; checkpoints and trimming |
//! | `succession/` | leadership transfer, priorities, and a stuck state machine |
//! | `shortcut`, `early_commits` | followers that count a majority themselves |
//! | `links` | the connections, and narrow links |
//! | `write_delay`, `inability` | telling a delay that all nodes share from the failure of one |
//! | `status`, `events`, `caught_up` | what a node reports about itself |
//!
//! # Roles
//!
//! ```text
//!            election timeout            a quorum would vote           own sync + a quorum
//!  Follower ─────────────────► PreCandidate ─────────────► Candidate ─────────────► Leader
//!     ▲   ▲                          │                         │                      │
//!     │   └────── a leader or a higher term is heard of ───────┴──────────────────────┤
//!     └─── no quorum heard of, or own disk not synced, for an election timeout ───────┘
//! ```
//!
//! # Guarantees
//!
//! * **Election safety** (Raft §5.2): term and vote are stored as one record. Votes and the
//!   requests of a new term are sent only through `Persist::then`. A second leader in one term
//!   fails an assertion.
//! * **Log matching** (§5.3): entries are accepted only after a matching `prev`. The log is
//!   truncated only at a real conflict, and never at or below the commit index.
//! * **Leader completeness** (§5.4): voters compare logs by the derived order of
//!   [`Position`](crate::types::Position). A leader commits by counting replicas only for entries
//!   of its own term, and appends a no-op so that it has such an entry at once.
//! * **Durability**: every member, including the leader, counts toward a quorum only for entries
//!   that are on its disk. A truncation also shortens the outstanding writes, so a late sync never
//!   marks the replacement entries as durable.
//! * **Linearizable reads** (dissertation §6.4): a read waits for the term's first commit, and for
//!   a majority to confirm the term after the read arrived.
//! * **Every ticket is answered exactly once**: in `apply`, `reads` or `done`, or in `refused` with
//!   a reason that says whether the write can still happen.
//!
//! # Elections
//!
//! Each election timeout is drawn at random from `[T, 2T)`. When it expires, a node asks for
//! pre-votes (dissertation §9.6), and raises its term only if a quorum would vote for it. A node
//! that hears a live leader refuses pre-votes and votes and keeps its term, so a member that
//! returns from a partition or a pause causes no disruption. With that rule alone, a leader that
//! reaches too few members could block every election. A leader therefore steps down if it has not
//! heard from a quorum for `T` (check-quorum). The two rules must be used together. A candidate
//! that is stuck with a higher term can rejoin because the leader learns that term from its
//! replies.
//!
//! If the leader's process exits, its connections break, and followers notice that before the
//! timeout. They wait one to two heartbeats for it to reconnect, and then ask for pre-votes.
//!
//! A node that was itself paused (stopped or starved of CPU) for more than `T/2` extends its
//! deadlines by one heartbeat, because its own pause says nothing about other nodes. This only
//! delays elections and step-downs; safety does not depend on it.
//!
//! # Replication
//!
//! The leader *probes* a follower with one append at a time until their logs match. It then
//! *pipelines* appends, up to a limit in batches and in bytes. A rejection carries the follower's
//! last entry that could match. The leader continues from its own last such entry, so each round
//! trip skips a whole term (§5.3, end). Heartbeat replies say where the follower's log ends, which
//! reveals lost appends. After a lost connection the leader probes again.
//!
//! Heartbeats are a separate message type. They carry a round number and the commit index, capped
//! at the follower's match index. Their replies promise nothing about the disk, so neither reads
//! nor check-quorum wait for a sync. `links.rs` lets them pass large appends.
//!
//! # Deviations and omissions
//!
//! | what | paper | here | why, and what it costs |
//! |---|---|---|---|
//! | heartbeat | an empty AppendEntries | a message of its own | confirms reads without a sync; one more message type |
//! | rejection hint | conflicting term and its first index | last entry at or below `prev` in index and term | skips terms on both sides |
//! | pre-vote, check-quorum | optional | always on, both | no disruption by returning members |
//! | broken connection of the leader | not considered | the election timeout shrinks to one or two heartbeats | a killed leader is replaced in a fraction of the timeout; pre-vote guards against false alarms |
//! | a late vote | the candidate has started the next election | it counts while the candidate only asks for pre-votes | an election ends even if syncs take longer than its timeout |
//! | a stalled disk | not considered | a leader steps down for a voter that stores entries far faster | a delay that all disks share causes no election |
//! | a wrong state | not considered | the node stops applying, and leads only to hand over its log | it still counts in quorums |
//! | a stuck state machine | not considered | a leader transfers to a voter that applies entries far sooner | an entry that takes long on all nodes causes no election |
//! | a cluster of one | waits for an election timeout | campaigns as soon as it starts | there is no other node to hear from |
//! | the leader's append | written before replicating | written and replicated in parallel | a write waits for one sync, not two; the leader counts itself after its sync (dissertation §10.2.1) |
//! | apply | when committed | when committed *and* locally durable | a slow local disk delays answers; an applied entry cannot vanish from the local log |
//! | membership | part of the configuration | the log's first entry, identical on all nodes; the newest in the log applies | a later change is just another entry |
//! | membership changes | §6, joint consensus for every change | joint only if the voters change | a learner needs no second quorum |
//! | accepted senders | members | any node that passed the handshake, except removed ones | this node's membership may be out of date |
//! | a removed leader | steps down | asks its best successor to campaign, then steps down | saves an election timeout |
//! | snapshots | InstallSnapshot, tied to a term | sent outside of Raft's messages | committed state is valid from any sender; needs a separate channel |
//! | a follower that loses acknowledged entries | not considered | the leader that notices sends it no entries, and ignores its replies | it may have lost a vote too; a later leader cannot notice |
//! | a lost state | not considered | the node votes and stores entries, does not campaign, and asks for a snapshot | safety does not depend on the checkpoint |
//! | transfer | dissertation §3.10 | also waits for the leader's pending writes | no write ends as unknown |
//! | priorities | not considered | a leader transfers to a voter of higher priority | elections are unchanged; a failover may be followed by a transfer |
//! | read lease | dissertation §6.4.1 | optional, off by default | relies on clocks running at similar speeds |
//! | follower reads | dissertation §6.4 | the follower asks for the index | one more message each way |
//! | counting a majority | only the leader | distant followers too (`src/raft/README.md`) | saves a round trip; reads must cover what a follower may have committed |

#![cfg_attr(not(test), warn(clippy::wildcard_enum_match_arm, clippy::indexing_slicing))]

mod caught_up;
mod config;
mod early_commits;
mod effects;
mod election;
mod events;
mod follower_log;
mod follower_reads;
mod inability;
mod leader;
mod links;
mod log;
mod message;
mod node;
mod outbox;
mod role;
mod shortcut;
mod state;
mod status;
mod succession;
#[cfg(test)]
mod tests;
mod write_delay;

pub use config::{Boot, Config};
pub use effects::{Apply, Effects, Fetch, Input, Install, Persist, Refusal};
pub use events::{NoVote, Note, StepDownReason, TransferCause};
pub use inability::Inability;
pub use leader::duplicates::Proposal;
pub use leader::keeping_up::longest_lag;
pub use leader::progress::ProgressState;
pub use log::store::{Fetched, LogFindings, LogPlace, LogStore};
pub use log::trust::Trust;
pub use message::{AppendOutcome, Message};
pub use node::Node;
pub use quorate_protocol::random::Random;
pub use quorate_protocol::types::WriteId;
use quorate_protocol::{quorum, random, store, types};
pub use shortcut::{Offer, Shortcut};
pub use status::{Follower, RoleKind, Status};
pub use succession::bid::{Bid, PriorityStep, Rank, Surroundings, Trouble};
