//! `config init --nodes` and `config add`: make all that a secure cluster's machines need.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_client::new_token;
use quorate_node::exposure::JOIN_TOKEN;
use quorate_protocol::hex::hex;
use quorate_protocol::types::NodeId;
use quorate_tools::files::LOCAL_CONFIG;
use serde_json::json;

use super::certs::{certify, create_ca};
use super::machine_folders::{Machine, folder_of, write};
use crate::cli::args::{Common, InitArgs};
use crate::cli::shared::config_file::{is_there, load};
use crate::cli::shared::output::{Failed, exit, print_line, warn};
use crate::cli::shared::tls_and_token::ADMIN_TOKEN;
use crate::config::multi_machine::{
    FIRST_TOKEN_FILE, SECRET_FILE, for_machines, host_of, is_local, node_section, normal_host,
};
use crate::config::{Config, host_fault, read_text};

/// What the admin's folder holds, apart from the configuration and the machines' folders.
const ADMINS_FILES: [&str; 5] = ["certs", SECRET_FILE, ADMIN_TOKEN, FIRST_TOKEN_FILE, JOIN_TOKEN];

/// Makes the configuration's folder the admin's, with a folder for each machine in it.
pub(super) fn init(common: &Common, args: &InitArgs) -> Result<(), Failed> {
    if !common.set.is_empty() {
        return Err(Failed::usage("`config init` does not store --set: edit the file afterwards"));
    }
    let hosts = hosts(&args.nodes, Vec::new())?;
    let file = common.config.as_deref().unwrap_or(Path::new(LOCAL_CONFIG));
    let folder = folder_of(file);
    let names = || ADMINS_FILES.into_iter().chain(hosts.iter().map(String::as_str));
    let mut targets: Vec<_> = names().map(|name| file.with_file_name(name)).collect();
    targets.push(file.to_owned());
    if let Some(taken) = targets.iter().rfind(|target| is_there(target)) {
        let text = format!("{} already exists: nothing was written", taken.display());
        return Err(Failed::new(exit::CONFIG, "config", text));
    }
    // All is made aside first, so that a failure leaves no half of a cluster.
    let failed = |error| Failed::file(&file.to_string_lossy(), &error);
    let aside = tempfile::Builder::new().prefix(".quorate-").tempdir_in(folder).map_err(failed)?;
    fill(common, aside.path(), &for_machines(&args.name, &hosts))?;
    for (name, target) in names().chain([LOCAL_CONFIG]).zip(&targets) {
        std::fs::rename(aside.path().join(name), target).map_err(failed)?;
    }
    if common.json() {
        return print_line(json!({"files": targets}));
    }
    print_line(format_args!(
        "{} is written, with a folder for each machine: {}\n\
         Keep certs/ca.key and {ADMIN_TOKEN} on this machine, and secret. Next: quorate config push",
        file.display(),
        hosts.join(", ")
    ))
}

fn fill(common: &Common, folder: &Path, text: &str) -> Result<(), Failed> {
    let (admin, hash) = new_token()?;
    for (name, line, mode) in [
        (SECRET_FILE, hex(&new_token()?.1), 0o600),
        (JOIN_TOKEN, new_token()?.0, 0o600),
        (ADMIN_TOKEN, admin, 0o600),
        (FIRST_TOKEN_FILE, format!("sha256:{}", hex(&hash)), 0o644),
    ] {
        write(&folder.join(name), format!("{line}\n").as_bytes(), mode)?;
    }
    let config = parse(common, text, folder)?;
    let file = folder.join(LOCAL_CONFIG);
    write(&file, text.as_bytes(), 0o644)?;
    create_ca(&config)?;
    config.nodes.iter().try_for_each(|node| certify(&config, node))?;
    Machine::chosen(&config, &file, &[])?.iter().try_for_each(Machine::write_folder)
}

/// Lists one more machine. The cluster learns of it by `member add`.
pub(super) fn add(common: &Common, word: &str) -> Result<(), Failed> {
    let file = common.config_file();
    let old = load(common)?;
    let listed = old.nodes.iter().map(|node| host_of(&node.peer_advertise)).collect();
    let host = hosts(&[word.to_owned()], listed)?.pop().expect("one host was given");
    let id = unused_id(&old);
    let text = read_text(file).map_err(|it| Failed::new(exit::CONFIG, "config", it.to_string()))?;
    let text = format!("{}\n{}", text.trim_end(), node_section(id, &host));
    let config = parse(common, &text, folder_of(file))?;
    let node = config.node(id).map_err(Failed::usage)?;
    if config.tls.mode != "off" {
        certify(&config, node)?;
    }
    write(file, text.as_bytes(), 0o644)?;
    Machine::chosen(&config, file, &[])?.iter().try_for_each(Machine::write_folder)?;
    let (client, peer) = (&node.client_advertise, &node.peer_advertise);
    if common.json() {
        return print_line(json!({"id": id, "client": client, "peer": peer, "folder": host}));
    }
    print_line(format_args!(
        "{host} is node {id}, and has its folder. Next: quorate config push, and then \
         quorate member add {id} --client {client} --peer {peer}"
    ))
}

/// The next id that has never had a certificate. That of a removed node is still valid, and would
/// pass as the new node's.
fn unused_id(config: &Config) -> NodeId {
    let certificate = &config.tls.peer_cert;
    let was_used = |id| certificate.contains("{id}") && config.file(certificate, id).exists();
    let highest = config.nodes.iter().map(|node| node.id.0).max().unwrap_or(0);
    (highest + 1..).map(NodeId).find(|id| !was_used(*id)).expect("the ids never end")
}

/// Checks a new configuration as a node would.
fn parse(common: &Common, text: &str, folder: &Path) -> Result<Config, Failed> {
    let checked = Config::parse("the new file", text, folder, &BTreeMap::new(), &[], None);
    let (config, warnings) = checked.map_err(|errors| Failed::usage(errors.to_string()))?;
    warnings.iter().for_each(|warning| warn(common.json(), warning.to_string().trim()));
    Ok(config)
}

/// Validates the names of new machines, and appends them to `hosts`.
fn hosts(words: &[String], mut hosts: Vec<String>) -> Result<Vec<String>, Failed> {
    let is_alone = words.len() + hosts.len() == 1;
    for word in words {
        let host = normal_host(word.trim());
        let is_of_file = ADMINS_FILES.contains(&host.as_str()) || host == LOCAL_CONFIG;
        let fault = host_fault(&host)
            .or(host.parse::<u64>().is_ok().then_some("is a number"))
            .or(host.starts_with(['-', '.']).then_some("is not a host name"))
            .or(is_of_file.then_some("is the name of one of the cluster's files"))
            .or(hosts.contains(&host).then_some("appears twice"))
            .or((!is_alone && is_local(&host)).then_some("cannot be reached from another machine"));
        if let Some(fault) = fault {
            return Err(Failed::usage(format!(
                "\"{word}\" {fault}: write one name or IP address for each machine, as in --nodes db1,db2,db3"
            )));
        }
        hosts.push(host);
    }
    Ok(hosts)
}
