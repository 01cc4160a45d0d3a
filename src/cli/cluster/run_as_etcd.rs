//! `quorate etcd`: runs a node with etcd's flags.

use std::ffi::OsString;
use std::path::Path;

use quorate_tools::etcd_launcher::{FlagSet, Launcher, Purpose, help};

use super::node::{self, Launch, NodeLog, boot_wait};
use crate::cli::args::{Common, NodeArgs};
use crate::cli::shared::output::{Failed, print_bytes, print_line, warn};
use crate::config::keys;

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
    let line = FlagSet::of_line(flags)?;
    if line.is_on("help") || line.is_on("h") {
        return print_line(help());
    }
    if line.is_on("version") {
        return print_line(version());
    }
    let purpose = Purpose::of(&line);
    let signals = (purpose == Purpose::Start).then(node::listen).transpose()?;
    let launcher = Launcher::new(common, line, &common.set)?;
    let Some(signals) = signals else {
        launcher.notes.iter().for_each(|note| warn(false, note));
        if let Some(text) = launcher.security_warning() {
            warn(false, text);
        }
        return if purpose == Purpose::Check { check(&launcher) } else { print_config(&launcher) };
    };
    let log = NodeLog::install(&launcher.config, common.verbose);
    log::info!("node: Quorate {} runs in place of etcd", env!("CARGO_PKG_VERSION"));
    launcher.notes.iter().for_each(|note| log::info!("flags: {note}"));
    if launcher.flag_set.is_on("enable-v2") {
        log::warn!("flags: despite --enable-v2, clients of version 2 of the API will fail");
    }
    if let Some(text) = launcher.security_warning() {
        log::warn!("flags: {text}");
    }
    node::log_warnings(&launcher.warnings);
    if launcher.contacts_peers() {
        boot_wait::wait(&launcher.config.nodes[0])?;
    }
    let (config, from_flags) = launcher.prepare(common)?;
    // A reload reads the saved file.
    let common = Common { config: Some(from_flags.config_file()), ..common.clone() };
    let launch = Launch { config, id: from_flags.id(), log, signals, etcd: Some(from_flags) };
    node::serve(&common, &NodeArgs::default(), launch)
}

fn print_config(launcher: &Launcher<'_>) -> Result<(), Failed> {
    if launcher.has_etcds_data() {
        let text = "this checks only the flags: before a takeover, use --check-takeover, which also \
                    checks the certificates and the data";
        warn(false, text);
    }
    print_bytes(launcher.config_text().as_bytes(), true)
}

fn check(launcher: &Launcher<'_>) -> Result<(), Failed> {
    let mut findings = launcher.check();
    findings.warnings.iter().for_each(|text| warn(false, &format!("warning: {text}")));
    findings.passed.iter().try_for_each(print_line)?;
    match findings.refusal() {
        Some(refusal) => Err(refusal.into()),
        None if findings.warnings.is_empty() => print_line("found no obstacle to a takeover"),
        None => print_line("found no obstacle to a takeover, but read the warnings above"),
    }
}

/// etcd's tools read the first line.
fn version() -> String {
    let version = keys::find("etcd.version").and_then(keys::Key::default_text);
    let version = std::env::var("QUORATE__ETCD__VERSION").ok().or(version).unwrap_or_default();
    format!(
        "etcd Version: {}\nQuorate Version: {}",
        version.trim_matches('"'),
        env!("CARGO_PKG_VERSION")
    )
}
