//! The arguments of `rollback`.

use std::path::PathBuf;

use clap::Args;

use super::Escapes;
use super::past_time::past_time;

/// The arguments of `rollback`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("source").required(true))]
pub struct RollbackArgs {
    /// Undo the changes to keys with this prefix
    #[arg(long)]
    pub prefix: String,
    /// Go back to this revision, or to this time: 14:02, -10m or a full date
    #[arg(long, group = "source", value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    pub to: Option<Then>,
    /// Go back to this backup or snapshot of etcd
    #[arg(long, group = "source", value_name = "BACKUP")]
    pub from: Option<PathBuf>,
    /// Only bring back deleted keys, and leave all others as they are
    #[arg(long, conflicts_with = "force")]
    pub missing_only: bool,
    /// Also overwrite keys that were deleted and then written again, and allow removing all keys
    #[arg(long)]
    pub force: bool,
    /// List every key that would change, and write nothing
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

/// A point in the history.
#[derive(Clone, Debug)]
pub enum Then {
    /// A revision.
    Revision(u64),
    /// A time.
    Time(jiff::Zoned),
}

fn then(word: &str) -> Result<Then, String> {
    match word.parse() {
        Ok(0) => Err("revisions begin at 1".to_owned()),
        Ok(revision) => Ok(Then::Revision(revision)),
        Err(_) => past_time(word).map(Then::Time),
    }
}
