//! The words of leases, of the history, and of what became of a write.

use clap::{Args, Subcommand};

use super::Escapes;
use crate::cli::words::{milliseconds, waiting, write_id};

/// `lease`
#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// Make a lease, and print its number: `quorate put --lease NUMBER ..` hangs keys on it
    Grant {
        /// How long it lasts without being kept alive, such as 10s, 5m or 2h
        #[arg(value_name = "TIME", value_parser = milliseconds)]
        ttl: u64,
    },
    /// Keep a lease alive until this command ends
    Keep {
        /// Its number
        lease: u64,
        /// Only once
        #[arg(long)]
        once: bool,
    },
    /// End a lease, and remove its keys
    Revoke {
        /// Its number
        lease: u64,
    },
    /// Show a lease and its keys
    Show {
        /// Its number
        lease: u64,
    },
    /// List all leases
    List,
}

/// `session`
#[derive(Debug, Subcommand)]
pub enum SessionCommand {
    /// Find out what became of a write whose outcome was unknown; one that was not executed never will be
    Resolve {
        /// The session and the write's id in it, as the message had them: 5044031582654955:17
        #[arg(value_name = "SESSION:ID", value_parser = write_id)]
        write: (u64, u64),
    },
}

/// `history`
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// The key
    pub key: String,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}

/// `lock`
#[derive(Debug, Args)]
pub struct LockArgs {
    /// The lock's name
    pub name: String,
    /// So many may hold it at once; all who use the name say the same number
    #[arg(short = 'n', long, value_name = "N", default_value_t = 1)]
    pub slots: usize,
    /// Wait no longer than this; 0 does not wait. Without it, as long as it takes
    #[arg(long, value_name = "TIME", value_parser = waiting)]
    pub wait: Option<u64>,
    /// How long the others wait if this machine dies [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// What others are told of this holder [default: the number of the process]
    #[arg(long, value_name = "TEXT")]
    pub holder: Option<String>,
    /// Show who holds it and who waits, instead
    #[arg(long, conflicts_with_all = ["command", "wait"])]
    pub list: bool,
    /// The command to run while it is held, behind `--`. It finds the fencing number in QUORATE_FENCE, and is ended if
    /// the lock is lost. Without one the number is printed, and the lock held until this command ends
    #[arg(last = true)]
    pub command: Vec<String>,
}

/// `elect`
#[derive(Debug, Args)]
pub struct ElectArgs {
    /// The election's name
    pub name: String,
    /// What the others are told of who leads, such as an address
    pub value: String,
    /// How long the others wait if this machine dies [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// The command to run while this one leads, behind `--`, as with `lock`
    #[arg(last = true)]
    pub command: Vec<String>,
}
