//! The arguments of the commands for single keys, and of `del` and `watch`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use quorate_tools::text::milliseconds;

use super::Escapes;
use super::past_time::{PastTime, past_time};
use super::value_parsers::{granted_lease, typed};

/// The arguments of `put`.
#[derive(Debug, Args)]
pub struct PutArgs {
    /// The key
    #[arg(value_parser = typed)]
    pub key: String,
    /// The value [default: standard input]
    #[arg(allow_negative_numbers = true, value_parser = typed)]
    pub value: Option<String>,
    /// Read the value from this file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub file: Option<PathBuf>,
    /// Print the previous value
    #[arg(long)]
    pub previous: bool,
    /// Remove the key after this time, such as 30s, 5m or 2h
    #[arg(long, value_name = "TIME", value_parser = milliseconds, conflicts_with = "lease")]
    pub ttl: Option<u64>,
    /// Remove the key when this lease expires or is revoked
    #[arg(long, value_name = "NUMBER", value_parser = granted_lease)]
    pub lease: Option<u64>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `get`.
#[derive(Debug, Args)]
pub struct GetArgs {
    /// The key
    pub key: String,
    /// How fresh the answer must be
    #[arg(long, value_enum, default_value_t = Freshness::Linearizable)]
    pub consistency: Freshness,
    /// With `--consistency stale`: the maximum age of the answer
    #[arg(long, value_name = "MS")]
    pub max_age_ms: Option<u64>,
    /// Read the value at this revision, if it is still in the history
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub revision: Option<u64>,
    /// Read as of this time: 14:03, -10m or a full date
    #[arg(long, value_name = "TIME", value_parser = past_time, allow_hyphen_values = true)]
    #[arg(conflicts_with = "revision")]
    pub at: Option<PastTime>,
    /// Also print the key's version, revisions and size
    #[arg(long)]
    pub meta: bool,
    /// Print nothing, only set the exit code
    #[arg(long)]
    pub exists: bool,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Freshness {
    /// Up to date, confirmed by a quorum
    Linearizable,
    /// The node's local data, which may be out of date
    Stale,
}

/// The arguments of `append`.
#[derive(Debug, Args)]
pub struct AppendArgs {
    /// The key
    #[arg(value_parser = typed)]
    pub key: String,
    /// The bytes to append [default: standard input]
    #[arg(allow_negative_numbers = true, value_parser = typed)]
    pub value: Option<String>,
    /// Read the value from this file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub file: Option<PathBuf>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `del`.
#[derive(Debug, Args)]
pub struct DelArgs {
    /// The keys
    #[arg(required_unless_present = "many")]
    pub keys: Vec<String>,
    /// Remove all keys with this prefix, at one revision
    #[arg(long, group = "many", conflicts_with = "keys")]
    pub prefix: Option<String>,
    /// Remove every key of the store
    #[arg(long, group = "many", conflicts_with = "keys")]
    pub all: bool,
    /// With `--prefix` or `--all`: do not ask for confirmation
    #[arg(long, requires = "many")]
    pub yes: bool,
    /// With `--yes`: remove the keys even if they do not fit in the history, so that no rollback can
    /// bring them back
    #[arg(long, requires = "many")]
    pub force: bool,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `cas`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("expected").required(true))]
pub struct CasArgs {
    /// The key
    #[arg(value_parser = typed)]
    pub key: String,
    /// The new value
    // Not in a group with its alternatives: the synopsis would show a group before the key.
    #[arg(required_unless_present_any = ["file", "delete"])]
    #[arg(allow_negative_numbers = true, value_parser = typed)]
    pub value: Option<String>,
    /// Read the value from this file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub file: Option<PathBuf>,
    /// Remove the key instead of setting it
    #[arg(long, conflicts_with_all = ["value", "file"])]
    pub delete: bool,
    /// Expect this value
    #[arg(
        long,
        group = "expected",
        value_name = "VALUE",
        allow_negative_numbers = true,
        value_parser = typed
    )]
    pub expect: Option<String>,
    /// Expect the contents of this file; `-` is standard input
    #[arg(long, group = "expected", value_name = "FILE")]
    pub expect_file: Option<PathBuf>,
    /// Expect that the key was last written at this revision
    #[arg(long, group = "expected", value_name = "REVISION")]
    pub expect_revision: Option<u64>,
    /// Expect that the key does not exist
    #[arg(long, group = "expected")]
    pub expect_absent: bool,
    /// Remove the key after this time, such as 30s, 5m or 2h
    #[arg(long, value_name = "TIME", value_parser = milliseconds, conflicts_with = "delete")]
    pub ttl: Option<u64>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `incr`.
#[derive(Debug, Args)]
pub struct IncrArgs {
    /// The key
    pub key: String,
    /// The amount to add; may be negative
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub by: i64,
    /// Remove the key after this time, such as 30s, 5m or 2h. A key that already has a time to
    /// live keeps that time
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `ttl`.
#[derive(Debug, Args)]
pub struct TtlArgs {
    /// The key
    pub key: String,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `touch`.
#[derive(Debug, Args)]
pub struct TouchArgs {
    /// The key
    pub key: String,
    /// Remove the key this long from now, such as 30s, 5m or 2h [default: its own time to live, if
    /// it has one]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `watch`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("watched").required(true))]
pub struct WatchArgs {
    /// The key
    #[arg(group = "watched")]
    pub key: Option<String>,
    /// Watch all keys with this prefix. An empty prefix matches every key
    #[arg(long, group = "watched", value_name = "P")]
    pub prefix: Option<String>,
    /// Begin with this revision instead of the next one
    #[arg(long, value_name = "REVISION")]
    pub from: Option<u64>,
    /// Print the existing keys first, as put events
    #[arg(long, conflicts_with = "from")]
    pub present: bool,
    /// Exit once all changes up to this revision are printed
    #[arg(long, value_name = "REVISION")]
    pub until_revision: Option<u64>,
    /// Run this shell command for each event in turn, instead of printing the event. It gets the
    /// variables QUORATE_EVENT (put or delete), QUORATE_KEY, QUORATE_VALUE and QUORATE_REVISION.
    /// The value also comes on standard input. A variable that would exceed 64 KiB or hold a NUL
    /// byte is left unset, and ends the watch if the command names it. If the command fails, the
    /// watch ends with its exit code
    #[arg(long, value_name = "CMD")]
    pub exec: Option<String>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}
