//! The proof: a whole cluster in one deterministic process, and what observes it.

pub mod bank;
pub mod canary;
pub mod chance;
pub mod coverage;
pub mod explorer;
pub mod facts;
pub mod habits;
pub mod history;
pub mod invariants;
pub mod known;
pub mod ledger;
mod line;
pub mod observer;
pub mod old_reader;
pub mod oracle;
pub mod plan;
pub mod search;
pub mod shrink;
pub mod story;
pub mod tenant;
pub mod warden;
pub mod world;
