//! The commands and their arguments. clap turns the doc comments into the help text.

use std::path::PathBuf;

use clap::builder::{OsStringValueParser, TypedValueParser};
use clap::{Args, Parser, Subcommand, ValueEnum};
use quorate_tools::text::waiting;

use crate::cli::args::value_parsers::node_id;

pub use past_time::PastTime;

/// A fault-tolerant key-value store on Raft.
#[derive(Debug, Parser)]
#[command(name = "quorate", version, propagate_version = true, max_term_width = 100)]
#[command(arg_required_else_help = true)]
pub struct Cli {
    /// The options that every command accepts.
    #[command(flatten)]
    pub common: Common,
    /// The command to run.
    #[command(subcommand)]
    pub command: Command,
}

/// The options that every command accepts.
#[derive(Clone, Debug, Args)]
pub struct Common {
    /// The configuration file that lists the nodes, or its directory [default: config.toml here or in /etc/quorate]
    #[arg(long, global = true, env = "QUORATE_CONFIG", value_name = "FILE")]
    // clap's own parser would blame the flag for an empty variable.
    #[arg(value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub config: Option<PathBuf>,
    /// Override a configuration key, as in `--set raft.heartbeat_ms=50`
    #[arg(long, global = true, value_name = "KEY=VALUE", value_parser = key_value)]
    pub set: Vec<(String, String)>,
    /// Client addresses or URLs to use instead of those in the configuration
    #[arg(
        long,
        global = true,
        value_delimiter = ',',
        env = "QUORATE_ENDPOINTS",
        value_name = "HOST:PORT,.."
    )]
    pub endpoints: Vec<String>,
    /// Use only nodes of the cluster with this name [default: from the configuration, unless
    /// --endpoints is given]
    #[arg(long, global = true, env = "QUORATE_CLUSTER", value_name = "NAME")]
    pub cluster: Option<String>,
    /// The TLS and token options.
    #[command(flatten)]
    pub trust: Trust,
    /// The output format
    #[arg(short, long, short_alias = 'w', global = true, value_enum, default_value_t = Format::Text)]
    pub output: Format,
    /// The same as `-o json`
    #[arg(long, global = true)]
    pub json: bool,
    /// How long a request may take, in milliseconds
    #[arg(long, global = true, default_value_t = 5_000, value_name = "MS")]
    pub timeout_ms: u64,
    /// Print only the result
    #[arg(short, long, global = true)]
    pub quiet: bool,
    /// Print debug logs
    #[arg(short, long, global = true)]
    pub verbose: bool,
    /// Whether `endpoints` comes from the flag, and not from its variable.
    #[arg(skip)]
    pub has_endpoints_flag: bool,
    /// Whether `config` comes from the flag.
    #[arg(skip)]
    pub has_config_flag: bool,
}

