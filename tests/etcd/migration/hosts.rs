//! Members whose binary is etcd or Quorate, with the same flags and directories.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Finished, Running, free_addresses, run, split, unique_name, wait_until};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use tempfile::TempDir;

use super::etcd::restore_tool;
use crate::etcd::{Gateway, b64, quorate};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Binary {
    Etcd,
    Quorate,
}

pub(super) struct Host {
    process: Option<Running>,
    dir: TempDir,
    pub(super) name: String,
    pub(super) client: String,
    pub(super) peer: String,
    /// The `--initial-*` flags.
    pub(super) initial: String,
    /// Further flags. They override the others.
    pub(super) more: String,
}

impl Host {
    pub(super) fn new(name: &str) -> Self {
        let [client, peer] = free_addresses(2).try_into().unwrap();
        Self {
            process: None,
            dir: TempDir::new().unwrap(),
            name: name.to_owned(),
            client,
            peer: format!("http://{peer}"),
            initial: String::new(),
            more: String::new(),
        }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn shell(&self, script: &str) {
        run(Command::new("sh").args(["-ec", script]).current_dir(&self.dir)).success();
    }

    /// Like a terminal, this goes on after a command has failed.
    pub(super) fn paste(&self, script: &str) -> Finished {
        run(Command::new("sh").args(["-c", script]).current_dir(&self.dir))
    }

    pub(super) fn gateway(&self) -> Gateway {
        Gateway::at(&self.client)
    }

    pub(super) fn start(&mut self, binary: Binary) {
        match binary {
            // Otherwise each change of members waits for five seconds.
            Binary::Etcd => self.start_as(
                Command::new("etcd")
                    .args(split("--pre-vote --bcrypt-cost 4 --strict-reconfig-check=false")),
            ),
            Binary::Quorate => self.start_as(Command::new(quorate()).arg("etcd")),
        }
    }

    fn flags(&self) -> String {
        let Self { name, client, peer, initial, more, .. } = self;
        format!(
            "--name {name} --data-dir data --listen-client-urls http://{client} \
             --advertise-client-urls http://{client} --listen-peer-urls {peer} {initial} {more}"
        )
    }

    /// Runs Quorate to its end, with this member's flags and `more`.
    pub(super) fn ask(&self, more: &str) -> Finished {
        let flags = format!("etcd {} {more}", self.flags());
        run(Command::new(quorate()).args(split(&flags)).current_dir(&self.dir))
    }

    pub(super) fn start_as(&mut self, command: &mut Command) {
        let flags = self.flags();
        self.kill();
        let log = File::create(self.path("log")).unwrap();
        self.process =
            Some(Running::start(command.args(split(&flags)).current_dir(&self.dir).stderr(log)));
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap_or_default()
    }

    pub(super) fn runs(&mut self) -> bool {
        self.process.as_mut().is_some_and(|it| it.try_wait().unwrap().is_none())
    }

    /// Waits until the member serves or has exited, and returns which.
    pub(super) fn serves(&mut self) -> bool {
        let node = self.gateway();
        let is_healthy = || matches!(node.send("GET", "/health", ""), Ok((200, _)));
        wait_until("health or exit", || !self.runs() || is_healthy());
        self.runs()
    }

    /// Waits for Quorate to exit, because of its directory or its removal, with these words.
    #[track_caller]
    pub(super) fn refuses(&mut self, words: &str) {
        wait_until("exit", || !self.runs());
        let code = self.process.take().unwrap().wait().unwrap().code();
        assert!(
            matches!(code, Some(65 | 66)) && self.log().contains(words),
            "{code:?} {}",
            self.log()
        );
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    pub(super) fn stop(&mut self) {
        if self.runs() {
            kill_process(Pid::from_child(self.process.as_ref().unwrap()), Signal::TERM).unwrap();
            wait_until("exit", || !self.runs());
        }
    }

    /// Repeats a request until it succeeds.
    pub(super) fn insist(&self, path: &str, request: &Value) -> Value {
        let mut answer = None;
        wait_until(path, || {
            answer = self.attempt(path, request);
            answer.is_some()
        });
        answer.unwrap()
    }

    pub(super) fn attempt(&self, path: &str, request: &Value) -> Option<Value> {
        // Without a deadline, etcd waits forever for a change of members that was dropped.
        let answer = self.gateway().with("Grpc-Timeout", "3S").send(
            "POST",
            &format!("/v3{path}"),
            &request.to_string(),
        );
        answer.ok().filter(|(status, _)| *status == 200).map(|(_, body)| body)
    }

    /// Creates a key. A retry changes nothing.
    pub(super) fn create(&self, key: &str) {
        let is_missing = json!({"key": b64(key), "target": "CREATE", "create_revision": 0});
        let put = json!({"request_put": {"key": b64(key), "value": b64(key)}});
        self.insist("/kv/txn", &json!({"compare": [is_missing], "success": [put]}));
    }

    pub(super) fn entries(&self) -> Vec<Value> {
        self.insist("/kv/range", &super::everything(0))["kvs"]
            .as_array()
            .cloned()
            .unwrap_or_default()
    }

    pub(super) fn members(&self) -> Vec<Value> {
        self.insist("/cluster/member/list", &json!({}))["members"].as_array().unwrap().clone()
    }

    pub(super) fn id_at(&self, peer: &str) -> Option<u64> {
        self.members()
            .iter()
            .find(|it| it["peerURLs"][0] == peer)
            .map(|it| super::number(&it["ID"]))
    }

    pub(super) fn save(&self, file: &Path) {
        self.entries();
        self.etcdctl(&format!("snapshot save {}", file.display()));
    }

    pub(super) fn etcdctl(&self, command: &str) {
        self.shell(&format!("etcdctl --endpoints {} {command}", self.client));
    }
}

impl Drop for Host {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<_> = log.lines().collect();
            eprintln!("{}:\n{}", self.name, lines[lines.len().saturating_sub(12)..].join("\n"));
        }
    }
}

