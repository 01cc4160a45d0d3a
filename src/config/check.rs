//! Checks beyond type and range: addresses, paths, and values that contradict each other.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::ops::Range;
use std::path::{Component, Path, PathBuf};

use quorate_net::address_of;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Limits;

use super::diagnostics::{ConfigText, Problem};
use super::hosts::{host_fault, origin_fault};
use super::raw_config::{RawConfig, RawNode, Value};
use super::{Node, multi_machine, secrets};

/// Collects the problems of one configuration.
pub(super) struct Check<'a> {
    pub(super) source: &'a ConfigText<'a>,
    pub(super) folder: &'a Path,
    pub(super) read: &'a RawConfig,
    pub(super) problems: Vec<Problem>,
}

impl Check<'_> {
    fn number(&self, name: &str) -> u64 {
        match self.read.values.get(name).map(|set| &set.value) {
            Some(Value::Integer(number)) => *number,
            _ => super::default_integer(name),
        }
    }

    /// Records a problem with a key, at the place where the key was set.
    pub(super) fn key(&mut self, name: &str, what: String, help: String) {
        let set = self.read.get(name);
        let problem = match set.and_then(|set| set.span.clone()) {
            Some(span) => self.source.with_help(&span, what, help),
            None => {
                let place =
                    set.map_or_else(|| self.source.name.to_owned(), |set| set.origin.clone());
                Problem::new(place, &what, Some(&help))
            }
        };
        self.problems.push(problem);
    }

    fn at(&mut self, span: &Range<usize>, what: String, help: &str) {
        self.problems.push(self.source.with_help(span, what, help.to_owned()));
    }

    /// Records a problem with a node's field, at the line or environment variable that set it.
    fn field(&mut self, raw: &RawNode, field: &str, what: String, help: &str) {
        let span = raw.fields.get(field).map_or(&raw.span, |(_, span)| span);
        let mut problem = self.source.with_help(span, what, help.to_owned());
        if let Some(variable) = raw.variables.get(field) {
            problem.place = format!("environment {variable}");
        }
        self.problems.push(problem);
    }

    fn warn(&mut self, place: String, what: &str, help: &str) {
        self.problems.push(Problem { warning: true, ..Problem::new(place, what, Some(help)) });
    }

    /// Checks all keys outside `[[node]]`.
    pub(super) fn keys(&mut self) {
        let heartbeat = self.number("raft.heartbeat_ms");
        let election = self.number("raft.election_timeout_ms");
        if election < 3 * heartbeat {
            let what = format!(
                "raft.heartbeat_ms = {heartbeat} is too long for raft.election_timeout_ms = {election}"
            );
            let help = format!(
                "a follower would call an election after missing one heartbeat or two; use at most {}, or an election timeout of at least {}",
                election / 3,
                3 * heartbeat
            );
            let set = self.read.values.contains_key("raft.heartbeat_ms");
            self.key(
                if set { "raft.heartbeat_ms" } else { "raft.election_timeout_ms" },
                what,
                help,
            );
        }
        let ttl = self.number("session.ttl_ms");
        if ttl < 10 * election {
            let what = format!(
                "session.ttl_ms = {ttl} is too short for raft.election_timeout_ms = {election}"
            );
            let help =
                format!("a failover could end every session; use at least {}", 10 * election);
            self.key("session.ttl_ms", what, help);
        }
        let least = self.number("limits.key_bytes") + self.number("limits.value_bytes") + 65_536;
        let request = self.number("limits.request_bytes");
        if request < least {
            let what = format!(
                "limits.request_bytes = {request} is too small for the longest key and value"
            );
            let help = format!("use at least {least} (key_bytes + value_bytes + 65536)");
            self.key("limits.request_bytes", what, help);
        }
        let limits = Limits { request_bytes: request, ..Limits::default() };
        let transfer = limits.longest_transfer().as_millis();
        if transfer > u128::from(election) {
            let what = format!(
                "limits.request_bytes = {request} takes up to {transfer} ms to transfer: followers \
                 wait that long before they start an election, although raft.election_timeout_ms \
                 is only {election}"
            );
            let help = "this slows failover: lower the limit, or raise the election timeout";
            self.warn(self.source.name.to_owned(), &what, help);
        }
        if self.number("storage.preallocate_bytes") > self.number("storage.segment_bytes") {
            let what = "storage.preallocate_bytes is more than storage.segment_bytes".to_owned();
            self.key(
                "storage.preallocate_bytes",
                what,
                "use at most storage.segment_bytes".to_owned(),
            );
        }
        self.space();
        self.join();
        self.name();
        self.allowed("http.allowed_hosts", host_fault, "write each name alone, as db.example");
        self.allowed("http.allowed_origins", origin_fault, "write each as https://ui.example");
    }

    /// Warns about malformed entries of an allow list. They are not errors, because entries are
    /// compared literally and a malformed one admits nothing.
    fn allowed(&mut self, name: &str, fault: fn(&str) -> Option<&'static str>, help: &str) {
        let Some(set) = self.read.values.get(name) else { return };
        let Value::List(entries) = &set.value else { return };
        for (entry, fault) in entries.iter().filter_map(|entry| Some((entry, fault(entry)?))) {
            let what = format!("{name}: \"{entry}\" {fault}, and is compared literally");
            self.warn(set.origin.clone(), &what, help);
        }
    }

    /// Warns about malformed join addresses. Only a node's first start uses them, and it rejects
    /// them itself.
    fn join(&mut self) {
        let Some(Value::List(join)) = self.read.values.get("cluster.join").map(|set| &set.value)
        else {
            return;
        };
        for address in join {
            let bare = address.trim();
            let bare = bare.strip_prefix("https://").unwrap_or(bare);
            if let Err(why) = address_of(bare) {
                let what = format!("cluster.join has \"{address}\", which {why}");
                self.warn(self.source.name.to_owned(), &what, "write host:port");
            }
        }
    }

    /// Warns if the reserved disk space may not hold the writes that are accepted but not yet
    /// stored.
    fn space(&mut self) {
        let free = self.number("storage.min_free_bytes");
        let waits = self.number("raft.uncommitted_bytes");
        if free > 0 && free < 2 * waits {
            let what = format!(
                "storage.min_free_bytes = {free} is too small for raft.uncommitted_bytes = {waits}"
            );
            let help = format!(
                "the disk could be full before accepted writes are stored; use at least {}",
                2 * waits
            );
            self.warn(self.source.name.to_owned(), &what, &help);
        }
    }

    fn name(&mut self) {
        let Some(Value::Text(name)) = self.read.values.get("cluster.name").map(|set| &set.value)
        else {
            let place = format!("{}:1", self.source.name);
            let help = "write [cluster] and name = \"...\", so that nodes of different clusters \
                        refuse each other";
            self.problems.push(Problem::new(place, "cluster.name is missing", Some(help)));
            return;
        };
        let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if name.is_empty() || name.len() > 64 || !name.chars().all(allowed) {
            let what = format!("cluster.name = \"{name}\" cannot be a cluster's name");
            self.key("cluster.name", what, "use 1 to 64 characters from a-z, 0-9 and -".to_owned());
        }
    }

    pub(super) fn probe_address(&mut self) {
        let given = self.read.values.get("metrics.address").map(|set| &set.value);
        if let Some(Value::Text(address)) = given
            && address.parse::<std::net::SocketAddr>().is_err()
        {
            let what = format!("metrics.address = \"{address}\" is not an IP address with a port");
            self.key("metrics.address", what, "write it like \"0.0.0.0:7301\"".to_owned());
        }
    }

    /// Reads and validates the secret in the file that `key` names. Any user may run commands with a
    /// node's configuration, so the right to read the file matters only if the secret `is_needed`.
    pub(super) fn secret(&mut self, key: &'static str, is_needed: bool) -> Option<Vec<u8>> {
        let Some(Value::Text(file)) = self.read.values.get(key).map(|set| &set.value) else {
            return None;
        };
        let path = self.folder.join(file);
        let is_denied = |error: io::Error| error.kind() == io::ErrorKind::PermissionDenied;
        if !is_needed && File::open(&path).is_err_and(is_denied) {
            return None;
        }
        match secrets::read(&path) {
            Ok(secret) => Some(secret),
            Err(why) => {
                let what = if secrets::may_be_the_secret(file, self.folder) {
                    format!("{key} takes a file name, not the secret, and {why}")
                } else {
                    format!("{key} = \"{file}\" {why}")
                };
                let help = "make one: head -c 32 /dev/urandom | base64 > FILE && chmod 600 FILE";
                self.key(key, what, help.to_owned());
                None
            }
        }
    }

    /// Validates each node, then checks the nodes against each other.
    pub(super) fn nodes(&mut self) -> Vec<Node> {
        let raws = &self.read.nodes;
        if raws.is_empty() {
            let place = format!("{}:1", self.source.name);
            let help = "write one [[node]] with id, client, peer and data_dir for each node";
            self.problems.push(Problem::new(place, "there is no [[node]]", Some(help)));
        }
        let ids: Vec<i64> = raws.iter().filter_map(|raw| raw.id.as_ref().map(|id| id.0)).collect();
        let nodes: Vec<Node> = raws.iter().filter_map(|raw| self.node(raw, &ids)).collect();
        self.duplicates(raws);
        if nodes.len() > 1 && nodes.len().is_multiple_of(2) {
            let all = nodes.len();
            let spare = (nodes.len() - 1) / 2;
            let fewer = all - 1;
            let what = format!("{all} voters survive only as many failures as {fewer}: {spare}");
            self.warn(self.source.name.to_owned(), &what, "use an odd number of voters");
        }
        nodes
    }

    fn node(&mut self, raw: &RawNode, ids: &[i64]) -> Option<Node> {
        let id = match &raw.id {
            None => {
                self.at(
                    &raw.span,
                    "this node has no numeric id".to_owned(),
                    "add id = N, from 1 to 65535",
                );
                None
            }
            Some((id, span)) => match u16::try_from(*id) {
                Ok(good) if good > 0 => Some(NodeId(u64::from(good))),
                _ => {
                    self.at(span, format!("[[node]] id {id} is out of range"), "use 1 to 65535");
                    None
                }
            },
        };
        let mut addresses = Vec::new();
        for field in ["client", "peer"] {
            addresses.push(self.listen(raw, field));
        }
        let advertised: Vec<Option<String>> =
            ["client", "peer"].into_iter().map(|field| self.advertise(raw, field)).collect();
        let data_dir = raw.fields.get("data_dir").map(|(dir, _)| self.folder.join(dir));
        if data_dir.is_none() {
            self.at(
                &raw.span,
                "this node has no data_dir".to_owned(),
                "add data_dir = \"data/nN\"",
            );
        }
        self.data_dir(raw);
        let dial = self.dial(raw, ids);
        let priority = self.priority(raw);
        let [client, peer] = <[_; 2]>::try_from(addresses).ok()?;
        let [client_advertise, peer_advertise] = <[_; 2]>::try_from(advertised).ok()?;
        let client = client?;
        let peer = peer?;
        Some(Node {
            id: id?,
            client_advertise: client_advertise.unwrap_or_else(|| client.clone()),
            peer_advertise: peer_advertise.unwrap_or_else(|| peer.clone()),
            client,
            peer,
            data_dir: data_dir?,
            dial,
            insecure_listen: raw.insecure_listen,
            priority,
        })
    }

    fn priority(&mut self, raw: &RawNode) -> u16 {
        let Some((text, _)) = raw.fields.get("priority") else { return 0 };
        text.replace('_', "").parse().unwrap_or_else(|_| {
            let what = "priority is not an integer from 0 to 65535".to_owned();
            self.field(raw, "priority", what, "the default is 0, and the highest priority leads");
            0
        })
    }

    /// Rejects shell syntax in `data_dir`. No shell expands the path, so `~`, `$HOME`, quotes or
    /// spaces would create a new, empty store. An existing directory is allowed, because it may
    /// hold data.
    fn data_dir(&mut self, raw: &RawNode) {
        let Some((dir, _)) = raw.fields.get("data_dir") else { return };
        let is_stray = |c: char| c.is_whitespace() || "\"'`“”„‘’\u{feff}\u{200b}".contains(c);
        let help = if dir.trim().is_empty() {
            let help = "write data_dir = \"data/nN\"";
            return self.field(raw, "data_dir", "data_dir is empty".to_owned(), help);
        } else if dir.trim_matches(is_stray) != dir || dir.contains(" #") {
            "remove the quotes, spaces, line end or comment around the path"
        } else if dir.starts_with(['~', '$']) || dir.contains("/$") || dir.contains("${") {
            "write the whole path, as in /home/ann/quorate/n1"
        } else {
            return;
        };
        if !self.folder.join(dir).exists() {
            let what = format!("data_dir = {dir:?} would create a folder with literally that name");
            self.field(raw, "data_dir", what, help);
        }
    }

    /// Validates an address to listen on.
    fn listen(&mut self, raw: &RawNode, field: &str) -> Option<String> {
        let Some((address, _)) = raw.fields.get(field) else {
            let what = format!("this node has no {field} address");
            self.at(&raw.span, what, &format!("add {field} = \"host:port\""));
            return None;
        };
        let id = raw.id.as_ref().map_or("?".to_owned(), |id| id.0.to_string());
        if let Err(why) = address_of(address) {
            let what = format!("node {id}: {field} = \"{address}\" {why}");
            self.field(raw, field, what, "write host:port");
            return None;
        }
        if is_wildcard(address) {
            if !raw.insecure_listen {
                self.exposed(raw, field, &format!("node {id} listens on {address}"));
            }
            if !raw.fields.contains_key(&format!("{field}_advertise")) {
                let what = format!(
                    "node {id} listens on all addresses and does not say which one to dial"
                );
                self.field(raw, field, what, &format!("add {field}_advertise = \"host:port\""));
            }
        }
        Some(address.clone())
    }

    /// Checks that a wildcard address is encrypted.
    fn exposed(&mut self, raw: &RawNode, field: &str, listens: &str) {
        let tls = super::Tls::of(&super::Values(&self.read.values));
        if (if field == "client" { tls.client_mode() } else { tls.peer_mode() }) != "require" {
            let help = "every network of this machine would carry tokens and data as plain text. Use TLS or a private address, or set insecure_listen = true";
            self.field(raw, field, format!("{listens} without encryption"), help);
        }
    }

    fn advertise(&mut self, raw: &RawNode, field: &str) -> Option<String> {
        let name = format!("{field}_advertise");
        let (address, span) = raw.fields.get(&name)?;
        if let Err(why) = address_of(address) {
            self.field(raw, &name, format!("{name} = \"{address}\" {why}"), "write host:port");
        }
        if is_wildcard(address) {
            let what = format!("{name} = \"{address}\" makes every caller connect to itself");
            self.warn(self.source.place(span), &what, "write the address that others reach");
        }
        Some(address.clone())
    }

    fn dial(&mut self, raw: &RawNode, ids: &[i64]) -> BTreeMap<NodeId, String> {
        let own = raw.id.as_ref().map(|id| id.0);
        let mut dial = BTreeMap::new();
        for (to, address, span) in &raw.dial {
            let target: Option<i64> = to.parse().ok();
            if target.is_none_or(|target| !ids.contains(&target)) || target == own {
                let what = format!("dial names node {to}, which is not another node of this file");
                self.at(span, what, "its keys are ids of other nodes");
                continue;
            }
            if let Err(why) = address_of(address) {
                self.at(span, format!("dial.{to} = \"{address}\" {why}"), "write host:port");
            }
            if let Some(target) = target.and_then(|target| u64::try_from(target).ok()) {
                dial.insert(NodeId(target), address.clone());
            }
        }
        dial
    }

    /// Reports ids and addresses that appear twice, and data directories that appear twice on one
    /// machine.
    fn duplicates(&mut self, raws: &[RawNode]) {
        let mut seen: BTreeMap<(&str, String, Option<String>), usize> = BTreeMap::new();
        for raw in raws {
            let id =
                raw.id.iter().map(|(id, span)| (("[[node]] id", id.to_string(), None), None, span));
            let fields = raw.fields.iter().filter_map(|(field, (text, span))| {
                let kind = match field.as_str() {
                    "client" | "peer" => "address",
                    "data_dir" => "data_dir",
                    _ => return None,
                };
                // Normalize paths, so that different spellings compare equal.
                let text = if kind == "data_dir" { plain(text) } else { text.clone() };
                Some(((kind, text, multi_machine::scope(raw, field)), Some(field), span))
            });
            for (what, field, span) in id.chain(fields) {
                let (line, _) = self.source.position(span.start);
                if let Some(first) = seen.get(&what) {
                    let (kind, text, _) = what;
                    let what = format!("{kind} {text} appears twice (first at line {first})");
                    match field {
                        Some(field) => self.field(raw, field, what, "each node needs its own"),
                        None => self.at(span, what, "each node needs its own"),
                    }
                } else {
                    seen.insert(what, line);
                }
            }
        }
    }
}

fn plain(path: &str) -> String {
    let parts = Path::new(path).components().filter(|part| *part != Component::CurDir);
    parts.collect::<PathBuf>().display().to_string()
}

/// Whether an address is any spelling of the wildcard address. Host names need a DNS lookup, so
/// they are checked when the node starts.
fn is_wildcard(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(inner) => inner.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_unspecified()),
        None => is_zero(host),
    }
}

/// Whether getaddrinfo(3) parses `host` as 0.0.0.0. Like inet_aton(3), it accepts one to four
/// numbers in decimal, octal or hexadecimal.
fn is_zero(host: &str) -> bool {
    let zero = |part: &str| {
        let digits = part.strip_prefix("0x").or(part.strip_prefix("0X")).unwrap_or(part);
        !digits.is_empty() && digits.bytes().all(|digit| digit == b'0')
    };
    host.split('.').count() <= 4 && host.split('.').all(zero)
}
