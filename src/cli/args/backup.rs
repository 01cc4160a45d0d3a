//! The arguments of `backup`, `restore` and `recover`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_tools::text::milliseconds;

use super::rollback::{Then, then};
use super::value_parsers::node_id;

/// The subcommands of `backup`.
#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Save a backup of the running cluster
    Save {
        /// The file to write; `-` is standard output
        file: PathBuf,
        /// Treat FILE as a directory: name the backup by its time, and remove this store's older ones
        #[arg(long, value_name = "TIME", value_parser = milliseconds)]
        keep: Option<u64>,
        /// The format, which decides what tools can restore the backup
        #[arg(long, value_enum, default_value_t)]
        format: BackupFormat,
        /// Without a quorum: save the state of the most advanced node that answers. It may lack
        /// acknowledged writes
        #[arg(long, conflicts_with = "format")]
        stale: bool,
        /// The public keys
        #[command(flatten)]
        encrypt: Encrypt,
    },
    /// Keep writing all changes to an archive, from which any moment can be restored
    Follow(FollowArgs),
    /// Make the nodes forget archives that are no longer written, which clears the alarm
    Forget,
    /// Read a whole backup or archive, and verify its checksums and the state's hash
    Verify {
        /// The file or archive; `-` is standard input
        file: PathBuf,
        /// The private key
        #[command(flatten)]
        identity: Identity,
    },
    /// Show a backup's cluster, revision and number of keys, or the moments that an archive covers
    Show {
        /// The file or archive; `-` is standard input
        file: PathBuf,
        /// The private key
        #[command(flatten)]
        identity: Identity,
    },
}

/// The arguments of `backup follow`.
#[derive(Debug, Args)]
pub struct FollowArgs {
    /// A directory, or s3://BUCKET/PATH with AWS's usual variables or files
    #[arg(value_name = "DEST")]
    pub destination: PathBuf,
    /// How far back the archive reaches [default: as at the archive's last start, at first 7d]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub keep: Option<u64>,
    /// How soon each write should reach the archive. A lag six times as long raises an alarm
    #[arg(long, value_name = "TIME", value_parser = within, default_value = "10s")]
    pub within: u64,
    /// Start a new timeline: take over the archive from another store, or recreate a lost archive
    #[arg(long)]
    pub new_line: bool,
    /// Go on in clear text, although the archive is encrypted
    #[arg(long, conflicts_with = "encrypt_to")]
    pub unencrypted: bool,
    /// The public keys
    #[command(flatten)]
    pub encrypt: Encrypt,
}

fn within(word: &str) -> Result<u64, String> {
    let time = Some(milliseconds(word)?).filter(|time| (100..=86_400_000).contains(time));
    time.ok_or_else(|| "the time must be from 100ms to 1d".to_owned())
}

/// Whether to encrypt.
#[derive(Debug, Args)]
pub struct Encrypt {
    /// Encrypt to this public key of `age`, or to those in this file. It may be repeated
    #[arg(long, value_name = "KEY")]
    pub encrypt_to: Vec<String>,
}

/// How to decrypt.
#[derive(Debug, Args)]
pub struct Identity {
    /// Decrypt the backup with the private keys in this file, which age-keygen writes
    #[arg(long, value_name = "FILE")]
    pub identity: Option<PathBuf>,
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
    /// The backup, the archive, etcd's snapshot, or the `member/snap/db` of a stopped etcd; `-` is
    /// standard input
    pub file: PathBuf,
    /// The archive's revision or time to restore: 14:02, -10m or a full date [default: the newest]
    #[arg(long, value_name = "WHEN", value_parser = then, allow_hyphen_values = true)]
    pub to: Option<Then>,
    /// The archive's timeline to read, if several could be meant; `backup show` lists them
    #[arg(long, value_name = "LINE")]
    pub line: Option<String>,
    /// The private key
    #[command(flatten)]
    pub identity: Identity,
    /// Restore only this node's directory [default: all, or only this machine's if all nodes have
    /// the same `data_dir`]
    #[arg(long, value_parser = node_id)]
    pub id: Option<u64>,
    /// Bootstrap a cluster of the configuration's only node, although it had peers. Use this on
    /// one machine only
    #[arg(long)]
    pub single_node: bool,
    /// Raise the revision by exactly this much [default: to the Unix time in microseconds, which is
    /// above the old cluster's revisions]
    #[arg(long, group = "revision")]
    pub revision_jump: Option<u64>,
    /// Keep the revision. Use this if the old cluster accepted no write after this file was made
    #[arg(long, group = "revision")]
    pub planned_move: bool,
    /// Raise the revision. Use this if the old cluster may have accepted later writes [default,
    /// except for etcd's files]
    #[arg(long, group = "revision")]
    pub after_loss: bool,
    /// Drop the backup's tokens and users. No token is then required, unless the configuration has
    /// `cluster.first_token_file`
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
    /// and running nodes of the configuration are compared too, if they can be read
    #[arg(long, value_name = "DIRECTORY")]
    pub compare: Vec<PathBuf>,
    /// Write the backup even if another node or the old file has more data, and exit 0 even if data is
    /// missing
    #[arg(long)]
    pub force: bool,
}
