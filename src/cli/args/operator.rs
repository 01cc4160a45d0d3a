//! The arguments of `member`, `leader`, `backup`, `restore` and `recover`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::args::values::node_id;
use crate::config::address_of;

/// Validates an address before it enters the member list, where nodes and clients will dial it.
fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    address_of(text).map(|()| text.to_owned()).map_err(|why| format!("it {why}: write host:port"))
}

/// The subcommands of `member`.
#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// List the members, as `quorate members` does
    List,
    /// Add a node: it receives the log, and votes once it has caught up
    Add(AddArgs),
    /// Make a member a voter now
    Promote {
        /// The node's id
        #[arg(value_parser = node_id)]
        id: u64,
        /// Promote the node even if it is behind, or a quorum may be unreachable afterwards
        #[arg(long)]
        force: bool,
    },
    /// Remove a member permanently
    Remove {
        /// The node's id
        #[arg(value_parser = node_id)]
        id: u64,
        /// Proceed even if a quorum of the remaining voters may be unreachable
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Remove a node that lost its disk, and add it back as a new member
    Replace(ReplaceArgs),
    /// Change a member's addresses
    Set {
        /// The node's id
        #[arg(value_parser = node_id)]
        id: u64,
        /// The node's new address for other nodes, as host:port
        #[arg(long, value_parser = address)]
        peer: Option<String>,
        /// The node's new address for clients, as host:port
        #[arg(long, value_parser = address)]
        client: Option<String>,
    },
}

/// The arguments of `member add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// The node's id, 1 to 65535
    #[arg(value_parser = node_id)]
    pub id: u64,
    /// The node's address for other nodes, as host:port
    #[arg(long, value_parser = address)]
    pub peer: String,
    /// The node's address for clients, as host:port
    #[arg(long, value_parser = address)]
    pub client: String,
    /// Keep the node as a non-voting member
    #[arg(long)]
    pub standby: bool,
    /// Wait until the node has caught up and become a voter
    #[arg(long)]
    pub wait: bool,
}

/// The arguments of `member replace`.
#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// The node's id
    #[arg(value_parser = node_id)]
    pub id: u64,
    /// The node's new address for other nodes, as host:port
    #[arg(long, value_parser = address)]
    pub peer: Option<String>,
    /// The node's new address for clients, as host:port
    #[arg(long, value_parser = address)]
    pub client: Option<String>,
    /// Proceed even if a quorum of the remaining voters may be unreachable
    #[arg(long)]
    pub force: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

/// The subcommands of `backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Save a backup of the running cluster
    Save {
        /// The file to write; `-` is standard output
        file: PathBuf,
        /// The format, which decides what tools can restore the backup
        #[arg(long, value_enum, default_value_t)]
        format: BackupFormat,
        /// Without a quorum: save the state of the most advanced node that answers. It may lack
        /// acknowledged writes
        #[arg(long, conflicts_with = "format")]
        stale: bool,
    },
    /// Read a whole backup and verify its checksums
    Verify {
        /// The file; `-` is standard input
        file: PathBuf,
    },
    /// Show a backup's cluster, revision and number of keys
    Show {
        /// The file; `-` is standard input
        file: PathBuf,
    },
}

/// The formats of a backup.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
pub enum BackupFormat {
    /// For `quorate restore`
    #[default]
    Quorate,
    /// For `quorate restore` and also `etcdutl snapshot restore`, to move back to etcd
    Etcd,
}

/// The arguments of `restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The backup, etcd's snapshot, or the `member/snap/db` of a stopped etcd; `-` is standard input
    pub file: PathBuf,
    /// Restore only this node's directory [default: all, or only this machine's if all nodes have
    /// the same `data_dir`]
    #[arg(long, value_parser = node_id)]
    pub id: Option<u64>,
    /// Raise the revision by exactly this much [default: to the Unix time in microseconds, which is
    /// above the old cluster's revisions]
    #[arg(long, group = "revision")]
    pub revision_jump: Option<u64>,
    /// The old cluster took no write after this file was made, so keep the revision
    #[arg(long, group = "revision")]
    pub planned_move: bool,
    /// The old cluster may have taken later writes, so raise the revision [default, except for etcd's
    /// files]
    #[arg(long, group = "revision")]
    pub after_loss: bool,
    /// Drop the backup's tokens and turn authentication off. By default both are restored
    #[arg(long)]
    pub without_tokens: bool,
}

/// The arguments of `recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// The surviving node's data directory, or preferably a copy of it
    #[arg(long)]
    pub from: PathBuf,
    /// The backup to write; `-` is standard output
    #[arg(long)]
    pub out: PathBuf,
    /// Another node's data directory, whose log must not be longer; may be repeated. The directories
    /// and running nodes of the configuration are always compared
    #[arg(long, value_name = "DIRECTORY")]
    pub compare: Vec<PathBuf>,
    /// Write the backup even if another node has a longer log
    #[arg(long)]
    pub force: bool,
}

/// The subcommands of `leader`.
#[derive(Debug, Subcommand)]
pub enum LeaderCommand {
    /// Transfer leadership to another node
    Transfer {
        /// The new leader [default: the nearest voter of the highest priority]
        #[arg(long, value_parser = node_id)]
        to: Option<u64>,
    },
}
