//! The words of the command line.

use std::path::{Path, PathBuf};

use clap::{Args, Parser, Subcommand, ValueEnum};

use super::words::{milliseconds, node_id, typed};

/// A fault-tolerant key-value store on Raft.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, about, propagate_version = true, max_term_width = 100)]
#[command(arg_required_else_help = true)]
pub struct Cli {
    /// What every command takes.
    #[command(flatten)]
    pub common: Common,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What every command takes.
#[derive(Clone, Debug, Args)]
pub struct Common {
    /// The configuration: nodes are started from it, clients find the nodes in it [default:
    /// config.toml, where it is there]
    #[arg(long, global = true, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a key of the configuration, as in `--set raft.heartbeat_ms=50`
    #[arg(long, global = true, value_name = "KEY=VALUE", value_parser = key_value)]
    pub set: Vec<(String, String)>,
    /// Client addresses to use instead of those in the configuration
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        env = "QUORATE_ENDPOINTS",
        value_name = "HOST:PORT,.."
    )]
    pub endpoints: Vec<String>,
    /// How connections are encrypted.
    #[command(flatten)]
    pub trust: Trust,
    /// How results are written
    #[arg(short, long, short_alias = 'w', global = true, value_enum, default_value_t = Format::Text)]
    pub output: Format,
    /// The same as `-o json`
    #[arg(long, global = true)]
    pub json: bool,
    /// How long a request may take, in milliseconds
    #[arg(long, global = true, default_value_t = 5_000, value_name = "MS")]
    pub timeout_ms: u64,
    /// Write nothing but what was asked for
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Tell what happens on the way
    #[arg(short, long, global = true)]
    pub verbose: bool,
}

fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("KEY=VALUE is wanted")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// How results are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// For people; values unchanged into a pipe
    Text,
    /// One JSON value
    Json,
    /// One JSON value a line
    Jsonl,
    /// The value's bytes, always unchanged
    Raw,
    /// Lists and the results of `txn` in columns; other results as text
    Table,
}

impl Common {
    /// The configuration's file: the one that was named, or the one that lies here.
    #[must_use]
    pub fn config_file(&self) -> &Path {
        self.config.as_deref().unwrap_or(Path::new("config.toml"))
    }

    /// Whether results and errors are JSON.
    #[must_use]
    pub fn json(&self) -> bool {
        self.json || matches!(self.output, Format::Json | Format::Jsonl)
    }
}

mod bench;
mod bulk;
mod operator;
mod playground;
mod range;
mod setup;
mod time;
mod tokens;

pub use bench::{Arrivals, BenchArgs, BenchConsistency, BenchWhat, Distribution, FsyncArgs, word};
pub use bulk::{CellArgs, ExportArgs, ImportArgs, VerifyArgs};
pub use operator::{
    AddArgs, BackupCommand, LeaderCommand, MemberCommand, RecoverArgs, ReplaceArgs, RestoreArgs,
};
pub use playground::{Chaos, MAX_NODES, PlaygroundArgs};
#[cfg(test)]
pub(crate) use range::TXN_FORMS;
pub use range::{ListArgs, RangeArgs, TxnArgs};
pub use setup::{CertsCommand, ConfigCommand, Span, Trust};
pub use time::{ElectArgs, HistoryArgs, LeaseCommand, LockArgs, SessionCommand};
pub use tokens::{AuthCommand, CreateArgs, TokenCommand};

