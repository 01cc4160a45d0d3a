//! Converts a state to records, and builds a state from records.
//!
//! The records are read from a clone of the [state](super::StateMachine), while the original keeps applying
//! entries. A checkpoint stores them, and a snapshot sends them in [chunks](writer::Chunk). A
//! [`Builder`](builder::Builder) loads and verifies them.

pub(super) mod assembler;
pub mod backup;
pub(super) mod builder;
pub(super) mod checkpoint;
pub(super) mod outline;
pub(super) mod restored;
pub(super) mod revision_order;
pub(super) mod salvage;
pub(super) mod writer;
