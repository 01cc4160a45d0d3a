//! The table of all configuration keys, with type, default, range and description. It drives
//! parsing, range errors, suggestions, `config explain`, `config print` and the shipped file.

mod table;

pub use table::KEYS;

/// The highest value of `limits.key_bytes`. Any node can store and pass on a key of this length.
pub const LONGEST_KEY_BYTES: u64 = 64 << 10;

/// One configuration key.
#[derive(Debug)]
pub struct Key {
    /// The full name, `section.key`.
    pub name: &'static str,
    /// The type of the value, and its default.
    pub kind: Kind,
    /// The key's purpose, and the reason for its default.
    pub doc: &'static str,
    /// When a new value takes effect.
    pub change: Change,
    /// Whether all members need the same value, because otherwise the outcome of a request depends
    /// on the node that leads or serves. Nodes report such values, so they must not be secret.
    pub must_agree: bool,
    /// What applies while the key is not set.
    pub unset: Unset,
}

/// When a key's new value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// The value is fixed for the cluster's life.
    Never,
    /// At the node's next start.
    Restart,
    /// A running node can take it, or only an empty node reads it.
    WithoutRestart,
}

/// What applies while a key is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unset {
    /// The default of its [`Kind`], if that has one. Setting the key to that changes nothing.
    Default,
    /// That default, lowered to fit the node's memory.
    FitsMemory,
    /// Something that no value expresses, in these words.
    Means(&'static str),
}

impl Key {
    /// The value, as TOML, that has the same effect as leaving the key out, if there is one.
    #[must_use]
    pub fn default_text(&self) -> Option<String> {
        self.kind.default_text().filter(|_| self.unset == Unset::Default)
    }

    /// Says what applies while the key is not set.
    #[must_use]
    pub fn describe_default(&self) -> String {
        match (self.unset, self.kind.default_text()) {
            (_, None) => "unset by default".to_owned(),
            (Unset::Default, Some(value)) => format!("default {value}"),
            (Unset::FitsMemory, Some(most)) => {
                format!("unset by default: it follows the node's memory, up to {most}")
            }
            (Unset::Means(words), Some(_)) => format!("unset by default: {words}"),
        }
    }
}

/// The type of a key's value, and its default.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// An integer with a range and a unit.
    Integer {
        /// The default.
        default: u64,
        /// The minimum.
        min: u64,
        /// The maximum.
        max: u64,
        /// The unit, such as "bytes".
        unit: &'static str,
    },
    /// `true` or `false`.
    Bool(bool),
    /// One of the listed words. The first is the default.
    Choice(&'static [&'static str]),
    /// A list of strings, empty by default.
    List,
    /// A file path and its default. `{id}` is replaced by the node's id, so that all nodes can
    /// share one configuration.
    File(&'static str),
    /// A version number and its default.
    Version(&'static str),
    /// A string without a default.
    Text {
        /// Whether the key may be omitted.
        optional: bool,
    },
}

/// The most threads for clients. Each has its own connection to the leader, and its own sessions.
pub const MOST_THREADS: u64 = 16;

/// The keys of a `[[node]]`.
pub const NODE_KEYS: &[(&str, &str)] = &[
    ("id", "1 to 65_535, unique. Never changes."),
    ("client", "host:port where clients are served: websocket sessions and HTTP."),
    (
        "peer",
        "host:port where the other nodes are served. In both, 0.0.0.0 is all of IPv4, and [::] adds IPv6.",
    ),
    ("data_dir", "Where this node keeps its log; relative to this file. Never changes."),
    ("client_advertise", "The address that clients connect to, if it differs from `client`."),
    ("peer_advertise", "The address that other nodes connect to, if it differs from `peer`."),
    (
        "dial",
        "{ 2 = \"host:port\" }: this node reaches node 2 through another address, such as a proxy.",
    ),
    ("insecure_listen", "Set to true to allow listening on all addresses without encryption."),
    (
        "priority",
        "0 (default) to 65_535. Leadership moves to the healthy voter with the highest priority.",
    ),
];

/// Keys that tune the node's own queues and files. They are accepted and explained
/// like all others, but config.toml leaves them out, because an operator has no reason to change them.
pub const INTERNAL: [&str; 11] = [
    "raft.memory_bytes",
    "raft.batch_entries",
    "raft.batch_bytes",
    "raft.inflight_batches",
    "raft.inflight_bytes",
    "raft.apply_bytes",
    "storage.segment_bytes",
    "storage.preallocate_bytes",
    "storage.sled_cache_bytes",
    "limits.batch",
    "limits.peer_queue_bytes",
];

/// Sections and keys reserved for later versions. They get their own error, unlike typos.
pub const LATER: &[&str] = &[
    "auth",
    "gateway",
    "grpc",
    "resp",
    "ui",
    "backup",
    "lease",
    "storage.quota_warn_percent",
    "limits.message_depth",
    "log.slow_request_ms",
    "metrics.listen",
    "node.labels",
];

/// Looks up a key by its full name. A key of a `[jwt.NAME]` is found as that of `[jwt]`.
#[must_use]
pub fn find(name: &str) -> Option<&'static Key> {
    let named = crate::jwt::split_named(name);
    let name = named.as_ref().map_or(name, |(_, key)| key);
    KEYS.iter().find(|key| key.name == name)
}

/// The name most similar to `wrong`, if any is similar enough.
pub fn nearest<'a>(wrong: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    // Ignore the section, because a shared prefix would make all its keys look similar.
    let own = |name: &'a str| name.rsplit('.').next().unwrap_or(name);
    let wrong = wrong.rsplit('.').next().unwrap_or(wrong).to_owned();
    names
        .map(|name| (strsim::jaro_winkler(&wrong, own(name)), name))
        .filter(|(likeness, _)| *likeness > 0.8)
        .max_by(|(a, _), (b, _)| a.total_cmp(b))
        .map(|(_, name)| name)
}

impl Kind {
    /// Describes the allowed values.
    #[must_use]
    pub fn describe(&self) -> String {
        match self {
            Kind::Integer { unit, min, max, .. } if *max == u64::MAX => {
                format!("an integer, {unit}, at least {min}")
            }
            Kind::Integer { unit, min, max, .. } => format!("an integer, {unit}, {min} to {max}"),
            Kind::Bool(_) => "true or false".to_owned(),
            Kind::Choice(words) => {
                let words: Vec<String> = words.iter().map(|word| format!("\"{word}\"")).collect();
                words.join(", ")
            }
            Kind::List => "a list of strings".to_owned(),
            Kind::File(_) => "a file".to_owned(),
            Kind::Version(_) => "three numbers with dots, as a string".to_owned(),
            Kind::Text { .. } => "a string".to_owned(),
        }
    }

    fn default_text(&self) -> Option<String> {
        match self {
            Kind::Integer { default, .. } => Some(underscored(*default)),
            Kind::Bool(default) => Some(default.to_string()),
            Kind::Choice(words) => words.first().map(|word| format!("\"{word}\"")),
            Kind::List => Some("[]".to_owned()),
            Kind::File(default) | Kind::Version(default) => Some(format!("\"{default}\"")),
            Kind::Text { .. } => None,
        }
    }
}

/// Formats 1048576 as 1_048_576.
#[must_use]
pub fn underscored(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            out.push('_');
        }
        out.push(digit);
    }
    out
}
