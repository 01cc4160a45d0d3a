//! `quorate etcd`: translates etcd's flags into a configuration, and runs an ordinary node with it.
//!
//! ```text
//! flags, ETCD_*, --config-file ─► given ─► table: translated, ignored or refused
//!                                   └────► addresses, members, security, settings ─► config.toml
//! ```

mod addresses;
pub(super) mod bitnami;
mod fixtures;
mod flags;
mod given;
mod http;
mod logins;
mod members;
pub(crate) mod saved;
mod security;
mod settings;
mod table;
#[cfg(test)]
mod tests;
mod translation;
mod yaml;

use std::ffi::OsString;
use std::path::Path;

use self::given::Given;
pub(crate) use self::members::cluster_at;
pub(super) use self::saved::FromFlags;
use self::translation::Translation;
use super::node::{self, Launch, NodeLog};
use crate::cli::args::{Common, NodeArgs};
use crate::cli::shared::config_file::LOCAL_CONFIG;
use crate::cli::shared::output::{Failed, exit, print_bytes, print_line, warn};
use crate::config::{Config, Warning, keys};
use crate::store::data_dir::refuse_unfinished;

/// Rewrites the arguments of a program named `etcd`, or of `quorate etcd`, to
/// `quorate etcd -- FLAGS`. None of the flags is Quorate's own option, although some have the same
/// names.
#[must_use]
pub fn as_command(words: impl Iterator<Item = OsString>) -> Vec<OsString> {
    let words: Vec<OsString> = words.collect();
    let is_named =
        words.first().and_then(|it| Path::new(it).file_name()).is_some_and(|it| it == "etcd");
    let flags = match &words[..] {
        [_, flags @ ..] if is_named => flags,
        [_, command, flags @ ..] if command == "etcd" && flags != ["-h"] => flags,
        _ => return words,
    };
    ["quorate", "etcd", "--"].map(OsString::from).into_iter().chain(flags.iter().cloned()).collect()
}

/// Runs `quorate etcd`.
///
/// # Errors
/// If a flag is wrong or refused, or the node cannot start.
pub fn etcd(common: &Common, flags: &[String]) -> Result<(), Failed> {
    let line = Given::of_line(flags)?;
    if line.is_on("help") || line.is_on("h") {
        return print_line(table::help());
    }
    if line.is_on("version") {
        return print_line(version());
    }
    let prints = line.is_on("print-config");
    let signals = (!prints).then(node::listen).transpose()?;
    let given = line.with_environment(&given::environment()?)?;
    let mut notes = table::judge(&given)?;
    if !prints {
        refuse_etcds_data(&given)?;
        // Otherwise a member that once joined would first try to join again.
        refuse_unfinished(&translation::data_dir(&given)?).map_err(quorate_node::Error::from)?;
    }
    let translation = Translation::of(&given, prints, &mut notes)?;
    let text = translation.text();
    let (config, warnings) = parse(common, &text, &translation)?;
    let Some(signals) = signals else {
        notes.iter().for_each(|note| warn(false, note));
        return print_bytes(text.as_bytes(), true);
    };
    let log = NodeLog::install(&config, common.verbose);
    log::info!("node: Quorate {} runs in place of etcd", env!("CARGO_PKG_VERSION"));
    notes.iter().for_each(|note| log::info!("flags: {note}"));
    node::log_warnings(&warnings);
    // A reload reads the saved file.
    let common = Common { config: Some(translation.data_dir.join(LOCAL_CONFIG)), ..common.clone() };
    let id = translation.place.id;
    let launch = Launch { config, id, log, signals, etcd: Some(FromFlags::new(translation)) };
    node::serve(&common, &NodeArgs::default(), launch)
}

/// etcd's tools read the first line.
fn version() -> String {
    let version = keys::find("etcd.version").and_then(|key| key.kind.default_text());
    let version = std::env::var("QUORATE__ETCD__VERSION").ok().or(version).unwrap_or_default();
    format!(
        "etcd Version: {}\nQuorate Version: {}",
        version.trim_matches('"'),
        env!("CARGO_PKG_VERSION")
    )
}

fn parse(
    common: &Common,
    text: &str,
    translation: &Translation,
) -> Result<(Config, Vec<Warning>), Failed> {
    let name = "the configuration from etcd's flags";
    let id = Some(translation.place.id);
    let parse = |env| Config::parse(name, text, Path::new(""), &env, &common.set, id);
    crate::config::environment().and_then(parse).map_err(|errors| refused(errors.to_string()))
}

fn refused(text: impl Into<String>) -> Failed {
    Failed::new(exit::CONFIG, "config", text)
}

/// Refuses directories with etcd's data. That includes a node's own directory, if one of etcd's
/// restores has put its files there.
fn refuse_etcds_data(given: &Given) -> Result<(), Failed> {
    let data_dir = translation::data_dir(given)?;
    quorate_node::founding::refuse_etcds_data(&data_dir)?;
    quorate_node::founding::refuse_outlived(&data_dir)?;
    let wal =
        given.text("wal-dir").map(std::fs::read_dir).into_iter().flatten().flatten().flatten();
    match wal.map(|entry| entry.path()).find(|file| file.extension().is_some_and(|it| it == "wal"))
    {
        None => Ok(()),
        Some(file) => Err(Failed::new(
            exit::WRONG_DATA_DIRECTORY,
            "data_directory",
            format!(
                "{} is a log of etcd. Nothing was changed. Check --data-dir, or leave out --wal-dir \
                 once the data is moved",
                file.display()
            ),
        )),
    }
}
