//! The arguments of `ls`, `du`, `range` and `txn`.

use clap::Args;
use clap::builder::NonEmptyStringValueParser;

use super::past_time::{PastTime, past_time};
use super::{Escapes, Freshness};

/// The arguments of `ls`.
#[derive(Debug, Args)]
pub struct ListArgs {
    /// List only keys with this prefix
    #[command(flatten)]
    pub prefix: super::Prefix,
    /// List one level: keys with this text after the prefix are printed once, as their folder
    #[arg(long, value_name = "TEXT", value_parser = NonEmptyStringValueParser::new())]
    pub delimiter: Option<String>,
    /// The most keys to print
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `du`.
#[derive(Debug, Args)]
pub struct DuArgs {
    /// Count only keys with this prefix
    #[command(flatten)]
    pub prefix: super::Prefix,
    /// How many levels below the prefix to show. Slashes separate the levels
    #[arg(short, long, value_name = "N", default_value_t = 2)]
    pub depth: u64,
    /// The most rows to print
    #[arg(long, value_name = "N", default_value_t = 30)]
    pub limit: u64,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The arguments of `range`.
#[derive(Debug, Args)]
pub struct RangeArgs {
    /// The start of the range, inclusive [default: the first key]
    pub start: Option<String>,
    /// The end of the range, exclusive [default: no end]
    pub end: Option<String>,
    /// Print the keys with this prefix
    #[arg(long, conflicts_with = "start")]
    pub prefix: Option<String>,
    /// The most keys to print
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Print keys without their values
    #[arg(long)]
    pub keys: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["keys", "limit", "reverse"])]
    pub count: bool,
    /// Print in descending order
    #[arg(long)]
    pub reverse: bool,
    /// How fresh the answer must be
    #[arg(long, value_enum, default_value_t = Freshness::Linearizable)]
    pub consistency: Freshness,
    /// Read the range at this revision, if it is still in the history
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub revision: Option<u64>,
    /// Read as of this time: 14:03, -10m or a full date
    #[arg(long, value_name = "TIME", value_parser = past_time, allow_hyphen_values = true)]
    #[arg(conflicts_with = "revision")]
    pub at: Option<PastTime>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// The part of `txn --help` that describes the input formats.
pub(crate) const TXN_FORMS: &str = r#"A transaction has three paragraphs: the conditions, the operations to run if all of them hold, and
(optionally) the operations to run otherwise. A file without conditions begins with an empty line.

    value("lock") = "free"
    mod("config/a") > 7

    put lock "mine\n"
    del --prefix old/

    get lock

Conditions compare value, version, create, mod or lease, using =, !=, < or >. With < or > and an
integer, value compares numbers. number("KEY") always compares numbers, and bytes("KEY") never does.

Operations are put KEY VALUE [--ttl TIME | --lease ID], append KEY VALUE, incr KEY [BY] [--ttl TIME],
get [--prefix] KEY, del [--prefix] KEY, del --all and enqueue QUEUE VALUE. If only the third paragraph
has any, write `nothing` in the second.

The same transaction as JSON, with the protocol's field names (use NAME_base64 for binary data):

    {"compare": [{"key": "lock", "target": "value", "op": "=", "value": "free"},
                 {"key": "config/a", "target": "mod_revision", "op": ">", "mod_revision": 7}],
     "success": [{"put": {"key": "lock", "value": "mine\n"}},
                 {"delete_range": {"prefix": "old/"}}],
     "failure": [{"get": {"key": "lock"}}]}

The exit code is 1 if a condition did not hold."#;

/// The arguments of `txn`.
#[derive(Debug, Args)]
#[command(after_long_help = TXN_FORMS)]
pub struct TxnArgs {
    /// A file with the transaction, in three paragraphs or as JSON (see --help); `-` reads standard
    /// input
    #[arg(default_value = "-")]
    pub file: String,
}
