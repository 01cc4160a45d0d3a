//! An async client of Quorate.
//!
//! ```no_run
//! use quorate_client::{Client, Error};
//!
//! # async fn example() -> Result<(), Error> {
//! let client = Client::builder()
//!     .endpoints(["127.0.0.1:7101", "127.0.0.1:7102", "127.0.0.1:7103"])
//!     .connect()
//!     .await?;
//! let store = client.store();
//! store.put("greeting", "hello").await?;
//! let greeting = store.get("greeting").await?.expect("it was just written");
//! assert_eq!(greeting.value, "hello");
//!
//! match store.add("visits", 1).await {
//!     Ok(sum) => println!("visit {sum}"),
//!     Err(Error::Unknown { .. }) => println!("counted or not: nobody can tell"),
//!     Err(certain) => println!("not counted, and never will be: {certain}"),
//! }
//! client.close().await
//! # }
//! ```
//!
//! A [`Client`] is a handle, cheap to clone, to one task that owns the connection and the session.
//! Calls may overlap, from one task or from many: what is ready travels together. Within its
//! deadline a call survives the loss of connections and of leaders, and a write is executed at most
//! once whatever is retried, because it keeps its id in its session.
//!
//! Writes take effect in the order in which they were submitted, also those that a node refuses at first:
//! who puts a key twice without waiting finds the second value. Only a write that ended as
//! [`Error::Unknown`] may yet be executed behind later ones; it is never sent again.
//!
//! [`Store`] is what most programs use; [`Client`] has every operation with all that a node answers.
//!
//! Several keys that must change together do so in a [`Txn`].
//!
//! Programs that keep very many calls under way take their outcomes from a queue, [`Outcomes`],
//! instead of one future for each.
//!
//! [`Client::watch`] tells what becomes of keys, as a stream that survives the loss of connections and
//! nodes as well.
//!
//! # Programs that work together
//! The store knows who is there, and that makes these short. Each says what it guarantees, and what it cannot.
//!
//! | | |
//! |---|---|
//! | [`Client::lease`] | keys that go with the program that wrote them |
//! | [`Client::lock`] | one at a time, or some; what is written under a lock is written by who holds it |
//! | [`Client::election`] | one leads, and all know who |
//! | [`Client::queue`] | work that comes back when its taker dies |
//! | [`Client::view`] | a map of keys that keeps itself current |
//!
//! # Who may do what
//! [`Builder::token`] shows a token, and [`Builder::ca`] encrypts. [`Client::create_token`] makes tokens for others, for
//! some keys or all.
//!
//! # Three ways to end
//! `Ok`: it was executed, once. [`Error::NotExecuted`] and [`Error::Unreachable`]: it was not and
//! never will be. [`Error::Unknown`]: a write was sent and no answer came before the deadline, or
//! its session expired, or the connection has no session; it may have been executed, or may yet be.
//!
//! All rules of ids, retries and failover are [`quorate_core::client`]'s; this crate adds the socket, the clock and types.

mod access;
mod answers;
mod builder;
mod driver;
mod election;
mod error;
mod following;
mod handle;
mod held;
mod history;
mod lease;
mod line;
mod lock;
mod outcomes;
mod pages;
mod present;
mod queue;
mod secure;
mod socket;
mod store;
mod task;
#[cfg(test)]
mod tests;
mod txn;
mod view;
mod waiting;
mod watching;

pub use answers::{Appended, Deleted, DeletedRange, Found, Incremented, Read, Swapped, Written};
pub use builder::Builder;
pub use bytes::Bytes;
pub use driver::Connection;
pub use election::{Election, Leaders};
pub use error::Error;
pub use following::Following;
pub use handle::{Client, Pending};
pub use held::{Held, LockError};
pub use history::expired;
pub use lease::{LEASE_TTL, Lease, Lost};
pub use line::Contender;
pub use lock::Lock;
pub use outcomes::{Outcomes, Tagged};
pub use pages::Pages;
pub use present::Present;
pub use queue::{Queue, Taken};
pub use quorate_core::client::Resume;
pub use quorate_core::types::NodeId;
pub use quorate_core::wire::client::{
    AccessOp, Append, Compare, CompareAndSwap, Conflict, Consistency, Delete, DeleteRange,
    ErrorCode, Event, EventKind, Events, Expect, Failure, Get, Grant, Increment, KeyRange,
    KeyValue, Leader, Lease as LeaseInfo, LeaseOp, Limits, MemberInfo, Mode, Op, PeerStatus, Put,
    Range, Relation, Resolved, Role, StateHash, Status, Success, Target, Token, TokenHash, Tokens,
    Transaction, Watch, Watched, Welcome,
};
pub use quorate_net::tls::Security;
pub use store::{Scan, Store};
pub use txn::{Committed, Txn};
pub use view::View;
pub use watching::Watching;
