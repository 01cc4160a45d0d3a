//! `config sync` and `config push`: give each machine the files that its node reads, and no others.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_actors::gateway::auth::login_token::hash_in;
use quorate_node::exposure::JOIN_TOKEN;
use quorate_protocol::hex::hex;
use quorate_tools::files::LOCAL_CONFIG;
use serde_json::json;

use super::certs::write_one;
use crate::cli::args::Common;
use crate::cli::shared::config_file::load;
use crate::cli::shared::output::{Failed, exit, print_line, warn};
use crate::cli::shared::tls_and_token::ADMIN_TOKEN;
use crate::cli::shared::token_file;
use crate::config::keys::{KEYS, Kind};
use crate::config::multi_machine::{FIRST_TOKEN_FILE, host_of, normal_host};
use crate::config::{Config, Node};

/// The keys that name a file, although their kind is a text.
const OTHER_FILES: [&str; 2] = ["cluster.secret_file", "cluster.other_secret_file"];

/// Unpacks beside the files in use, and then renames, because a running node reads them every second.
/// No rotation replaces all keys and certificates at once, so the machine is another cluster's if it has
/// some of these files, and all of them differ.
const UNPACK: &str = "set -e; umask 022; mkdir -p /etc/quorate; cd /etc/quorate; \
    new=$(mktemp -d .push-XXXXXX); trap 'rm -r $new' EXIT; tar -x --no-same-owner -C $new; \
    chgrp -R quorate $new; chmod -R g+rX $new; files=$(cd $new; find . -type f); \
    same=$(echo \"$files\" | while read -r file; do \
        if [ \"$file\" != ./config.toml ] && [ -e \"$file\" ]; then \
            cmp -s \"$file\" \"$new/$file\" && echo yes || echo no; fi; done); \
    case $same in *yes* | '') ;; *) exit 78 ;; esac; \
    echo \"$files\" | while read -r file; do mkdir -p \"${file%/*}\"; mv \"$new/$file\" \"$file\"; done";

/// What has become of a machine's files.
enum Delivery {
    Done,
    /// ssh or tar has printed the cause.
    Failed,
    OtherCluster,
}

/// A machine of the configuration.
pub(super) struct Machine {
    host: String,
    folder: PathBuf,
    /// The original of each of its files, by the path in its folder.
    files: BTreeMap<PathBuf, PathBuf>,
    /// The files that its node needs, and the admin's folder lacks.
    missing: Vec<String>,
}

impl Machine {
    /// The machines of the configuration in `file` that `hosts` names; all if it names none.
    pub(super) fn chosen(
        config: &Config,
        file: &Path,
        hosts: &[String],
    ) -> Result<Vec<Self>, Failed> {
        let mut all: BTreeMap<String, Self> = BTreeMap::new();
        for node in &config.nodes {
            let host = host_of(&node.peer_advertise);
            if host.starts_with(['-', '.']) || host.contains('/') {
                return Err(Failed::usage(format!(
                    "node {}: \"{host}\" is not a host name",
                    node.id
                )));
            }
            let files = [(LOCAL_CONFIG.into(), file.to_owned())].into();
            let folder = file.with_file_name(&host);
            let new = Self { folder, host: host.clone(), files, missing: Vec::new() };
            let machine = all.entry(host).or_insert(new);
            machine.files.extend(files_of(config, node));
            machine.missing.extend(missing_files(config, node));
        }
        let hosts: Vec<_> = hosts.iter().map(|host| normal_host(host)).collect();
        if let Some(unknown) = hosts.iter().find(|host| !all.contains_key(*host)) {
            let known = Vec::from_iter(all.into_keys()).join(", ");
            let text = format!("{} has no machine {unknown} (it has {known})", config.name());
            return Err(Failed::usage(text));
        }
        Ok(all.into_values().filter(|it| hosts.is_empty() || hosts.contains(&it.host)).collect())
    }

    pub(super) fn write_folder(&self) -> Result<(), Failed> {
        self.files.iter().try_for_each(|(name, original)| {
            let failed = |error| Failed::file(&original.to_string_lossy(), &error);
            let mode = original.metadata().map_err(failed)?.mode() & 0o644;
            write(&self.folder.join(name), &std::fs::read(original).map_err(failed)?, mode)
        })
    }

    fn send(&self) -> io::Result<Delivery> {
        let mut tar = Command::new("tar");
        tar.args(["-c", "-f", "-", "--"]).args(self.files.keys()).current_dir(&self.folder);
        let mut tar = tar.stdout(Stdio::piped()).spawn()?;
        let archive = tar.stdout.take().expect("it is piped");
        let sent = Command::new("ssh").args([&self.host, UNPACK]).stdin(archive).status();
        Ok(match (tar.wait()?.success(), sent?.code()) {
            (true, Some(0)) => Delivery::Done,
            (true, Some(exit::CONFIG)) => Delivery::OtherCluster,
            _ => Delivery::Failed,
        })
    }
}

