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
mod stray;
mod table;
mod takeover;
#[cfg(test)]
mod tests;
mod translation;
mod yaml;

use std::ffi::OsString;
use std::path::Path;

use self::given::Given;
pub(crate) use self::members::cluster_at;
pub(super) use self::saved::FromFlags;
use self::takeover::Work;
pub(crate) use self::takeover::read_and_decide;
use self::translation::Translation;
use super::node::{self, Launch, NodeLog};
use crate::cli::args::{Common, NodeArgs};
use crate::cli::shared::config_file::LOCAL_CONFIG;
use crate::cli::shared::output::{Failed, exit, print_bytes, print_line, warn};
use crate::config::{Config, Warning, keys};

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
    let explain = |failed| stray::explain(&given, failed);
    let mut notes = table::judge(&given).map_err(explain)?;
    let work = if prints { Work::Nothing } else { Work::find(common, &given).map_err(explain)? };
    let mut translation =
        Translation::of(&given, work.place(), prints, &mut notes).map_err(explain)?;
    let text = translation.text();
    let (mut config, warnings) = parse(common, &text, &translation).map_err(explain)?;
    let Some(signals) = signals else {
        notes.iter().for_each(|note| warn(false, note));
        return print_bytes(text.as_bytes(), true);
    };
    let log = NodeLog::install(&config, common.verbose);
    log::info!("node: Quorate {} runs in place of etcd", env!("CARGO_PKG_VERSION"));
    notes.iter().for_each(|note| log::info!("flags: {note}"));
    if given.is_on("enable-v2") {
        log::warn!("flags: despite --enable-v2, clients of version 2 of the API will fail");
    }
    node::log_warnings(&warnings);
    if work.run(common, &translation, &config)? {
        translation = Translation::of(&given, None, false, &mut Vec::new())?;
        (config, _) = parse(common, &translation.text(), &translation)?;
    }
    // A reload reads the saved file.
    let common = Common { config: Some(translation.data_dir.join(LOCAL_CONFIG)), ..common.clone() };
    let id = translation.place.id;
    let etcd = Some(FromFlags::new(translation, given.is_on("force-new-cluster")));
    let launch = Launch { config, id, log, signals, etcd };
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
