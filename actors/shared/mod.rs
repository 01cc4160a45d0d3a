//! The state, settings, error messages and limits that several parts of a node use. Nothing here
//! depends on an actor.

pub mod age;
pub(crate) mod audit;
pub(crate) mod background;
pub(crate) mod caller;
mod clock;
pub(crate) mod echoes;
pub mod event_kind;
pub mod events;
pub mod fatal;
pub mod first_start;
pub(crate) mod frames;
pub mod guard;
mod health_gauges;
pub(crate) mod idempotency;
pub(crate) mod keepalive;
pub mod levels;
pub(crate) mod login_token;
pub mod metrics;
pub mod pace;
pub mod pulse;
pub(crate) mod refusals;
pub mod repeated;
pub(crate) mod return_paths;
pub mod round_trips;
pub mod settings;
pub mod space;
pub mod strangers;
pub(crate) mod tasks;
pub(crate) mod threads;
pub mod tls;
pub(crate) mod trace;
pub mod view;
