//! The replicated state machine, which applies the log's commands to keys, leases and sessions.
//!
//! ```text
//!   committed entry ──► StateMachine::apply ──► OpResult for the waiting client
//!                           │ clone
//!                           ▼
//!                        records ──► checkpoint, snapshot or backup ──► Builder
//! ```
//!
//! A [`StateMachine`] executes the [`Command`] of each committed entry once, in log order. Its
//! owner (an actor, a simulated node or a test) calls it, and it does no I/O of its own. The node that
//! receives a request encodes it with [`Command::encode`], Raft replicates the opaque bytes, and
//! every replica decodes them here.
//!
//! # Files
//!
//! Start reading at `state_machine/mod.rs`. `executor/mod.rs` lists the steps of a put.
//!
//! | file or folder | contents |
//! |---|---|
//! | `state_machine/` | owns the state, applies entries, and lends fields to the parts below |
//! | `executor/` | checks a command's token; executes writes, transactions and the steps of a copy |
//! | `read/` | reads for clients, also at an old revision; lists for operators |
//! | `snapshot/` | converts a state to records and back: snapshots, checkpoints and backups |
//! | `totals.rs` | the hash and size of the whole state |
//! | `verifier.rs`, `scrub.rs` | check a state against its hashes: before it leaves memory; a little at a time |
//! | `bit_flip.rs` | damages a state, to test those checks |
//! | `applied.rs`, `identity.rs` | the last entry applied and its membership; the store id |
//! | `sessions/` | the cluster clock and session expiry; at-most-once execution |
//! | `data/` | keys and leases, with their hashes and sizes |
//! | `queues/` | the index of the work queues; an item's keys |
//! | `quotas.rs`, `space_accounting.rs` | the quotas of prefixes; what counts towards a quota |
//! | `dirty_records.rs` | tracks which records changed since the last checkpoint |
//! | `history/` | recent changes to keys, for watches and old revisions; their times |
//! | `item.rs`, `digest.rs` | one key's value and revisions; the state hash |
//! | `value/` | a value, which is in memory or in a file |
//! | `record/` | the stored form of each part of the state |
//! | `command/` | the commands in the log and their encoding; writes that must not enter the log |
//! | `copy/` | the commands that copy another store with its revisions |
//! | `access.rs`, `users/` | the table of tokens; etcd's users and roles |
//! | `clock_proposer.rs` | decides when the leader advances the cluster clock |
//! | `work.rs` | counts the bytes that applying touches |
//! | `read_budget.rs`, `key_map/` | bounds the work of a read; a map that is cheap to clone |
//!
//! # What it promises
//!
//! * **Determinism.** The state depends only on the log: not on a local clock, randomness or
//!   configuration. Limits that affect a result are part of the command, so replicas with different
//!   settings reach the same result.
//! * **At most once** (dissertation §6.3). Within a session, each write id is executed at most
//!   once. A retry gets the original reply, with its revision and index, or `stale_request` if that
//!   reply is no longer cached. A write in an ended session gets `session_expired`. Failures that
//!   depend on the data (`bad_request` for an increment, `too_large` for an append) are cached and
//!   repeated like any other reply. A different write under a used id gets `bad_request`.
//! * **One cluster clock.** Sessions and leases expire through `Clock` entries in the log, never by
//!   a node's own clock; see [`ClockProposer`].
//! * **Cheap clones.** A clone is a point-in-time copy that costs one reference count per thousand
//!   keys. Entries applied later do not affect it. While the clone exists, shared memory is copied
//!   on write.
//! * **A state hash.** [`StateMachine::hash`] takes constant time, whatever the size of the state.
//!   Replicas at the same applied index have the same hash, so a difference indicates a fault.
//!
//! # Revisions
//!
//! An empty store is at revision 1. Each write raises the revision by one, and all keys that it
//! writes get that revision. A successful put, append or increment always counts as a write:
//! `mod_revision` and `version` rise even if the value stays the same. Deleting a missing key, a
//! compare-and-swap that does not match, and a refused command write nothing.
//!
//! # What it leaves out, and what that costs
//!
//! * **Unlimited history.** The [`History`] keeps only recent changes, for reads at an
//!   old revision and for [watches](crate::watch).
//! * **Deletes of large ranges.** A `delete_range` is one log entry, and nothing else is applied
//!   while it runs. So it may remove at most 10,000 keys. etcd's clients do not delete in parts, so
//!   their transactions can lift that limit.
//! * **Request limits.** The lengths of keys and values are checked before a command is proposed.
//!   The exception is the result of an append, whose length is known only here.
//! * **The store's own quota.** It depends on the members' memory, so the leader enforces it before
//!   it proposes a write.

