//! The arguments of `auth` and `token`.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use quorate_protocol::wire::client::{Mode, Role};
use quorate_tools::text::milliseconds;

use super::Escapes;

/// The subcommands of `auth`.
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Create and print the first token, then require a token from every client
    Init {
        /// The token's name
        #[arg(long, default_value = "root")]
        name: String,
        /// Keep serving clients without a token until `quorate auth mode require`
        #[arg(long)]
        accept: bool,
        /// Write the token to this new file, which only its owner can read
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Create an admin token if you have none. Run this on the machine of a running node
    Recover(RecoverTokenArgs),
    /// Show or change whether tokens are required
    Mode {
        /// `off`: tokens are ignored. `accept`: tokens are checked, and a client without one may do
        /// everything except manage tokens. `require`: every client needs a token
        #[arg(value_parser = mode())]
        mode: Option<Mode>,
    },
}

/// The arguments of `auth recover`.
#[derive(Debug, Args)]
pub struct RecoverTokenArgs {
    /// The running node's data directory, which you must be able to write [default: from the
    /// configuration]
    #[arg(long, value_name = "DIRECTORY")]
    pub data_dir: Option<PathBuf>,
    /// The new token's name [default: admin, followed by the time]
    #[arg(long)]
    pub name: Option<String>,
    /// Also revoke the lost token, which has this name
    #[arg(long, value_name = "NAME")]
    pub revoke: Option<String>,
    /// Write the token to this new file, which only its owner can read
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// The subcommands of `token`.
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Create a token and print it. It cannot be shown again
    Create(CreateArgs),
    /// Revoke a token on all nodes
    Revoke {
        /// The token's name
        name: String,
    },
    /// List the tokens within your own rights, without their secrets
    List,
}

/// The arguments of `token create`.
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// The token's name in lists and logs
    pub name: String,
    /// What the token permits. A writer can also read, an operator of all keys also manages members
    /// and backups, and an admin also creates and revokes tokens within its own rights
    #[arg(long, value_parser = role())]
    pub role: Role,
    /// Restrict the token to keys with this prefix; may be repeated
    #[arg(long, value_name = "P")]
    pub prefix: Vec<String>,
    /// Restrict the token to this queue and its dead queue NAME/dead; may be repeated
    #[arg(long, value_name = "NAME")]
    pub queue: Vec<String>,
    /// Restrict the token to this lock; may be repeated
    #[arg(long, value_name = "NAME")]
    pub lock: Vec<String>,
    /// Restrict the token to this election; may be repeated
    #[arg(long, value_name = "NAME")]
    pub election: Vec<String>,
    /// How long the token is valid, such as 8h or 90d [default: until it is revoked]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// Write the token to this new file, which only its owner can read
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Whether to decode escape sequences
    #[command(flatten)]
    pub escapes: Escapes,
}

fn role() -> impl TypedValueParser<Value = Role> {
    let known = PossibleValuesParser::new(Role::ALL.map(Role::as_str));
    known.try_map(|word| Role::parse(&word).ok_or("no such role"))
}

fn mode() -> impl TypedValueParser<Value = Mode> {
    let known = PossibleValuesParser::new(Mode::ALL.map(Mode::as_str));
    known.try_map(|word| Mode::parse(&word).ok_or("no such mode"))
}
