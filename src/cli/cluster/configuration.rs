//! `config`: writes, checks, prints and explains the configuration.

use std::io::{ErrorKind, Write};
use std::path::Path;

use quorate_net::secrets::redact;
use quorate_node::exposure;
use quorate_node::jwt::check_keys;
use quorate_node::start::require_disk;
use quorate_node::tls::check_certificates;
use quorate_tools::files::LOCAL_CONFIG;
use serde_json::json;

use super::{machine_folders, new_machines};
use crate::cli::args::{Common, ConfigCommand};
use crate::cli::shared::config_file::{BUILT_IN_DATA, launcher, load_for};
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::stderr::say;
use crate::config::shipped;

/// Runs `quorate config`.
///
/// # Errors
/// If the configuration is invalid, or `init` finds an existing file.
pub fn config(common: &Common, command: &ConfigCommand) -> Result<(), Failed> {
    match command {
        ConfigCommand::Init(args) if args.nodes.is_empty() => init(common),
        ConfigCommand::Init(args) => new_machines::init(common, args),
        ConfigCommand::Add { host } => new_machines::add(common, host),
        ConfigCommand::Sync { hosts } => machine_folders::sync(common, hosts),
        ConfigCommand::Push { hosts } => machine_folders::push(common, hosts),
        ConfigCommand::Explain { key } => match crate::config::explain(key) {
            Some(text) if common.json() => {
                print_line(json!({"key": key, "explanation": text.trim_end()}))
            }
            Some(text) => print_line(text.trim_end()),
            None => {
                let names = crate::config::keys::KEYS.iter().map(|known| known.name);
                let near = crate::config::keys::nearest(key, names);
                let near = near.map(|near| format!(": did you mean {near}?")).unwrap_or_default();
                let text = format!("there is no key \"{key}\"{near}");
                Err(Failed::new(exit::NO, "not_found", text))
            }
        },
        ConfigCommand::Check => {
            let (config, warnings) = load_for(common, None)?;
            let mut warnings: Vec<_> = warnings.iter().map(ToString::to_string).collect();
            warnings.extend(quorate_node::settings::memory_warning(&config));
            let launcher = launcher(common);
            config.nodes.iter().try_for_each(|node| require_disk(&config, node, launcher))?;
            warnings.extend(exposure::check_listed(&config, launcher)?);
            let keys = check_keys(&config)?;
            if common.json() {
                let warnings: Vec<_> = warnings.iter().map(|it| redact(it)).collect();
                return print_line(json!({
                    "file": config.name(), "cluster": config.cluster.name, "nodes": config.nodes.len(),
                    "warnings": warnings, "certificates": check_certificates(&config)?,
                    "jwt_keys": keys,
                }));
            }
            warn(&warnings);
            let certificates = check_certificates(&config)?;
            print_line(format_args!(
                "{} is fine: cluster {}, {} nodes",
                config.name(),
                config.cluster.name,
                config.nodes.len()
            ))?;
            certificates.iter().chain(&keys).try_for_each(print_line)
        }
        ConfigCommand::Print { origin } => {
            let (config, warnings) = load_for(common, None)?;
            warn(&warnings);
            let text = redact(&crate::config::print(&config, *origin));
            if !common.json() {
                return print_line(text.trim_end());
            }
            let table: toml::Table = toml::from_str(&text)
                .map_err(|error| Failed::new(exit::INTERNAL, "internal", error.to_string()))?;
            print_line(json!(table))
        }
    }
}

/// Writes a configuration, without overwriting an existing file. If nodes have already
/// run here on the built-in configuration, the new file points to their data.
fn init(common: &Common) -> Result<(), Failed> {
    let file = common.config.as_deref().unwrap_or(Path::new(LOCAL_CONFIG));
    let beside = file.parent().unwrap_or(Path::new("")).join(BUILT_IN_DATA);
    let text = shipped(if beside.is_dir() { BUILT_IN_DATA } else { "data" });
    let name = file.display().to_string();
    let made = std::fs::OpenOptions::new().write(true).create_new(true).open(file);
    let mut made = made.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => Failed::new(
            exit::CONFIG,
            "config",
            format!("{name} already exists: nothing was written"),
        ),
        _ => Failed::file(&name, &error),
    })?;
    made.write_all(text.as_bytes()).map_err(|error| Failed::file(&name, &error))?;
    if common.json() {
        return print_line(json!({"files": [name]}));
    }
    let next = "it describes three nodes on this machine. Begin with `quorate cluster`";
    print_line(format_args!("{name} is written: {next}"))
}

fn warn(warnings: &[impl ToString]) {
    for warning in warnings {
        say(format_args!("warning: {}", warning.to_string().trim()));
    }
}
