//! The arguments of `rollback`.

use std::path::PathBuf;

use clap::Args;

use super::past_time::{PastTime, past_time, shown};
use super::{Escapes, Identity};

/// The arguments of `rollback`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("source").required(true).multiple(true))]
#[command(group = clap::ArgGroup::new("plan").conflicts_with_all(["prefix", "pattern", "missing_only", "to", "from"]))]
#[command(group = clap::ArgGroup::new("author").multiple(true).conflicts_with_all(["plan", "missing_only", "force", "other_cluster"]))]
// clap's synopsis would leave out the prefix, which only a plan makes needless.
#[command(override_usage = "\
    quorate rollback [OPTIONS] <--prefix <PREFIX>|--pattern <PATTERN>> <--to <WHEN>|--from <BACKUP>>\n       \
    quorate rollback [OPTIONS] --by <NAME> [--since <WHEN>]\n       \
    quorate rollback [OPTIONS] <--resume <PLAN>|--undo <PLAN>>")]
pub struct RollbackArgs {
    /// Undo the changes to keys with this prefix. It may be repeated
    #[arg(long, required_unless_present_any = ["pattern", "plan", "by"])]
    pub prefix: Vec<String>,
    /// Undo the changes to keys that match: `*` matches any bytes except `/`, and `**` matches `/`
    /// too. It may be repeated
    #[arg(long)]
    pub pattern: Vec<String>,
    /// Go back to this revision, or to this time: 14:02, -10m or a full date
    #[arg(long, group = "source", value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    pub to: Option<Then>,
    /// Undo only the writes of the token or user with this name: on all keys, unless you name some
    #[arg(long, groups = ["source", "author"], value_name = "NAME")]
    pub by: Option<String>,
    /// With --by, begin with this revision or at this time, as `history` does [default: after --to,
    /// or else at the store's start]
    #[arg(long, group = "author", value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    #[arg(requires = "by", conflicts_with = "to")]
    pub since: Option<Then>,
    /// With --by, keep the token's writes after this revision or time
    #[arg(long, group = "author", value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    #[arg(requires = "by")]
    pub until: Option<Then>,
    /// Go back to this backup or snapshot of etcd, or to this archive at the point given by --to. With
    /// --by, read the older changes from this archive
    #[arg(long, group = "source", value_name = "BACKUP")]
    pub from: Option<PathBuf>,
    /// Accept a backup of another cluster, or of this one before a restore
    #[arg(long, requires = "from")]
    pub other_cluster: bool,
    /// Finish the rollback that saved this plan
    #[arg(long, groups = ["source", "plan"], value_name = "PLAN", conflicts_with = "force")]
    pub resume: Option<PathBuf>,
    /// Undo the rollback that saved this plan
    #[arg(long, groups = ["source", "plan"], value_name = "PLAN")]
    pub undo: Option<PathBuf>,
    /// Only bring back deleted keys, and leave all others as they are
    #[arg(long)]
    pub missing_only: bool,
    /// Also change keys that have a lease, or were deleted and written again; allow removing all keys.
    /// With --missing-only, renumber queue items whose old numbers are in use
    #[arg(long)]
    pub force: bool,
    /// List every key that would change, and write nothing
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
    /// The archive's timeline to read, if several could be meant; `backup show` lists them
    #[arg(long, value_name = "LINE", requires = "from")]
    pub line: Option<String>,
    /// The private key of an encrypted backup
    #[command(flatten)]
    pub identity: Identity,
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
    Time(PastTime),
}

impl Then {
    /// The argument, as the user has written it.
    pub(crate) fn written(&self) -> String {
        match self {
            Self::Revision(revision) => revision.to_string(),
            Self::Time(time) => time.written.clone(),
        }
    }
}

impl std::fmt::Display for Then {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Revision(revision) => write!(f, "revision {revision}"),
            Self::Time(time) => f.write_str(&shown(&time.local)),
        }
    }
}

pub(super) fn then(word: &str) -> Result<Then, String> {
    match word.parse() {
        Ok(0) => Err("revisions begin at 1".to_owned()),
        Ok(revision) => Ok(Then::Revision(revision)),
        Err(_) => past_time(word).map(Then::Time),
    }
}