fn key_value(text: &str) -> Result<(String, String), String> {
    let (key, value) = text.split_once('=').ok_or("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

/// The output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Readable text; values written to a pipe are not escaped
    Text,
    /// One JSON value
    Json,
    /// One JSON value per line
    Jsonl,
    /// The value's bytes, always unchanged
    Raw,
    /// Lists and the results of `txn` in columns; other results as text
    Table,
}

impl Common {
    /// Whether results and errors are JSON.
    #[must_use]
    pub fn json(&self) -> bool {
        self.json || matches!(self.output, Format::Json | Format::Jsonl)
    }
}

mod backup;
mod bench;
#[cfg(test)]
mod compatibility_check;
mod config_and_certs;
mod events;
pub(crate) mod help;
mod history;
mod import_export;
mod keys;
mod leases_and_locks;
mod members;
mod migrate;
pub mod parsing;
pub(crate) mod past_time;
mod playground;
#[cfg(test)]
mod printed_commands;
mod queue;
mod quota;
mod range;
mod rollback;
mod tokens;
mod top;
pub mod value_parsers;

pub use backup::{
    BackupCommand, BackupFormat, Encrypt, FollowArgs, Identity, RecoverArgs, RestoreArgs,
};
pub use bench::{Arrivals, BenchArgs, BenchConsistency, BenchWhat, Distribution, FsyncArgs};
pub use config_and_certs::{CertsCommand, ConfigCommand, InitArgs, Signing, Trust, Validity};
pub use events::EventsArgs;
pub use history::HistoryArgs;
pub use import_export::{CellArgs, ExportArgs, ImportArgs, VerifyArgs};
pub use keys::{
    AppendArgs, CasArgs, DelArgs, Freshness, GetArgs, IncrArgs, PutArgs, TouchArgs, TtlArgs,
    WatchArgs,
};
pub use leases_and_locks::{ElectArgs, LeaseCommand, LockArgs, SessionCommand};
pub use members::{AddArgs, LeaderCommand, MemberCommand, ReplaceArgs};
pub use migrate::MigrateArgs;
pub use playground::{Chaos, PlaygroundArgs};
pub use queue::{ChosenItems, QueueCommand, QueuePutArgs, QueueState};
pub use quota::QuotaCommand;
#[cfg(test)]
pub(crate) use range::TXN_FORMS;
pub use range::{DuArgs, ListArgs, RangeArgs, TxnArgs};
pub use rollback::{RollbackArgs, Then};
pub use tokens::{
    AuthCommand, CreateArgs, RecoverTokenArgs, TokenCommand, TokenGrantArgs, TokenKeys,
    TokenRotateArgs,
};
pub use top::TopArgs;

/// The command to run.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run one node of the configuration in the foreground
    Node(NodeArgs),
    /// Run a node with etcd's flags, as the binary does under the name etcd
    Etcd {
        /// etcd's flags; `quorate etcd --help` lists them. --print-config prints the equivalent
        /// config.toml, and --check-takeover checks a takeover while etcd runs
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        flags: Vec<String>,
    },
    /// Run all nodes of the configuration on this machine
    Cluster,
    /// Break a cluster of real nodes, and see that nothing is lost
    Playground(PlaygroundArgs),
    /// Set a key
    #[command(visible_alias = "set")]
    Put(PutArgs),
    /// Print a key's value
    Get(GetArgs),
    /// Append bytes to a key's value
    Append(AppendArgs),
    /// Remove keys
    #[command(visible_aliases = ["delete", "rm"])]
    Del(DelArgs),
    /// List keys, optionally by prefix
    #[command(visible_alias = "list")]
    Ls(ListArgs),
    /// Print the keys and values in a range
    Range(RangeArgs),
    /// Run a transaction: check conditions, then apply operations atomically
    Txn(TxnArgs),
    /// Compare and swap: set or remove a key if it is as expected
    Cas(CasArgs),
    /// Increment the integer stored in a key
    Incr(IncrArgs),
    /// Print how long a key has left, in seconds, or `never`
    Ttl(TtlArgs),
    /// Extend a key's time to live, without changing its value
    Touch(TouchArgs),
    /// Print changes to keys as they happen
    Watch(WatchArgs),
    /// List who changed a key or a prefix, and when
    History(HistoryArgs),
    /// Manage leases: keys attached to a lease are removed when it expires
    Lease {
        /// The subcommand
        #[command(subcommand)]
        command: LeaseCommand,
    },
    /// List, count, show, add, retry or remove the items of work queues
    Queue {
        /// The subcommand
        #[command(subcommand)]
        command: QueueCommand,
    },
    /// Run a command while holding a lock, or only once in a period
    Lock(LockArgs),
    /// Wait to win an election, then lead it until this command exits
    Elect(ElectArgs),
    /// Print each leader of an election, or an empty line while it has none
    Observe {
        /// The election's name
        name: String,
    },
    /// Find out whether a write with an unknown outcome was executed
    Session {
        /// The subcommand
        #[command(subcommand)]
        command: SessionCommand,
    },
    /// Discard the history before a revision
    Compact {
        /// The oldest revision to keep
        revision: u64,
    },
    /// Show the cluster's health and the status of each node
    Status {
        /// Refresh every second
        #[arg(long)]
        watch: bool,
        /// Only check whether writes would continue without this node: exit code 0 if so, else 1
        #[arg(long, value_name = "ID", value_parser = node_id, conflicts_with = "watch")]
        safe_to_stop: Option<u64>,
        /// The longest time to wait until the node is safe to stop [default: 0]
        #[arg(long, value_name = "TIME", value_parser = waiting)]
        #[arg(requires = "safe_to_stop", conflicts_with = "watch")]
        wait: Option<u64>,
    },
    /// Show who uses the cluster, the busiest keys and the slowest requests
    Top(TopArgs),
    /// Show the event log: alarms, elections, large deletes and operators' actions
    Events(EventsArgs),
    /// List the members
    Members,
    /// List, add, promote, remove or replace members
    Member {
        /// The subcommand
        #[command(subcommand)]
        command: MemberCommand,
    },
    /// Show the leader, or transfer leadership
    Leader {
        /// The subcommand
        #[command(subcommand)]
        command: Option<LeaderCommand>,
    },
    /// Write a checkpoint on each endpoint now
    Snapshot,
    /// Save, verify or show a backup or a continuous archive
    Backup {
        /// The subcommand
        #[command(subcommand)]
        command: BackupCommand,
    },
    /// Create the data directories of a new cluster from a backup, or from a snapshot of etcd
    Restore(RestoreArgs),
    /// Copy a running etcd into this cluster, with its revisions, leases and users
    Migrate(MigrateArgs),
    /// Make a backup from one node's data directory after the cluster is lost
    Recover(RecoverArgs),
    /// Diagnose the running cluster or a data directory
    Doctor {
        /// The data directory to check [default: check the running cluster]
        directory: Option<PathBuf>,
    },
    /// Write many keys from JSON lines or tab-separated lines, each exactly once
    Import(ImportArgs),
    /// Check that the store matches an imported file
    Verify(VerifyArgs),
    /// Undo the changes to a prefix, or one token's writes, from the history or from a backup
    Rollback(RollbackArgs),
    /// Show what uses the most space
    Du(DuArgs),
    /// Limit the size of the keys under a prefix
    Quota {
        /// The subcommand
        #[command(subcommand)]
        command: QuotaCommand,
    },
    /// Print all keys as JSON lines
    Export(ExportArgs),
    /// Measure the cluster's throughput and latency
    Bench(BenchArgs),
    /// Measure whether a disk is fast enough for a node
    Fsync(FsyncArgs),
    /// Write, check, print or explain the configuration
    Config {
        /// The subcommand
        #[command(subcommand)]
        command: ConfigCommand,
    },
    /// Create TLS certificates for a cluster
    Certs {
        /// The subcommand
        #[command(subcommand)]
        command: CertsCommand,
    },
    /// Turn token authentication on or off
    Auth {
        /// The subcommand
        #[command(subcommand)]
        command: AuthCommand,
    },
    /// Create, change, revoke or list access tokens
    Token {
        /// The subcommand
        #[command(subcommand)]
        command: TokenCommand,
    },
    /// Print a shell completion script
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print a manual page, as in `quorate man put | man -l -`
    Man {
        /// The command, such as `put` or `member add` [default: quorate itself]
        command: Vec<String>,
    },
    /// Print the version
    Version,
}

