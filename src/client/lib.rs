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
//! match store.increment("visits", 1).await {
//!     Ok(sum) => println!("visit {sum}"),
//!     Err(Error::Unknown { .. }) => println!("the visit may or may not have been counted"),
//!     Err(certain) => println!("not counted, and never will be: {certain}"),
//! }
//! client.close().await
//! # }
//! ```
//!
//! A [`Client`] is a handle, cheap to clone, to one task that owns the connection and the session.
//! Calls may overlap, from one task or from many, and are sent in batches. Until its deadline, a
//! call survives lost connections and leader changes. A write is executed at most once, because
//! every retry uses the same session and request id.
//!
//! Writes take effect in the order in which they were submitted, even if a node refuses some at
//! first. If you put a key twice without waiting, the second value wins. The exception is a write
//! that failed with [`Error::Unknown`]: it may still be executed after newer writes, and is never
//! resent automatically.
//!
//! [`Store`] suits most programs. [`Client`] offers every operation and returns the full replies.
//!
//! Use a [`Txn`] to change several keys atomically.
//!
//! Programs with very many calls in flight can read the outcomes from a queue, [`Outcomes`],
//! instead of awaiting a future for each.
//!
//! # Tracking changes
//! All three of these survive lost connections and failed nodes.
//!
//! | use | if you need |
//! |---|---|
//! | [`Client::watch`] | every change as an event, without a copy of the data |
//! | [`Store::follow`] | a copy of a range and its changes; it advances only when you ask |
//! | [`Client::view`] | only the current contents of a range, updated in the background |
//!
//! # Coordinating programs
//! These are built on leases. Each type documents its guarantees and their limits.
//!
//! | use | for |
//! |---|---|
//! | [`Client::lease`] | keys that are deleted when the program that wrote them ends |
//! | [`Client::register`] | such a key that also comes back after an outage |
//! | [`Client::lock`] | locks and semaphores, with writes that succeed only for the holder |
//! | [`Client::election`] | electing a leader that all clients can observe |
//! | [`Client::queue`] | work items that return to the queue if their worker dies |
//!
//! # Managing a cluster
//! With tokens, these methods need the role `operator`. [`Client::with_deadline`] returns a handle
//! whose calls may take longer.
//!
//! | command | method |
//! |---|---|
//! | `quorate member add` | [`Client::add_member`] |
//! | with `--standby`, with `--wait` | [`Client::add_standby`], [`Client::await_voter`] |
//! | `quorate member promote`, `remove` | [`Client::promote_member`], [`Client::remove_member`] |
//! | `quorate member replace`, `set` | [`Client::replace_member`], [`Client::move_member`] |
//! | `--force` | [`Safety::Forced`]. Only the command can force a move |
//! | `quorate leader transfer` | [`Client::transfer_leadership`] |
//! | `quorate backup save` | [`Client::save_backup`] |
//! | with `--stale` | [`Client::save_stale_backup`] |
//!
//! # Executors
//! A client runs all its tasks on the tokio runtime in which it was started, whichever runtime calls
//! it. That runtime must have time and I/O enabled, and the client stops with it. Outside tokio it
//! uses a background thread that all such clients share, so its futures also work with any other
//! executor.
//!
//! The tests run on tokio's multi-thread and current-thread runtimes, and on the workers of
//! actix-web, which may all share one client. If a current-thread runtime runs only inside
//! `block_on`, calls work, but leases are not renewed between them. A client that is started in a
//! `#[tokio::test]` stops at the end of that test.
//!
//! # Security
//! [`Builder::token_file`] names the access token, and [`Builder::ca`] turns TLS on. Both files may
//! be replaced while the program runs. [`Builder::from_env`] takes them from the environment.
//! [`Client::create_token`] creates tokens for other clients, for some keys or for all.
//!
//! For an `https://` endpoint without a CA, the client trusts the system's CAs, or those in the
//! file that `SSL_CERT_FILE` names. The Cargo features `ring` (the default) and `aws-lc-rs` choose
//! the provider for rustls. Without either, the client uses the provider that the program has given
//! rustls.
//!
//! # Traces
//! Each call is a `tracing` span `quorate.call`, at level `info` with the target `quorate_client`.
//! It is a child of the caller's span, and lasts as long as the call.
//!
//! | field | value |
//! |---|---|
//! | `db.operation.name` | the operation's name in the protocol, such as `put` |
//! | `quorate.attempts` | how often the call was sent to a node |
//! | `quorate.outcome` | `done`, `refused`, `unknown`, or `cancelled` if its future was dropped |
//! | `db.response.status_code` | the code of a refusal, such as `permission_denied` |
//!
//! A cancelled write may still be executed. A span has no key, value, token or error message. Locks
//! and queues show the calls that they make. Watches, waiting and automatic renewals have no spans.
//! Without a subscriber, tracing allocates nothing, reads no clock, and writes nothing to `log`.
//!
//! # The three outcomes of a call
//! * `Ok`: the call was executed, once.
//! * [`Error::NotExecuted`] or [`Error::Unreachable`]: it was not executed and never will be.
//! * [`Error::Unknown`]: a write was sent, but no reply came before the deadline, its session
//!   expired, or a sessionless connection was lost. It may have been executed, or may still be.
//!
//! The rules for ids, retries, backoff and failover are in [`quorate_protocol::client`]. This crate
//! adds the socket, the clock and the result types.
//!
//! # Features
//!
//! - reads and writes: `Store::get`, `put`, `delete`, `delete_all`, `increment`; `Client::append`,
//!   `get_stale`
//! - conditional writes: `Store::put_if`, `delete_if`, `update`
//! - transactions: `Store::transaction` with a `Txn`
//! - scans: `Store::scan`, `scan_at`
//! - scans with a limit or keys only: `Scan::limit`, `keys_only`
//! - keys that expire: `Store::put_with_ttl`, `put_if_with_ttl`
//! - counters that expire: `Store::increment_with_ttl`
//! - time left: `Store::ttl`, `touch`, `touch_with_ttl`
//! - payments: `Store::spend`
//! - starting without the cluster: `Builder::start`
//! - failover: automatic, until `Builder::deadline`
//! - unknown outcomes: `Client::resolve`, `Error::may_resolve`
//! - watches: `Store::watch`; `Client::watch` can start at a revision
//! - following a range: `Store::follow`
//! - views: `Client::view`
//! - leases: `Client::lease`, `lease_of`
//! - claims on a lease: `Lease::put_if`
//! - lost leases: `Lease::lost`, `is_lost`, `during`
//! - registrations: `Client::register`
//! - locks: `Client::lock`, then `acquire`, `run`, `run_fallible` or `try_run`
//! - trying a lock: `Lock::try_acquire`, `acquire_within`
//! - elections: `Client::election`, then `campaign`, `run`, `leader` or `leaders`;
//!   `Leaders::changed`
//! - queues: `Client::queue`, then `put`, `put_if`, `take` or `try_take`; `Taken::acknowledge`,
//!   `acknowledge_if`, `give_back`
//! - retries in queues: `Queue::retry_delay`, `max_attempts`, `dead`, `put_after`;
//!   `Taken::attempts`, `give_back_after`, `fail`, `last_error`, `give_back_untried`
//! - pipelines: `Txn::enqueue`, `enqueue_after`, `acknowledge`; `Taken::acknowledge_with`,
//!   `acknowledge_and_take`
//! - looking into a queue: `Queue::counts`, `items`, `cancel`; `Client::queues`, `queue_items`
//! - closing: `Client::close` ends the session; the tasks end when the last clone is dropped
//! - settings from the environment: `Builder::from_env`
//! - changing the token: `Builder::token_file`
//! - changing the CA: `Builder::ca`
//! - reasons for reconnects: the `log` crate, at level `info`

