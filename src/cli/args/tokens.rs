//! The words of tokens.

use std::path::PathBuf;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use quorate_core::wire::client::{Mode, Role};

use super::Escapes;
use crate::cli::words::milliseconds;

/// `auth`
#[derive(Debug, Subcommand)]
pub enum AuthCommand {
    /// Make the first token, print it, and ask everybody for one from then on
    Init {
        /// Its name
        #[arg(long, default_value = "root")]
        name: String,
        /// Serve those without a token, too, until `quorate auth mode require`
        #[arg(long)]
        accept: bool,
        /// Write the token to this new file, which only its owner can read
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Show whether tokens are asked for, or change that
    Mode {
        /// `off`: nobody looks at them. `accept`: they count, and whoever shows none may do all but make tokens.
        /// `require`: nothing goes without one
        #[arg(value_parser = mode())]
        mode: Option<Mode>,
    },
}

/// `token`
#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Make a token, and print it. It is shown this once
    Create(CreateArgs),
    /// Take a token away, on all nodes at once
    Revoke {
        /// Its name
        name: String,
    },
    /// List the tokens, without their secrets
    List,
}

/// `token create`
#[derive(Debug, Args)]
pub struct CreateArgs {
    /// What it is called in lists and logs
    pub name: String,
    /// What it is for: a writer reads, too, an operator also looks after members and backups, an admin also gives
    /// and takes tokens
    #[arg(long, value_parser = role())]
    pub role: Role,
    /// Only for keys that begin so; may be there several times
    #[arg(long, value_name = "P")]
    pub prefix: Vec<String>,
    /// How long it is worth something, such as 8h or 90d [default: until it is revoked]
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    pub ttl: Option<u64>,
    /// Write the token to this new file, which only its owner can read
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// How words become bytes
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