fn listed(hosts: &[Host]) -> String {
    hosts.iter().map(|it| format!("{}={}", it.name, it.peer)).collect::<Vec<_>>().join(",")
}

/// Each host's `--initial-*` flags for a new cluster of them all.
fn first_flags(hosts: &[Host]) -> Vec<String> {
    let shared =
        format!("--initial-cluster {} --initial-cluster-token {}", listed(hosts), unique_name());
    hosts.iter().map(|it| format!("{shared} --initial-advertise-peer-urls {}", it.peer)).collect()
}

/// Bootstrap members that have not started. With a peer certificate in `more`, their peer URLs have
/// TLS.
pub(super) fn bootstrap_members(size: usize, more: &str) -> Vec<Host> {
    let mut hosts: Vec<_> = (0..size).map(|at| Host::new(&format!("m{at}"))).collect();
    let has_tls = ["--peer-auto-tls", "--peer-cert-file"].iter().any(|flag| more.contains(flag));
    for host in hosts.iter_mut().filter(|_| has_tls) {
        host.peer = host.peer.replace("http", "https");
    }
    for (flags, host) in first_flags(&hosts).into_iter().zip(&mut hosts) {
        host.initial = flags;
        more.clone_into(&mut host.more);
    }
    hosts
}

/// Starts the members that do not run, and waits until all serve.
#[track_caller]
pub(super) fn serve(hosts: &mut [Host], binary: Binary) {
    for host in &mut *hosts {
        if !host.runs() {
            host.start(binary);
        }
    }
    assert!(hosts.iter_mut().all(Host::serves), "a member has exited");
}

pub(super) fn stop(hosts: &mut [Host]) {
    std::thread::scope(|scope| hosts.iter_mut().for_each(|host| drop(scope.spawn(|| host.stop()))));
}

/// Waits until each host lists exactly these hosts, as voters with their names.
pub(super) fn wait_for_members(hosts: &[Host]) {
    let wanted: BTreeSet<_> =
        hosts.iter().map(|it| json!([it.name, [it.peer], null]).to_string()).collect();
    let row = |it: &Value| json!([it["name"], it["peerURLs"], it["isLearner"]]).to_string();
    for host in hosts {
        wait_until("list of members", || wanted == host.members().iter().map(row).collect());
    }
}

/// Adds a member at the first host, and starts it.
pub(super) fn add(hosts: &mut Vec<Host>, mut new: Host, binary: Binary) {
    wait_until("new member", || {
        hosts[0].attempt("/cluster/member/add", &json!({"peerURLs": [new.peer]}));
        hosts.iter().all(|it| it.id_at(&new.peer).is_some())
    });
    let Host { name, peer, .. } = &new;
    new.initial = format!(
        "--initial-cluster {},{name}={peer} --initial-advertise-peer-urls {peer} --initial-cluster-state existing",
        listed(hosts)
    );
    hosts.push(new);
    serve(hosts, binary);
    wait_for_members(hosts);
}

pub(super) fn remove(hosts: &mut Vec<Host>, at: usize) -> Host {
    let mut removed = hosts.remove(at);
    wait_until("removal", || {
        let id = hosts[0].id_at(&removed.peer);
        id.map(|id| hosts[0].attempt("/cluster/member/remove", &json!({"ID": id}))).is_none()
    });
    removed.kill();
    wait_for_members(hosts);
    removed
}

/// Restores a snapshot on each host into `restored`, and runs `script` to put that in place.
pub(super) fn restore(hosts: &mut [Host], snapshots: &[&Path], script: &str) {
    let each = first_flags(hosts).into_iter().zip(snapshots.iter().cycle());
    for ((flags, snapshot), host) in each.zip(hosts) {
        host.kill();
        host.shell(&format!(
            "rm -rf restored; {} snapshot restore {} --name {} --data-dir restored {flags}; {script}",
            restore_tool(),
            snapshot.display(),
            host.name
        ));
    }
}

/// The two ways in which runbooks put a restored directory in place.
pub(super) const WHOLE: &str = "rm -rf data; mv restored data";
pub(super) const ONLY_MEMBER: &str = "rm -rf data/member; mv restored/member data/";
