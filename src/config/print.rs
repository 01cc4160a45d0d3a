//! Generates the output of `config explain` and `config print`, and the shipped config.toml.

use super::keys::{Change, INTERNAL, KEYS, Key, NODE_KEYS, find};
use super::{Config, Node};

/// Describes a key, or returns `None` if there is no such key.
#[must_use]
pub fn explain(name: &str) -> Option<String> {
    if let Some((key, doc)) = NODE_KEYS.iter().find(|(key, _)| name == format!("node.{key}")) {
        return Some(format!("node.{key}\n{doc}\n"));
    }
    let key = find(name)?;
    let change = match key.change {
        Change::Never => "never",
        Change::Restart => "with a restart",
        Change::WithoutRestart => "without a restart",
    };
    let (kind, default) = (key.kind.describe(), key.describe_default());
    Some(format!("{name}: {kind}, {default}        may change: {change}\n{}\n", purpose(key)))
}

fn purpose(key: &Key) -> String {
    format!("{}{}", key.doc, if key.must_agree { " Must be equal on all nodes." } else { "" })
}

/// Lists every key with its value, as a file that has the same effect. With `origin`, also shows
/// where each value was set.
#[must_use]
pub fn print(config: &Config, origin: bool) -> String {
    let mut out = String::new();
    for (name, key, set) in config.rows() {
        let Some(value) = set.map(|set| set.value.text()).or_else(|| key.default_text()) else {
            out.push_str(&format!("# {name} is {}\n", key.describe_default()));
            continue;
        };
        let from = set.map_or("default", |set| set.origin.as_str());
        let from = if origin { format!("    # {from}") } else { String::new() };
        out.push_str(&format!("{name} = {value}{from}\n"));
    }
    config.nodes.iter().for_each(|node| out.push_str(&table(node)));
    out
}

/// Formats a node as TOML, with an absolute path so that it can be loaded from any directory.
fn table(node: &Node) -> String {
    let quoted = |text: &str| toml::Value::from(text).to_string();
    let data_dir = std::path::absolute(&node.data_dir).unwrap_or_else(|_| node.data_dir.clone());
    let mut out = format!(
        "\n[[node]]\nid = {}\nclient = {}\npeer = {}\ndata_dir = {}\n",
        node.id,
        quoted(&node.client),
        quoted(&node.peer),
        quoted(&data_dir.to_string_lossy())
    );
    let own = [
        ("client_advertise", &node.client_advertise, &node.client),
        ("peer_advertise", &node.peer_advertise, &node.peer),
    ];
    for (name, advertised, listened) in own {
        if advertised != listened {
            out.push_str(&format!("{name} = {}\n", quoted(advertised)));
        }
    }
    if node.priority > 0 {
        out.push_str(&format!("priority = {}\n", node.priority));
    }
    if node.insecure_listen {
        out.push_str("insecure_listen = true\n");
    }
    for (to, address) in &node.dial {
        out.push_str(&format!("dial.{to} = {}\n", quoted(address)));
    }
    out
}

/// Generates the shipped config.toml: three local nodes with their data under `data`, and the other
/// keys as comments.
#[must_use]
pub fn shipped(data: &str) -> String {
    let mut out = String::from(
        "# Quorate: three nodes on this machine. The same file serves every node; --id picks one.\n\
         # Every value that is commented out is the default. Units are in the names, values are integers.\n\
         # `quorate config check` says what is wrong, `quorate config explain KEY` what a key means.\n\
         # Override a key with a variable (QUORATE__RAFT__HEARTBEAT_MS=50) or a flag (--set raft.heartbeat_ms=50).\n\
         # `quorate config print` also lists a few internal keys that this file leaves out.\n",
    );
    out.push_str(&nodes(data));
    let mut section = "";
    for key in KEYS.iter().filter(|key| !INTERNAL.contains(&key.name)) {
        let (part, name) = key.name.split_once('.').unwrap_or(("", key.name));
        if part != section {
            out.push_str(&format!("\n[{part}]\n"));
            section = part;
        }
        out.push_str(&described(key, name));
    }
    out
}

fn described(key: &Key, name: &str) -> String {
    let mut out = String::new();
    for line in wrapped(&format!("{} ({})", purpose(key), key.kind.describe())) {
        out.push_str(&format!("# {line}\n"));
    }
    let line = match (key.name, key.default_text()) {
        ("cluster.name", _) => "name = \"demo\"".to_owned(),
        ("raft.heartbeat_ms" | "raft.election_timeout_ms", Some(default)) => {
            format!("{name} = {default}")
        }
        (_, Some(default)) => format!("# {name} = {default}"),
        (_, None) => format!("# {name} is {}", key.describe_default()),
    };
    out + &line + "\n"
}

fn nodes(data: &str) -> String {
    let mut out = String::from(
        "\n# Start one with `quorate node --id 1`, or all three with `quorate cluster`.\n",
    );
    for id in 1..=3 {
        out.push_str(&format!(
            "[[node]]\nid = {id}\nclient = \"127.0.0.1:710{id}\"\npeer = \"127.0.0.1:720{id}\"\ndata_dir = \"{data}/n{id}\"\n\n"
        ));
    }
    out.push_str("# The keys of a node:\n");
    for (name, doc) in NODE_KEYS {
        out.push_str(&format!("#   {name:<17} {doc}\n"));
    }
    out
}

fn wrapped(text: &str) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split(' ') {
        let current = lines.last().map_or(0, String::len);
        if current > 0 && current + word.len() + 1 > 110 {
            lines.push(String::new());
        }
        if let Some(line) = lines.last_mut() {
            if !line.is_empty() {
                line.push(' ');
            }
            line.push_str(word);
        }
    }
    lines
}
