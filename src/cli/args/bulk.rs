//! The words of many records at once.

use clap::Args;

use super::Escapes;

/// How the cells of lines `KEY<tab>VALUE` are written.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct CellArgs {
    /// In lines `KEY<tab>VALUE`, read `\t`, `\n`, `\r`, `\\` and `\xNN` as the bytes they stand for, as
    /// `jq -r @tsv` writes them
    #[arg(long, group = "cells")]
    pub escaped: bool,
    /// In lines `KEY<tab>VALUE`, read cells in quotes as spreadsheets and csv modules write them
    #[arg(long, group = "cells")]
    pub quoted: bool,
    /// In lines `KEY<tab>VALUE`, quotes belong to the cells
    #[arg(long, group = "cells")]
    pub plain: bool,
    /// The first line of a table names its columns: skip it
    #[arg(long)]
    pub header: bool,
}

/// `import`
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// JSON lines `{"key": .., "value": ..}` (or `key_base64`, `value_base64`), an array of such objects,
    /// lines `KEY<tab>VALUE`, or what `etcdctl get --prefix "" -w json` and `consul kv export` write; `-`
    /// reads standard input
    #[arg(default_value = "-")]
    pub file: String,
    /// How cells are written
    #[command(flatten)]
    pub cells: CellArgs,
    /// How many writes may be unanswered
    #[arg(long, default_value_t = 512)]
    pub outstanding: usize,
    /// How long to go on trying while the cluster cannot answer, in milliseconds
    #[arg(long, default_value_t = 60_000, value_name = "MS")]
    pub retry_for_ms: u64,
}

/// `verify`
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The file that was imported; `-` reads standard input
    pub file: String,
    /// How cells are written
    #[command(flatten)]
    pub cells: CellArgs,
    /// How many reads may be unanswered
    #[arg(long, default_value_t = 512)]
    pub outstanding: usize,
    /// Also expect that each key was written exactly once (or as often as the file has it)
    #[arg(long)]
    pub exactly_once: bool,
}

/// `export`
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Only keys that begin so
    #[arg(default_value = "")]
    pub prefix: String,
    /// How words become bytes
    #[command(flatten)]
    pub escapes: Escapes,
}
