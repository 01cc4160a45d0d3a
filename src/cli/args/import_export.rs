//! The arguments of `import`, `verify` and `export`.

use clap::Args;

use super::Escapes;
use super::past_time::{PastTime, past_time};
use crate::cli::shared::records::JsonFormat;

/// How to read the input: its format, and the records to skip.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct CellArgs {
    /// The kind of JSON, for a file that does not show it
    #[arg(long, value_enum, group = "cells")]
    pub format: Option<JsonFormat>,
    /// In `KEY<tab>VALUE` lines, decode `\t`, `\n`, `\r`, `\\` and `\xNN`, as written by `jq -r
    /// @tsv`
    #[arg(long, group = "cells")]
    pub escaped: bool,
    /// In `KEY<tab>VALUE` lines, decode quoted cells, as written by spreadsheets and CSV libraries
    #[arg(long, group = "cells")]
    pub quoted: bool,
    /// In `KEY<tab>VALUE` lines, take every line and every byte as data, also quotes
    #[arg(long, group = "cells")]
    pub plain: bool,
    /// Skip the first line of a table, which names its columns. The keys must be in the first column
    #[arg(long)]
    pub header: bool,
    /// Take the first line of a table as a record, although it looks like a header or a title
    #[arg(long, conflicts_with = "header")]
    pub no_header: bool,
    /// Skip all keys that expire. By default, only keys whose expiry is past or unknown are skipped
    #[arg(long)]
    pub skip_leased: bool,
}

/// The arguments of `import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// The file to import; `-` reads standard input. Formats: JSON lines `{"key": .., "value": ..}`
    /// (or `key_base64`, `value_base64`; `ttl_ms` makes a key expire), an array of such objects, `KEY<tab>VALUE` lines, or the
    /// output of `etcdctl get --prefix "" -w json` or `consul kv export`
    #[arg(default_value = "-")]
    pub file: String,
    /// The format of the cells
    #[command(flatten)]
    pub cells: CellArgs,
    /// Write each record as it arrives, for a pipe that does not end. An option must name the format
    #[arg(long, requires = "cells")]
    pub stream: bool,
    /// The most writes in flight
    #[arg(long, default_value_t = 512)]
    pub outstanding: usize,
    /// How long to keep retrying while the cluster is unavailable, in milliseconds
    #[arg(long, default_value_t = 60_000, value_name = "MS")]
    pub retry_for_ms: u64,
}

/// The arguments of `verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The file that was imported; `-` reads standard input
    pub file: String,
    /// The format of the cells
    #[command(flatten)]
    pub cells: CellArgs,
    /// The most reads in flight
    #[arg(long, default_value_t = 512)]
    pub outstanding: usize,
    /// Also check that each key was written exactly as often as it appears in the file
    #[arg(long)]
    pub exactly_once: bool,
}

/// The arguments of `export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Export only keys with this prefix
    #[command(flatten)]
    pub prefix: super::Prefix,
    /// Read the keys at this revision, if it is still in the history
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub revision: Option<u64>,
    /// Read as of this time: 14:03, -10m or a full date
    #[arg(long, value_name = "TIME", value_parser = past_time, allow_hyphen_values = true)]
    #[arg(conflicts_with = "revision")]
    pub at: Option<PastTime>,
    /// Read the keys from this backup, archive or snapshot of etcd. No cluster is needed
    #[arg(long, value_name = "BACKUP")]
    pub from: Option<std::path::PathBuf>,
    /// Read the archive at this revision or time, as --revision and --at do [default: its newest moment]
    #[arg(long, value_name = "WHEN", value_parser = super::rollback::then, allow_hyphen_values = true)]
    #[arg(requires = "from", conflicts_with_all = ["revision", "at"])]
    pub to: Option<super::Then>,
    /// The archive's timeline to read, if several could be meant; `backup show` lists them
    #[arg(long, value_name = "LINE", requires = "from")]
    pub line: Option<String>,
    /// The private key of an encrypted backup
    #[command(flatten)]
    pub identity: super::Identity,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}
