//! The arguments of `migrate`.

use std::path::PathBuf;

use clap::Args;

/// The arguments of `migrate`.
#[derive(Debug, Args)]
pub struct MigrateArgs {
    /// etcd's client addresses, separated by commas
    #[arg(long, required = true, value_delimiter = ',', value_name = "ENDPOINTS")]
    pub from: Vec<String>,
    /// The CA of etcd's certificates, as for etcdctl's --cacert
    #[arg(long, value_name = "FILE")]
    pub from_ca: Option<PathBuf>,
    /// The certificate to show to etcd
    #[arg(long, value_name = "FILE", requires = "from_ca")]
    pub from_cert: Option<PathBuf>,
    /// That certificate's key [default: its name with `.key`]
    #[arg(long, value_name = "FILE", requires = "from_cert")]
    pub from_key: Option<PathBuf>,
    /// The user to log in to etcd as, which must have the role root
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub from_user: Option<String>,
    /// A file with that user's password, which keeps it out of the list of processes
    #[arg(long, value_name = "FILE", requires = "from_user")]
    pub from_password_file: Option<PathBuf>,
    /// Compare the copy with etcd, and open it for writes. etcd's writers must have stopped, unless
    /// --freeze is given
    #[arg(long)]
    pub finish: bool,
    /// With --finish, make etcd refuse all writes and keep its leases, by raising its CORRUPT alarm.
    /// `etcdctl alarm disarm` undoes it
    #[arg(long, requires = "finish")]
    pub freeze: bool,
}
