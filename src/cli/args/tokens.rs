//! The arguments of `auth` and `token`.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use quorate_protocol::wire::client::{Mode, Role};
use quorate_tools::text::{milliseconds, waiting};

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
    /// Create a token and print it. The token cannot be shown again
    Create(CreateArgs),
    /// Add rights to a token, also on its open connections
    Grant(TokenGrantArgs),
    /// Give a token a new secret and print it. The token keeps its name and rights
    Rotate(TokenRotateArgs),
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
    /// What the token permits. A monitor sees the status and the metrics, and no key. A backup token
    /// reads all keys and takes backups. A writer can also read, an operator of all keys also
    /// manages members and backups, and an admin also manages tokens within its own rights
    #[arg(long, value_parser = role())]
    pub role: Role,
    /// The token's keys; all if none are named
    #[command(flatten)]
    pub keys: TokenKeys,
    /// How long the token is valid, such as 8h or 90d [default: until it is revoked]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// Write the token to this new file, which only its owner can read
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// The arguments of `token grant`.
#[derive(Debug, Args)]
pub struct TokenGrantArgs {
    /// The token's name
    pub name: String,
    /// Raise the token's role to this one, for all its keys
    #[arg(long, value_parser = role())]
    pub role: Option<Role>,
    /// The keys to add
    #[command(flatten)]
    pub keys: TokenKeys,
}

/// The arguments of `token rotate`.
#[derive(Debug, Args)]
pub struct TokenRotateArgs {
    /// The token's name
    pub name: String,
    /// How long the old secret still works. Give 0 if it has leaked
    #[arg(long, value_name = "TIME", value_parser = waiting, default_value = "1h")]
    pub overlap: u64,
    /// How long the token is valid from now on, such as 90d [default: as long as before]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// Write the secret to this new file, which only its owner can read
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// The flags that name a token's keys.
#[derive(Debug, Args)]
pub struct TokenKeys {
    /// Allow the keys with this prefix, which must end in a separator such as /; may be repeated. A
    /// token without a prefix, queue, lock or election has all keys
    #[arg(long, value_name = "P")]
    pub prefix: Vec<String>,
    /// Like --prefix, but the prefix may end within a name: team1 also covers team10/
    #[arg(long, value_name = "P")]
    pub partial_prefix: Vec<String>,
    /// Allow this queue and its dead-letter queue NAME/dead; may be repeated
    #[arg(long, value_name = "NAME")]
    pub queue: Vec<String>,
    /// Allow this lock; may be repeated
    #[arg(long, value_name = "NAME")]
    pub lock: Vec<String>,
    /// Allow this election; may be repeated
    #[arg(long, value_name = "NAME")]
    pub election: Vec<String>,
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