mod access;
mod applied;
mod bit_flip;
mod clock_proposer;
mod command;
pub mod copy;
mod data;
mod digest;
mod dirty_records;
mod executor;
mod history;
mod identity;
mod item;
mod key_map;
mod overwrite_budget;
mod queues;
mod quotas;
mod read;
mod read_budget;
mod record;
mod repack;
mod rights;
mod scrub;
mod sessions;
mod snapshot;
mod space_accounting;
mod state_machine;
mod totals;
pub mod users;
mod value;
mod verifier;
mod work;

pub use access::{Access, StoredToken};
pub use clock_proposer::{ClockProposer, DEFAULT_CLOCK_INTERVAL, Timed, session_lifetime_ms};
pub use command::write::{
    COMPACTED_REVISION, FUTURE_REVISION, RangeCompare, Scan, Step, Transaction, WriteOp,
};
pub use command::{Command, CommandError, Retention, drawn};
pub use data::leases::{LEASE_BYTES, own_lease};
pub(crate) use data::places::{NameHash, Place};
pub use data::ranges::Page;
pub(crate) use data::touches::Touch;
pub use dirty_records::Changes;
pub use executor::authorizer::newest_access;
pub use history::listing::{
    ChangeCursor, ChangeLister, ChangePage, ChangeQuery, PastChange, PastEntry,
};
pub use history::reach::{Cut, Reach};
pub use history::retention::Limit;
pub use history::timestamps::{RevisionAt, Stamp, TICK_MS, due_time};
pub use history::undo_forecast::NoUndo;
pub use history::{ChangeCounts, History, KeyChange};
pub use quotas::Quota;
pub use read::count_cache::{Counts, KnownCount};
pub use read::etcd_range::{Order, Selection};
pub use read::folder_deletion::FolderDeletion;
pub use read::inventory::{Folder, Folders, Holder, Holding};
pub use read::op::ReadOp;
pub use read::result::Found;
pub use read::wait_queues::{Contender, WaitQueue, WaitQueueKind, WaitQueues};
pub use record::{Record, RecordError};
pub use record::{decode_reply, encode_reply};
pub use repack::Repack;
pub use rights::needs;
pub use scrub::Scrub;
pub use sessions::request_hash::is_reused_id;
pub use snapshot::assembler::Assembler;
pub use snapshot::backup;
pub use snapshot::builder::Builder;
pub use snapshot::checkpoint::{Change, Changed, CheckpointStore, NotSaved};
pub use snapshot::outline::Outline;
pub use snapshot::restored::{Jump, first_revision, longest_jump};
pub use snapshot::revision_order::Versions;
pub use snapshot::salvage::{Flaw, Salvager};
pub use snapshot::writer::Chunk;
pub use space_accounting::{Account, Claim, Growth, SMALL_GROWTH_BYTES, in_words, reserve_bytes};
pub use state_machine::StateMachine;
pub use state_machine::batches::{Executed, Replay};
pub use totals::Summary;
pub use value::files::{Damage, LargeValues, Usage, ValueFile, ValueLocation, ValueStore, Writer};
pub use value::in_memory_store::MemoryFiles;
pub use value::preload::Loan;
pub use value::spill::{Replaced, Spill};
pub use value::{Lost, Value};
pub use verifier::Mismatch;
pub use work::KEY_WORK;

#[cfg(test)]
mod tests;
