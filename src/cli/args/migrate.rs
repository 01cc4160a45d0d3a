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
    /// Freeze etcd, compare the copy with it, and open the copy for writes. etcd then refuses all
    /// writes and keeps its leases, until `etcdctl alarm disarm`
    #[arg(long)]
    pub finish: bool,
    /// With --finish, leave etcd writable. Its writers must have stopped, because later writes are
    /// not copied
    #[arg(long, requires = "finish")]
    pub no_freeze: bool,
}
