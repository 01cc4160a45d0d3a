//! The arguments of `config` and `certs`, and the common TLS and token options.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use crate::cli::args::value_parsers::node_id;

/// The subcommands of `config`.
#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Write a configuration for three nodes on this machine, or a secure cluster for --nodes
    Init(InitArgs),
    /// Add a machine to the configuration, and make its certificates and its folder
    Add {
        /// The machine's name or IP address
        host: String,
    },
    /// Copy the configuration, certificates and secrets into the machines' folders
    Sync {
        /// The machines [default: all]
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
    },
    /// Refresh the machines' folders, and copy each to /etc/quorate on its machine by ssh
    Push {
        /// The machines [default: all]
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
    },
    /// Report every problem in the configuration
    Check,
    /// Print every key with its value
    Print {
        /// Show where each value comes from
        #[arg(long)]
        origin: bool,
    },
    /// Explain a configuration key
    Explain {
        /// The key, such as `raft.heartbeat_ms`
        key: String,
    },
}

/// The arguments of `config init`.
#[derive(Debug, Args)]
pub struct InitArgs {
    /// The names or IP addresses of the machines, one for each node
    #[arg(long, value_delimiter = ',', value_name = "HOST,..")]
    pub nodes: Vec<String>,
    /// The cluster's name, which cannot be changed later
    #[arg(long, requires = "nodes", default_value = "quorate")]
    pub name: String,
}

/// The subcommands of `certs`.
#[derive(Debug, Subcommand)]
pub enum CertsCommand {
    /// Create the cluster's CA: its certificate at `tls.ca`, and its key next to that
    Init {
        /// The validity and renewal options
        #[command(flatten)]
        validity: Validity,
    },
    /// Create the certificates that nodes present to clients and to each other
    Node {
        /// The ids of the nodes
        #[arg(required = true, value_parser = node_id)]
        ids: Vec<u64>,
        /// An additional name or address that clients connect to, such as a load balancer's
        #[arg(long, value_name = "HOST")]
        host: Vec<String>,
        /// A name or address of the old certificates to leave out. A renewal keeps all others
        #[arg(long, value_name = "HOST")]
        drop_host: Vec<String>,
        /// Which CA signs
        #[command(flatten)]
        signing: Signing,
        /// The validity and renewal options
        #[command(flatten)]
        validity: Validity,
    },
    /// Create a client certificate, as required by `tls.client_certificates`
    Client {
        /// The client's name
        name: String,
        /// Which CA signs
        #[command(flatten)]
        signing: Signing,
        /// The validity and renewal options
        #[command(flatten)]
        validity: Validity,
    },
}

/// The CA that signs a new certificate.
#[derive(Clone, Debug, Args)]
pub struct Signing {
    /// The certificate of the CA that signs, such as an intermediate one [default: `tls.ca`]
    #[arg(long, value_name = "FILE")]
    pub signer: Option<PathBuf>,
    /// That CA's key [default: NAME.key or NAME-key.pem beside its certificate]
    #[arg(long, value_name = "FILE")]
    pub signer_key: Option<PathBuf>,
    /// Write a signing request (.csr) for another CA instead. An existing key is kept
    #[arg(long, conflicts_with_all = ["signer", "signer_key", "days"])]
    pub request: bool,
}

/// How long a new certificate is valid, and whether it may replace an existing one.
#[derive(Clone, Copy, Debug, Args)]
pub struct Validity {
    /// How many days the certificate is valid [default: 397, or 3,650 for the CA]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=36_500))]
    pub days: Option<u32>,
    /// Replace an existing certificate. By default nothing is overwritten
    #[arg(long)]
    pub renew: bool,
}

/// The TLS and token options for connections to nodes.
#[derive(Clone, Debug, Args)]
pub struct Trust {
    /// Use TLS, and trust nodes signed by this CA [default: from the configuration]
    #[arg(long, global = true, env = "QUORATE_CA", value_name = "FILE")]
    pub ca: Option<PathBuf>,
    /// The client certificate, for nodes that require one
    #[arg(long, global = true, env = "QUORATE_CERT", value_name = "FILE")]
    pub cert: Option<PathBuf>,
    /// The key for --cert [default: the same name, ending in .key]
    #[arg(long, global = true, env = "QUORATE_CERT_KEY", value_name = "FILE")]
    pub cert_key: Option<PathBuf>,
    /// A file with the access token, if the cluster requires one
    #[arg(long, global = true, env = "QUORATE_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
}