/// The arguments of `node`.
#[derive(Debug, Default, Args)]
pub struct NodeArgs {
    /// The node's id in the configuration [default: the node with this machine's name or address]
    #[arg(long, env = "QUORATE_NODE_ID", value_parser = node_id)]
    pub id: Option<u64>,
    /// If the data directory is empty, join the cluster at these client addresses. Overrides
    /// `cluster.join`
    #[arg(long, value_delimiter = ',')]
    pub join: Vec<String>,
    /// Only check this machine's node, and exit with 0 if it is alive. For container health checks
    #[arg(long, conflicts_with = "maintenance")]
    pub check: bool,
    /// Only wait for a stop signal. This keeps a container running while you restore a backup in it
    #[arg(long)]
    pub maintenance: bool,
    /// Exit when the parent process exits
    #[arg(long, hide = true)]
    pub with_parent: bool,
    /// The directory of the playground that this node belongs to
    #[arg(long, hide = true, value_name = "FOLDER")]
    pub playground: Option<PathBuf>,
}

/// Whether keys and values on the command line contain escape sequences.
#[derive(Clone, Debug, Default, Args)]
pub struct Escapes {
    /// Decode `\xNN`, `\n`, `\t` and `\\` in keys and values
    #[arg(long)]
    pub escaped: bool,
}

/// A prefix, which may also be written as `--prefix P`, as in the commands that take keys too.
#[derive(Clone, Debug, Default, Args)]
pub struct Prefix {
    /// The prefix of the keys
    prefix: Option<String>,
    /// The same as PREFIX
    #[arg(long = "prefix", value_name = "P", conflicts_with = "prefix")]
    named_prefix: Option<String>,
}

impl Prefix {
    /// The prefix; empty if there is none.
    #[must_use]
    pub fn text(&self) -> &str {
        self.prefix.as_deref().or(self.named_prefix.as_deref()).unwrap_or_default()
    }
}
