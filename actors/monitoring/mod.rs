//! What a node records for its operators.
//!
//! | module | subject |
//! |---|---|
//! | [`metrics`] | the series of `/metrics` |
//! | [`client_stats`] | who uses the node, and for what: `quorate top` |
//! | `audit` | the audit log |
//! | `event_store_actor` | EventStoreActor, which owns the [events](crate::events) and the metrics' history |

pub(crate) mod audit;
pub mod client_stats;
pub(crate) mod event_store_actor;
pub mod metrics;