/// The files that a node reads from the configuration's folder. Those elsewhere are the owner's job.
fn files_of(config: &Config, node: &Node) -> Vec<(PathBuf, PathBuf)> {
    let keys = KEYS.iter().filter(|key| matches!(key.kind, Kind::File(_))).map(|key| key.name);
    let named = keys.chain(OTHER_FILES).map(|key| config.text(key)).chain([JOIN_TOKEN.to_owned()]);
    let named = named.chain(config.jwt.values().map(|issuer| issuer.keys.clone()));
    let is_inside = |part: Component<'_>| matches!(part, Component::Normal(_) | Component::CurDir);
    let both = |name: String| {
        (PathBuf::from(name.replace("{id}", &node.id.to_string())), config.file(&name, node.id))
    };
    named
        .map(both)
        .filter(|(name, file)| name.components().all(is_inside) && file.is_file())
        .collect()
}

/// These may also be made on the machine itself, so their absence is not an error.
fn missing_files(config: &Config, node: &Node) -> Vec<String> {
    let tls = &config.tls;
    let mut needed = Vec::new();
    if tls.client_mode() != "off" {
        needed.extend([&tls.ca, &tls.client_cert, &tls.client_key].map(String::as_str));
    }
    if tls.peer_mode() != "off" {
        needed.extend([&tls.peer_cert, &tls.peer_key].map(String::as_str));
    }
    if !config.cluster.first_token_file.is_empty() {
        needed.extend([config.cluster.first_token_file.as_str(), JOIN_TOKEN]);
    }
    let files = needed.into_iter().filter(|name| Path::new(name).is_relative());
    let files = files.map(|name| config.file(name, node.id)).filter(|file| !file.exists());
    files.map(|file| file.display().to_string()).collect()
}

/// Runs `quorate config sync`.
pub(super) fn sync(common: &Common, hosts: &[String]) -> Result<(), Failed> {
    let machines = refreshed(common, hosts)?;
    if common.json() {
        return print_line(
            json!({"folders": Vec::from_iter(machines.iter().map(|it| &it.folder))}),
        );
    }
    machines.iter().try_for_each(|it| print_line(it.folder.display()))
}

/// Runs `quorate config push`. A machine that is down does not keep the others from their files.
pub(super) fn push(common: &Common, hosts: &[String]) -> Result<(), Failed> {
    let (mut sent, mut missed) = (Vec::new(), Vec::new());
    for machine in refreshed(common, hosts)? {
        let host = &machine.host;
        match machine.send().map_err(|error| Failed::file("tar or ssh", &error))? {
            Delivery::Done if common.json() => sent.push(machine.host),
            Delivery::Done => print_line(format_args!("{host}: /etc/quorate is up to date"))?,
            Delivery::Failed => missed.push(machine.host),
            Delivery::OtherCluster => {
                let text = format!(
                    "{host} has the keys of another cluster in /etc/quorate, and was not changed. \
                     Run this in that cluster's folder. If that cluster is gone for good, move \
                     /etc/quorate and /var/lib/quorate on {host} aside first"
                );
                return Err(Failed::new(exit::CONFIG, "config", text));
            }
        }
    }
    if !missed.is_empty() {
        let missed = missed.join(" ");
        let text = format!(
            "the files have not reached {missed}: check that ssh logs in there as root, and that \
             the package is installed. Then run: quorate config push {missed}"
        );
        return Err(Failed::new(exit::UNREACHABLE, "unreachable", text));
    }
    if common.json() { print_line(json!({"hosts": sent})) } else { Ok(()) }
}

fn refreshed(common: &Common, hosts: &[String]) -> Result<Vec<Machine>, Failed> {
    let config = load(common)?;
    let machines = Machine::chosen(&config, common.config_file(), hosts)?;
    if let Some((file, hash)) = outdated_first_token(&config, common.config_file()) {
        write(&file, hash.as_bytes(), 0o644)?;
    }
    for Machine { host, missing, .. } in machines.iter().filter(|it| !it.missing.is_empty()) {
        let text = format!("{host} needs files that are not here: {}", missing.join(", "));
        warn(common.json(), &text);
    }
    machines.iter().try_for_each(Machine::write_folder)?;
    Ok(machines)
}

/// The file with the first token's hash and its right text, if `admin.token` is another token by now. With
/// the old hash, a revoked token would be the admin of a store that begins without tokens.
pub(crate) fn outdated_first_token(config: &Config, file: &Path) -> Option<(PathBuf, String)> {
    let hashed = file.with_file_name(FIRST_TOKEN_FILE);
    let admin = token_file::read(&file.with_file_name(ADMIN_TOKEN)).ok()?;
    let hash = hash_in(&admin).filter(|_| config.cluster.first_token_file == FIRST_TOKEN_FILE)?;
    let old = token_file::read(&hashed).ok().and_then(|it| hash_in(&it));
    (old != Some(hash)).then(|| (hashed, format!("sha256:{}\n", hex(&hash))))
}

/// The folder that holds a file.
pub(super) fn folder_of(file: &Path) -> &Path {
    file.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Writes or replaces a file atomically.
pub(super) fn write(file: &Path, bytes: &[u8], mode: u32) -> Result<(), Failed> {
    write_one(file, bytes, mode, true)
        .map_err(|error| Failed::file(&file.to_string_lossy(), &error))
}
