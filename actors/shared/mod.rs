//! What all of a node may look at: what it shows of itself, its settings, and the sentences and bounds that
//! several parts need. Nothing here knows an actor.

pub mod age;
pub(crate) mod audit;
pub(crate) mod background;
pub(crate) mod caller;
pub mod chronicle;
mod clock;
pub mod fatal;
pub mod first_start;
pub(crate) mod frames;
pub mod guard;
mod health_gauges;
pub(crate) mod keepalive;
pub mod levels;
pub mod metrics;
pub mod pace;
pub mod pulse;
pub(crate) mod refusals;
pub mod repeated;
pub mod settings;
pub mod space;
pub mod strangers;
pub mod tls;
pub(crate) mod trace;
pub mod view;