/// What to do.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one node of the configuration in the foreground
    Node(NodeArgs),
    /// Run all nodes of the configuration on this machine
    Cluster,
    /// Break a cluster of real nodes, and see that nothing is lost
    Playground(PlaygroundArgs),
    /// Set a key
    #[command(visible_alias = "set")]
    Put(PutArgs),
    /// Print a key's value
    Get(GetArgs),
    /// Add bytes at the end of a key's value
    Append(AppendArgs),
    /// Remove keys
    #[command(visible_aliases = ["delete", "rm"])]
    Del(DelArgs),
    /// Print the keys that begin so
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Print the keys of a range, and their values
    Range(RangeArgs),
    /// Do several things at once or none of them, if all is as expected
    Txn(TxnArgs),
    /// Set or remove a key if it is as expected
    Cas(CasArgs),
    /// Add to a decimal number
    Incr(IncrArgs),
    /// Print what becomes of keys, as it happens
    Watch(WatchArgs),
    /// Print what became of a key, as far as that is kept
    History(HistoryArgs),
    /// Make, keep, end or show leases: keys that hang on one end with it
    Lease {
        /// What to do
        #[command(subcommand)]
        command: LeaseCommand,
    },
    /// Run a command while a lock is held, on one machine at a time
    Lock(LockArgs),
    /// Lead an election, while this command runs
    Elect(ElectArgs),
    /// Print who leads an election, now and from now on; an empty line where nobody does
    Observe {
        /// The election's name
        name: String,
    },
    /// Find out what became of a write
    Session {
        /// What to do
        #[command(subcommand)]
        command: SessionCommand,
    },
    /// Let the history before a revision go
    Compact {
        /// The oldest revision that is to be kept
        revision: u64,
    },
    /// Show all nodes
    Status {
        /// Show them again every second
        #[arg(long)]
        watch: bool,
    },
    /// List the members
    Members,
    /// Add, promote, remove or replace a member
    Member {
        /// What to do
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Show the leader, or hand leadership over
    Leader {
        /// What to do
        #[command(subcommand)]
        command: Option<LeaderCommand>,
    },
    /// Make a checkpoint now, on every node
    Snapshot,
    /// Save a backup of a running cluster, or look at one
    Backup {
        /// What to do
        #[command(subcommand)]
        command: BackupCommand,
    },
    /// Begin a new cluster from a backup: fills the empty data directories of a configuration
    Restore(RestoreArgs),
    /// Make a backup of what one node's data directory holds, when the cluster is lost
    Recover(RecoverArgs),
    /// Say what is wrong with a data directory, or with the running cluster
    Doctor {
        /// A data directory; without one, the cluster is asked
        directory: Option<PathBuf>,
    },
    /// Write many keys from JSON lines or tab-separated lines, each exactly once
    Import(ImportArgs),
    /// Read what an import wrote and compare
    Verify(VerifyArgs),
    /// Print all keys as JSON lines
    Export(ExportArgs),
    /// Measure how many requests the cluster answers, and how fast
    Bench(BenchArgs),
    /// Measure whether a disk is fit for a node
    Fsync(FsyncArgs),
    /// Write, check, print or explain the configuration
    Config {
        /// What about it
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Make the certificates that encrypt a cluster's connections
    Certs {
        /// Which ones
        #[command(subcommand)]
        command: CertsCommand,
    },
    /// Ask for tokens, or not
    Auth {
        /// What to do
        #[command(subcommand)]
        command: AuthCommand,
    },
    /// Make, revoke or list tokens: who may do what
    Token {
        /// What to do
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Print what completes these words in a shell
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the manual page: `quorate man | man -l -`
    Man,
    /// Print the version
    Version,
}

/// `node`
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Which of the configuration's nodes
    #[arg(long, env = "QUORATE_NODE_ID", value_parser = node_id)]
    pub id: u64,
    /// Client addresses of a running cluster to join, if the data directory is empty; as
    /// `cluster.join`
    #[arg(long, value_delimiter = ',')]
    pub join: Vec<String>,
    /// End when the process that started this one ends
    #[arg(long, hide = true)]
    pub with_parent: bool,
    /// The folder of the playground that this node is a part of
    #[arg(long, hide = true, value_name = "FOLDER")]
    pub playground: Option<PathBuf>,
}

/// How a value is given: a word, `@FILE`, or `-` for standard input.
#[derive(Clone, Debug, Default, Args)]
pub struct Escapes {
    /// Read `\xNN`, `\n`, `\t` and `\\` in keys and values as the bytes they stand for. So a value is
    /// written that begins with an `@` or is a `-`: `\x40alice`, `\x2d`
    #[arg(long)]
    pub escaped: bool,
}

/// `put`
#[derive(Debug, Args)]
pub struct PutArgs {
    /// The key
    #[arg(value_parser = typed)]
    pub key: String,
    /// The value; `@FILE` reads a file, `-` reads standard input, as does nothing where there is some. A word that begins with an
    /// `@` itself: `--escaped '\x40alice'`
    #[arg(allow_negative_numbers = true, value_parser = typed)]
    pub value: Option<String>,
    /// Print the value that was there before
    #[arg(long)]
    pub previous: bool,
    /// Remove the key after this time, such as 30s, 5m or 2h
    #[arg(long, value_name = "TIME", value_parser = milliseconds, conflicts_with = "lease")]
    pub ttl: Option<u64>,
    /// Remove the key when this lease ends
    #[arg(long, value_name = "NUMBER")]
    pub lease: Option<u64>,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// `get`
#[derive(Debug, Args)]
pub struct GetArgs {
    /// The key
    pub key: String,
    /// How fresh the answer must be
    #[arg(long, value_enum, default_value_t = Freshness::Linearizable)]
    pub consistency: Freshness,
    /// With `--consistency stale`: not older than this
    #[arg(long, value_name = "MS")]
    pub max_age_ms: Option<u64>,
    /// What it was at this revision, if that is still kept
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    pub revision: Option<u64>,
    /// Print the entry's numbers too
    #[arg(long)]
    pub meta: bool,
    /// Print nothing, only set the exit code
    #[arg(long)]
    pub exists: bool,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Freshness {
    /// As of now, confirmed by a quorum
    Linearizable,
    /// Whatever the node that is asked has
    Stale,
}

/// `append`
#[derive(Debug, Args)]
pub struct AppendArgs {
    /// The key
    #[arg(value_parser = typed)]
    pub key: String,
    /// The bytes to add; `@FILE` reads a file, `-` or nothing reads standard input. A word that begins
    /// with an `@` itself: `--escaped '\x40alice'`
    #[arg(allow_negative_numbers = true, value_parser = typed)]
    pub value: Option<String>,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// `del`
#[derive(Debug, Args)]
pub struct DelArgs {
    /// The keys
    #[arg(required_unless_present = "prefix")]
    pub keys: Vec<String>,
    /// All keys that begin so: up to 10,000 at once, more in several steps
    #[arg(long, conflicts_with = "keys")]
    pub prefix: Option<String>,
    /// With `--prefix`: do not ask
    #[arg(long, requires = "prefix")]
    pub yes: bool,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// `cas`
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("expected").required(true))]
#[command(group = clap::ArgGroup::new("wanted").required(true))]
pub struct CasArgs {
    /// The key
    #[arg(value_parser = typed)]
    pub key: String,
    /// The new value; `@FILE` reads a file, `-` reads standard input. A word that begins with an `@`
    /// itself: `--escaped '\x40alice'`
    #[arg(group = "wanted", allow_hyphen_values = true, value_parser = typed)]
    pub value: Option<String>,
    /// Remove the key instead
    #[arg(long, group = "wanted")]
    pub delete: bool,
    /// Expect this value, which is written as the new one is
    #[arg(
        long,
        group = "expected",
        value_name = "VALUE",
        allow_negative_numbers = true,
        value_parser = typed
    )]
    pub expect: Option<String>,
    /// Expect an entry last written at this revision
    #[arg(long, group = "expected", value_name = "REVISION")]
    pub expect_revision: Option<u64>,
    /// Expect no such key
    #[arg(long, group = "expected")]
    pub expect_absent: bool,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// `incr`
#[derive(Debug, Args)]
pub struct IncrArgs {
    /// The key
    pub key: String,
    /// What is added
    #[arg(default_value_t = 1, allow_negative_numbers = true)]
    pub by: i64,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// `watch`
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("watched").required(true))]
pub struct WatchArgs {
    /// The key
    #[arg(group = "watched")]
    pub key: Option<String>,
    /// All keys that begin so, instead of one; an empty one stands for all keys
    #[arg(long, group = "watched", value_name = "P")]
    pub prefix: Option<String>,
    /// Begin with this revision instead of the next one
    #[arg(long, value_name = "REVISION")]
    pub from: Option<u64>,
    /// Print first what is there, as if it was written now
    #[arg(long, conflicts_with = "from")]
    pub present: bool,
    /// End when everything up to this revision has been printed
    #[arg(long, value_name = "REVISION")]
    pub until_revision: Option<u64>,
    /// Run this by a shell for each event, one after the other, instead of printing it: with
    /// QUORATE_EVENT (put or delete), QUORATE_KEY, QUORATE_VALUE and QUORATE_REVISION
    #[arg(long, value_name = "CMD")]
    pub exec: Option<String>,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}
