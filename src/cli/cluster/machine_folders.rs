//! `config sync` and `config push`: give each machine the files that its node reads, and no others.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::process::{Command, Stdio};

use quorate_node::exposure::JOIN_TOKEN;
use quorate_tools::files::LOCAL_CONFIG;
use serde_json::json;

use super::certs::write_one;
use crate::cli::args::Common;
use crate::cli::shared::config_file::load;
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::config::keys::{KEYS, Kind};
use crate::config::multi_machine::{host_of, normal_host};
use crate::config::{Config, Node};

/// The keys that name a file, although their kind is a text.
const OTHER_FILES: [&str; 2] = ["cluster.secret_file", "cluster.other_secret_file"];

/// Unpacks beside the files in use, and then renames, because a running node reads them every second.
const UNPACK: &str = "set -e; umask 022; mkdir -p /etc/quorate; cd /etc/quorate; \
    new=$(mktemp -d .push-XXXXXX); trap 'rm -r $new' EXIT; tar -x --no-same-owner -C $new; \
    chgrp -R quorate $new; chmod -R g+rX $new; (cd $new; find . -type f) | while read -r file; \
    do mkdir -p \"${file%/*}\"; mv \"$new/$file\" \"$file\"; done";

/// A machine of the configuration.
pub(super) struct Machine {
    host: String,
    folder: PathBuf,
    /// The original of each of its files, by the path in its folder.
    files: BTreeMap<PathBuf, PathBuf>,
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
            let new = Self { folder: file.with_file_name(&host), host: host.clone(), files };
            all.entry(host).or_insert(new).files.extend(files_of(config, node));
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

    /// Returns whether all files have arrived. ssh and tar print their own errors.
    fn send(&self) -> io::Result<bool> {
        let mut tar = Command::new("tar");
        tar.args(["-c", "-f", "-", "--"]).args(self.files.keys()).current_dir(&self.folder);
        let mut tar = tar.stdout(Stdio::piped()).spawn()?;
        let archive = tar.stdout.take().expect("it is piped");
        let sent = Command::new("ssh").args([&self.host, UNPACK]).stdin(archive).status();
        Ok(tar.wait()?.success() & sent?.success())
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
        let has_arrived = machine.send().map_err(|error| Failed::file("tar or ssh", &error))?;
        if has_arrived && !common.json() {
            print_line(format_args!("{}: /etc/quorate is up to date", machine.host))?;
        }
        if has_arrived { &mut sent } else { &mut missed }.push(machine.host);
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
    let machines = Machine::chosen(&load(common)?, common.config_file(), hosts)?;
    machines.iter().try_for_each(Machine::write_folder)?;
    Ok(machines)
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
