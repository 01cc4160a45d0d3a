#![doc = include_str!("README.md")]
#![warn(clippy::print_stdout, clippy::print_stderr)]

mod config;
mod end;
mod error;
mod handle;
mod health;
mod leadership;
mod lifecycle;
mod loopback;
mod memory;
mod owner_requests;

// The startup steps that the `quorate` binary also uses. They may change in any version.
#[doc(hidden)]
pub mod boot;
#[doc(hidden)]
pub mod bootstrap;
mod event_log_file;
#[doc(hidden)]
pub mod exposure;
#[doc(hidden)]
pub mod file_checks;
#[doc(hidden)]
pub mod join;
#[doc(hidden)]
pub mod jwt;
#[doc(hidden)]
pub mod last_heard;
#[doc(hidden)]
pub mod open_files;
#[doc(hidden)]
pub mod process;
#[doc(hidden)]
pub mod settings;
#[doc(hidden)]
pub mod start;
mod state_files;
#[doc(hidden)]
pub mod tls;

pub use config::Config;
pub use error::{Ended, Error, ErrorKind};
pub use handle::Node;
pub use health::Health;
pub use leadership::{Leadership, LeadershipChanges};
pub use quorate_client as client;
pub use quorate_core::health::{Condition, MemberHealth, Verdict};
