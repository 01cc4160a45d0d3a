//! What a replica needs to know of the process that runs it.

use super::{Conditions, Proposal};
use quorate_protocol::wire::client::Failure;
use quorate_raft::{self as raft, Persist, Status};

/// The handles of a process's requests, and its measurements. A host makes no decision.
pub trait Host: Sized {
    /// Answers a write or an operator's request.
    type Reply;
    /// A read or a renewal, with the means to answer it.
    type Question;
    /// A client's connection.
    type Connection: Clone;

    /// The connection that waits for a reply, if there is one.
    fn connection_of(reply: &Self::Reply) -> Option<&Self::Connection>;

    /// A connection's number, and the most unanswered writes that its client may have.
    fn number_and_window(connection: &Self::Connection) -> (u64, u64);

    /// Whether no more requests will be read from a connection.
    fn has_ended(connection: &Self::Connection) -> bool;

    /// Microseconds since 1970 by this machine's clock.
    fn unix_us(&self) -> u64;

    /// A random number for the store; see [`drawn`](quorate_state::kv::drawn).
    fn draw(&mut self) -> u64;

    /// Why writes that add data are refused, if the disk is low on space.
    fn disk_shortage(&self) -> Option<String>;

    /// What a node without data waits for, before it takes part.
    fn awaited_at_first_start(&self) -> Option<String>;

    /// The present state of the disk and the links.
    fn conditions(&mut self) -> Conditions;

    /// Shows what the replica does, for logs, metrics and checkers.
    fn observe(&mut self, observation: Observation<'_, Self::Reply>);
}

/// Something that a replica does. Observing it does not affect any decision.
pub enum Observation<'a, R> {
    /// It gives this input to Raft.
    Steps(&'a raft::Input),
    /// Raft has returned these effects.
    Drained(&'a raft::Effects),
    /// It keeps this write until the data directory is back.
    HoldsBack(&'a Persist),
    /// It refuses a command without asking Raft.
    Refuses(&'a Proposal<R>, &'a Failure),
    /// It is about to replace the published status.
    Publishes {
        /// The current status.
        old: &'a Status,
        /// The next status.
        new: &'a Status,
    },
    /// It has replaced the published status.
    Published {
        /// The previous status.
        old: &'a Status,
        /// The current status.
        new: &'a Status,
    },
    /// It proposes the first revision of a restored store.
    RaisesRevision {
        /// The backup's revision.
        from: u64,
        /// The new revision.
        to: u64,
        /// Whether the new revision is the time of day, which no other restored store has used.
        is_by_clock: bool,
    },
}
