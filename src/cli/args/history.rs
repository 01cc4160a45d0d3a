//! The arguments of `history`.

use std::path::PathBuf;

use clap::Args;

use super::past_time::{PastTime, past_time};
use super::rollback::{Then, then};
use super::{Escapes, Identity};

/// The arguments of `history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// The key [default: all keys, if another argument narrows the list]
    #[arg(required_unless_present_any = ["prefix", "by", "since", "until", "from"])]
    pub key: Option<String>,
    /// List the changes of all keys with this prefix
    #[arg(long, value_name = "P", conflicts_with = "key")]
    pub prefix: Option<String>,
    /// List only the changes of the token or user with this name, even if it was revoked since
    #[arg(long, value_name = "NAME")]
    pub by: Option<String>,
    /// Begin with this revision, or at this time: 14:03, -10m or a full date
    #[arg(long, value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    pub since: Option<Then>,
    /// End with this revision, or at this time
    #[arg(long, value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    pub until: Option<Then>,
    /// The same as --until, for a time
    #[arg(long, value_name = "TIME", value_parser = past_time, allow_hyphen_values = true)]
    #[arg(conflicts_with = "until")]
    pub at: Option<PastTime>,
    /// Read this archive instead of the cluster's history. No cluster is needed
    #[arg(long, value_name = "ARCHIVE")]
    pub from: Option<PathBuf>,
    /// The archive's timeline to read, if several could be meant; `backup show` lists them
    #[arg(long, value_name = "LINE", requires = "from")]
    pub line: Option<String>,
    /// The private key of an encrypted archive
    #[command(flatten)]
    pub identity: Identity,
    /// Begin each line with the time and the author. Only a single key in a pipe needs this
    #[arg(long)]
    pub times: bool,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}
