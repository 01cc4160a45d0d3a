//! The arguments of `lease`, `session`, `lock` and `elect`.

use clap::{Args, Subcommand};
use quorate_tools::text::{milliseconds, waiting};

use crate::cli::args::value_parsers::{lease_id, write_id};

/// The subcommands of `lease`.
#[derive(Debug, Subcommand)]
pub enum LeaseCommand {
    /// Create a lease and print its number. Attach keys with `quorate put KEY VALUE --lease NUMBER`
    Grant {
        /// How long the lease lasts unless it is renewed, such as 10s, 5m or 2h
        #[arg(value_name = "TIME", value_parser = milliseconds)]
        ttl: u64,
    },
    /// Keep renewing a lease until this command is stopped
    Keep {
        /// The lease's number, or its hexadecimal id as etcdctl prints it
        #[arg(value_parser = lease_id)]
        lease: u64,
        /// Renew the lease once, then exit
        #[arg(long)]
        once: bool,
    },
    /// Revoke a lease and remove its keys
    Revoke {
        /// The lease's number, or its hexadecimal id as etcdctl prints it
        #[arg(value_parser = lease_id, required_unless_present = "all_of")]
        lease: Option<u64>,
        /// Revoke all leases of this token or user, as `quorate du` names it
        #[arg(long, value_name = "NAME", group = "all_of", conflicts_with = "lease")]
        owner: Option<String>,
        /// Revoke all leases without an owner. In a cluster without tokens, those are all
        #[arg(long, group = "all_of", conflicts_with = "lease")]
        without_owner: bool,
        /// Do not ask before revoking all leases of an owner
        #[arg(long, requires = "all_of")]
        yes: bool,
    },
    /// Show a lease and its keys
    Show {
        /// The lease's number, or its hexadecimal id as etcdctl prints it
        #[arg(value_parser = lease_id)]
        lease: u64,
    },
    /// List all leases
    List,
}

/// The subcommands of `session`.
#[derive(Debug, Subcommand)]
pub enum SessionCommand {
    /// Find out whether a write with an unknown outcome was executed. If it was not, it never will
    /// be
    Resolve {
        /// The session and the write's id, as shown in the error message: 5044031582654955:17
        #[arg(value_name = "SESSION:ID", value_parser = write_id)]
        write: (u64, u64),
    },
}

/// The arguments of `lock`.
#[derive(Debug, Args)]
pub struct LockArgs {
    /// The lock's name
    #[arg(required_unless_present = "list")]
    pub name: Option<String>,
    /// Run the command only if it has not succeeded in this period, such as 24h for a nightly job
    /// that several machines start. The others wait, and take over if it fails or its machine dies.
    /// Otherwise they exit with 0. A run may be a tenth of the period early
    #[arg(long, value_name = "TIME", value_parser = milliseconds, requires = "command")]
    #[arg(conflicts_with_all = ["slots", "list"])]
    pub once_per: Option<u64>,
    /// With --once-per, run the command even if it is not due
    #[arg(long, requires = "once_per")]
    pub force: bool,
    /// Show the last run under --once-per, and when the next one is due
    #[arg(long, conflicts_with_all = ["command", "wait", "list", "once_per", "force"])]
    pub last_run: bool,
    /// How many clients may hold the lock at once. All holders must give the same number
    #[arg(short = 'n', long, value_name = "N", default_value_t = 1)]
    pub slots: usize,
    /// The longest time to wait for the lock; 0 does not wait [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = waiting)]
    pub wait: Option<u64>,
    /// How long the lock stays held if this machine dies [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// A name for this holder, shown by --list [default: the process id]
    #[arg(long, value_name = "TEXT")]
    pub holder: Option<String>,
    /// List the lock's holders and waiters instead of acquiring it. Without a name, list all locks
    /// and elections, including those of etcd's API
    #[arg(long, conflicts_with_all = ["command", "wait"])]
    pub list: bool,
    /// The command to run, after `--`. It gets the fencing token in QUORATE_FENCE, and is
    /// terminated if the lock is lost. Without a command, print the token and hold the lock until
    /// interrupted
    #[arg(last = true)]
    pub command: Vec<String>,
}

/// The arguments of `elect`.
#[derive(Debug, Args)]
pub struct ElectArgs {
    /// The election's name
    pub name: String,
    /// The value that observers see while this candidate leads, such as its address
    pub value: String,
    /// How long the other candidates wait if this machine dies [default: 10s]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// The command to run as leader, after `--`, as with `lock`
    #[arg(last = true)]
    pub command: Vec<String>,
}
