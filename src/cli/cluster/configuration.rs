//! `config`: writes, checks, prints and explains the configuration.

use std::collections::BTreeMap;
use std::io::{ErrorKind, Write};
use std::path::Path;

use quorate_net::secrets::redact;
use quorate_node::jwt::check_keys;
use quorate_node::tls::check_certificates;
use quorate_tools::files::LOCAL_CONFIG;
use serde_json::json;

use crate::cli::args::{Common, ConfigCommand, InitArgs};
use crate::cli::shared::config_file::{BUILT_IN_DATA, load_for};
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::stderr::say;
use crate::config::multi_machine::{for_machines, is_local, normal_host};
use crate::config::{Config, host_fault, shipped};

/// Runs `quorate config`.
///
/// # Errors
/// If the configuration is invalid, or `init` finds an existing file.
pub fn config(common: &Common, command: &ConfigCommand) -> Result<(), Failed> {
    match command {
        ConfigCommand::Init(args) => init(common, args),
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
fn init(common: &Common, args: &InitArgs) -> Result<(), Failed> {
    let file = common.config.as_deref().unwrap_or(Path::new(LOCAL_CONFIG));
    let beside = file.parent().unwrap_or(Path::new("")).join(BUILT_IN_DATA);
    let text = if args.nodes.is_empty() {
        shipped(if beside.is_dir() { BUILT_IN_DATA } else { "data" })
    } else {
        machines_file(common, args)?
    };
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
    let next = if args.nodes.is_empty() {
        "it describes three nodes on this machine. Begin with `quorate cluster`"
    } else if args.tls {
        "use the same file on every machine. Next: quorate certs init"
    } else {
        "copy it to /etc/quorate on every machine, and run `quorate node` there. TLS is off"
    };
    print_line(format_args!("{name} is written: {next}"))
}

/// Generates the file for `--nodes`, and checks it as a node would.
fn machines_file(common: &Common, args: &InitArgs) -> Result<String, Failed> {
    if !common.set.is_empty() {
        return Err(Failed::usage("`config init` does not store --set: edit the file afterwards"));
    }
    let text = for_machines(&args.name, &hosts(&args.nodes)?, args.tls);
    let checked = Config::parse("the new file", &text, Path::new(""), &BTreeMap::new(), &[], None);
    let (_, warnings) = checked.map_err(|errors| Failed::usage(errors.to_string()))?;
    for warning in warnings {
        crate::cli::shared::output::warn(common.json(), warning.to_string().trim());
    }
    Ok(text)
}

/// Validates the values of `--nodes`.
fn hosts(words: &[String]) -> Result<Vec<String>, Failed> {
    let mut hosts = Vec::new();
    for word in words {
        let host = normal_host(word.trim());
        let is_unreachable = words.len() > 1 && is_local(&host);
        let fault = host_fault(&host)
            .or(host.parse::<u64>().is_ok().then_some("is a number"))
            .or(hosts.contains(&host).then_some("appears twice"))
            .or(is_unreachable.then_some("cannot be reached from another machine"));
        if let Some(fault) = fault {
            return Err(Failed::usage(format!(
                "--nodes: \"{word}\" {fault}: write one name or IP address for each machine, as in db1,db2,db3"
            )));
        }
        hosts.push(host);
    }
    Ok(hosts)
}

fn warn(warnings: &[impl ToString]) {
    for warning in warnings {
        say(format_args!("warning: {}", warning.to_string().trim()));
    }
}