mod access;
mod backup;
mod builder;
mod clock;
mod cluster_check;
mod results;
// Shared with the `quorate` command. It may change in any version.
mod client;
mod deliver_outcomes;
#[doc(hidden)]
pub mod download;
mod driver;
mod early_hello;
mod election;
mod error;
mod give_up_in_outage;
mod guarded_block;
mod history;
#[doc(hidden)]
pub mod http;
mod json;
#[doc(hidden)]
pub mod last_copy;
mod last_resort;
mod lease;
mod lease_deadline;
mod link;
mod link_token;
mod list_watch;
mod lock;
mod lock_guard;
mod members;
mod metered_stream;
mod owned_task;
mod pages;
mod payments;
mod queue;
mod range_mirror;
mod registration;
mod renewal;
mod replacement;
mod runtime;
mod slow_dials;
mod socket;
mod stale;
mod store;
mod taken_item;
#[cfg(test)]
mod tests;
mod tls;
mod token_file;
mod token_rotation;
mod trace;
mod translations;
mod ttl_keys;
mod txn;
mod unset_arguments;
mod view;
mod wait_limits;
mod wait_queue;
mod waiting;
mod watching;

#[doc(hidden)]
pub use access::new_token;
pub use backup::{Backup, BackupError};
pub use builder::Builder;
pub use bytes::Bytes;
pub use client::{Client, Pending};
#[doc(hidden)]
pub use clock::now as lease_clock;
pub use cluster_check::OTHER_CLUSTER_LOG;
pub use deliver_outcomes::{Outcomes, Tagged};
pub use driver::Connection;
pub use election::{Election, Leaders};
pub use error::Error;
#[doc(hidden)]
pub use error::without_all_clear;
pub use json::JsonError;
pub use lease::{LEASE_TTL, Lease, Lost, expired};
pub use list_watch::Present;
pub use lock::Lock;
pub use lock_guard::{Held, LockError};
pub use members::{Addresses, ReplaceError, Safety, Transferred};
pub use pages::Pages;
pub use payments::Spent;
pub use queue::{Queue, Queued};
pub use quorate_net::tls::Security;
pub use quorate_protocol::client::Resume;
pub use quorate_protocol::types::NodeId;
pub use quorate_protocol::wire::client::rights::{Resource, ResourceKind};
pub use quorate_protocol::wire::client::{
    AccessOp, Admin, Append, Compare, CompareAndSwap, Conflict, Consistency, Delete, DeleteRange,
    ErrorCode, Event, EventKind, Events, Expect, Failure, Get, Grant, Increment, KeyRange,
    KeyValue, Leader, Lease as LeaseInfo, LeaseOp, Limits, MemberInfo, MemberLevel, Mode, Op,
    OtherStore, PeerStatus, Put, Range, Relation, Resolved, Role, RoundTrip, StateHash, Status,
    Success, Successor, Target, Token, TokenHash, Tokens, Transaction, Watch, Watched, Welcome,
};
pub use quorate_protocol::wire::client::{ItemState, Origin, QueueCounts, QueueItem, QueueItems};
pub use range_mirror::Following;
pub use registration::Registration;
#[doc(hidden)]
pub use replacement::Replacement;
pub use results::{Appended, Deleted, DeletedRange, Found, Incremented, Read, Swapped, Written};
pub use store::{Scan, Store};
pub use taken_item::Taken;
pub use wait_queue::Contender;
// Shared with the `quorate` command. They may change in any version.
#[doc(hidden)]
pub use token_file::{TOKEN_LOG, TokenFile};
pub use ttl_keys::Ttl;
pub use txn::{Committed, Txn};
pub use view::View;
pub use watching::Watching;

/// Compiles the examples of the README.
#[cfg(doctest)]
#[doc = include_str!("README.md")]
struct Readme;
