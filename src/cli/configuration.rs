//! `config`: writes, checks, prints and explains the configuration.

use std::io::{ErrorKind, Write};
use std::path::Path;

use quorate_net::secrets::redact;
use serde_json::json;

use super::args::{Common, ConfigCommand};
use super::connect::{self, BUILT_IN_DATA};
use super::node::tls::check_certificates;
use super::output::{Failed, exit, print_line};
use super::say::say;
use crate::config::shipped;

/// Runs `quorate config`.
///
/// # Errors
/// If the configuration is invalid, or `init` finds an existing file.
pub fn config(common: &Common, command: &ConfigCommand) -> Result<(), Failed> {
    match command {
        ConfigCommand::Init => init(common),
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
            let (config, warnings) = connect::load_for(common, None)?;
            if common.json() {
                let warnings: Vec<_> = warnings.iter().map(|it| redact(&it.to_string())).collect();
                return print_line(json!({
                    "file": config.name(), "cluster": config.cluster.name, "nodes": config.nodes.len(),
                    "warnings": warnings, "certificates": check_certificates(&config)?,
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
            certificates.iter().try_for_each(print_line)
        }
        ConfigCommand::Print { origin } => {
            let (config, warnings) = connect::load_for(common, None)?;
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

/// Writes the default configuration, without overwriting an existing file. If nodes have already
/// run here on the built-in configuration, the new file points to their data.
fn init(common: &Common) -> Result<(), Failed> {
    let file = common.config_file();
    let beside = file.parent().unwrap_or(Path::new("")).join(BUILT_IN_DATA);
    let text = shipped(if beside.is_dir() { BUILT_IN_DATA } else { "data" });
    let name = file.display().to_string();
    let made = std::fs::OpenOptions::new().write(true).create_new(true).open(file);
    let mut made = made.map_err(|error| match error.kind() {
        ErrorKind::AlreadyExists => Failed::new(
            exit::CONFIG,
            "config",
            format!("{name} is there already: nothing was written"),
        ),
        _ => Failed::file(&name, &error),
    })?;
    made.write_all(text.as_bytes()).map_err(|error| Failed::file(&name, &error))?;
    if common.json() {
        return print_line(json!({"files": [name]}));
    }
    print_line(format_args!(
        "{name} is written: three nodes on this machine. Begin with `quorate cluster`"
    ))
}

fn warn(warnings: &[crate::config::Warning]) {
    for warning in warnings {
        say(format_args!("warning: {}", warning.to_string().trim()));
    }
}
