//! What a node records for its operators.
//!
//! | module | subject |
//! |---|---|
//! | [`metrics`] | the series of `/metrics` |
//! | [`client_stats`] | who uses the node, and for what: `quorate top` |
//! | [`events`] | what has happened: `quorate events` and the web UI |
//! | `event_store_actor` | EventStoreActor, which owns the events and the metrics' history |

pub mod client_stats;
pub(crate) mod event_store_actor;
pub mod events;
pub mod metrics;
