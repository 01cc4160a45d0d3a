//! Code that several commands use. Nothing here depends on a particular command.

pub(crate) mod client_log;
pub(crate) mod config_file;
pub mod confirm;
pub mod connect;
pub(crate) mod file_modes;
pub mod job;
pub(crate) mod out_file;
pub mod output;
pub mod panics;
pub(crate) mod past_changes;
pub mod records;
pub(crate) mod report_pages;
pub(crate) mod revision_at_time;
pub(crate) mod signal_cleanup;
pub(crate) mod signals;
pub(crate) mod start_hint;
pub mod stderr;
pub mod suggestions;
pub(crate) mod table;
pub(crate) mod this_machine;
pub mod tls_and_token;
pub(crate) mod token_file;
pub(crate) mod wall_clock;
