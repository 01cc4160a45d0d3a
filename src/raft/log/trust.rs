//! A node whose state is wrong applies nothing and gives no snapshot, but votes and stores entries.
//!
//! It may have the longest log, so that no other voter can win. It then leads, without accepting a
//! command, until a quorum has that log.

/// Whether a node may use its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// It may.
    #[default]
    Full,
    /// It may not, and asks for no other.
    Withdrawn,
    /// It may not, and asks for a snapshot.
    AfterSnapshot,
}
