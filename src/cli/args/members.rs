//! The arguments of `member` and `leader`.

use clap::{Args, Subcommand};

use crate::cli::args::value_parsers::node_id;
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
        /// Proceed even if a quorum may be unreachable, or the node may have another store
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
        /// Proceed even if the address is another member's, or a wrong address would lose the quorum
        #[arg(long)]
        force: bool,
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
    /// Proceed despite another new member, an unreachable quorum, or another store on the node
    #[arg(long)]
    pub force: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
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
