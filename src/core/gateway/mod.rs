//! The decisions that a node makes about a client's request, whichever protocol brought it.
//!
//! | question | answered by |
//! |---|---|
//! | May it be executed? | [`Admission`], at the node that the client asked |
//! | May it enter the log now? | [`check_proposal`], at the leader |
//! | Is a write that may not enter it a retry? | its session, when [`DuplicateChecks`] says so |
//! | How current must the rights be? | [`may_gain_rights`], [`Way::renewal_check`], [`Way::admin_route`] |
//! | Where is a read answered? | [`Way::read_route`] |
//! | What may the caller do with its result? | [`shown`], [`check_renewal`] |
//! | How does a write reach the leader? | [`Way::write_route`] |
//! | When does it go there, and when is a read answered? | [`Dispatcher`] |
//!
//! `actors/gateway` and the simulator carry these decisions out, and make none of their own.
//!
//! Three words name how a node that does not lead serves a client:
//!
//! * it *relays* a client that it would otherwise redirect to the leader;
//! * a [tunnel](crate::tunnel) carries a relayed websocket, and never sends anything twice;
//! * the [forwarder](crate::forward) executes single calls, and repeats them after a failover.

mod admission;
mod batching;
mod dispatcher;
mod duplicate_checks;
mod results;
mod routes;
#[cfg(test)]
pub(crate) mod tests;
mod wait_queue_keys;

pub use admission::{
    Admission, MAX_NESTING, Rejection, Rule, Upgrade, VALUE_MARGIN_BYTES, check_forwarded,
    check_proposal, check_size, is_lack_of_space_or_level,
};
pub use batching::{Batching, LONGEST_WAIT};
pub use dispatcher::{Confirmer, Dispatched, Dispatcher, Round, Submission};
pub use duplicate_checks::DuplicateChecks;
pub use results::{check_renewal, shown};
pub use routes::{Freshness, ReadRoute, RenewalCheck, Way, WriteRoute, may_gain_rights};
