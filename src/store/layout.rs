//! The one table of the names in a data directory. `src/store/README.md` says what the files hold.
//!
//! A new file needs a row here. Without one, it stays behind when the store is replaced, and keeps
//! a restore from using the directory of a refused first start.

use std::path::{Path, PathBuf};

use self::Property::{Empty, FirstStart, Lasting, Locked, Private, Reopened, Store};

/// The file that says why a node must never serve its data again.
pub const FENCED: &str = "outlived";
/// Exists while every start has etcd's `--force-new-cluster`.
pub const FORCE_FLAG_SEEN: &str = "force-new-cluster-seen";

/// What is true of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Property {
    /// It belongs to the node's store, and moves away with it when that is replaced.
    Store,
    /// A directory with only such names may be from a first start that has stored nothing.
    FirstStart,
    /// A directory with only such names is empty, and a restore keeps them.
    Empty,
    /// It holds keys, values or users' names, so other users must not read it.
    Private,
    /// A running node never removes or replaces it.
    Lasting,
    /// A start opens it for writing.
    Reopened,
    /// A running node holds a lock on it.
    Locked,
}

/// A `*` at the end stands for any text. `NAME.new` is the next version of a small file.
const NAMES: &[(&str, &[Property])] = &[
    // Every node has these.
    ("LOCK", &[Store, FirstStart, Empty, Reopened, Locked]),
    ("identity.toml", &[Store, FirstStart]),
    ("peers.toml", &[Store, FirstStart]),
    ("first-start", &[Store, FirstStart]),
    ("level", &[Store, FirstStart]),
    ("applied", &[Store, FirstStart, Reopened]),
    ("log", &[Store, FirstStart, Private, Lasting]),
    ("log/sled/db", &[Lasting, Locked]),
    ("state", &[Store, FirstStart, Private, Lasting]),
    ("state/db", &[Locked]),
    ("events", &[Store, FirstStart, Private]),
    ("events.new", &[Store, FirstStart, Private]),
    ("last-heard", &[Store, FirstStart, Private]),
    ("last-heard.new", &[Store, FirstStart, Private]),
    ("reserve", &[Store, FirstStart]),
    ("reserve-inodes", &[Store, FirstStart]),
    ("trial", &[Store, FirstStart]),
    // These are left by damage, by a restore, or by a discarded first start.
    ("state.damaged-*", &[Store, Private]),
    ("state.wrong*", &[Store]),
    ("quarantine.toml", &[Store]),
    ("restoring", &[Store]),
    ("restored", &[Store]),
    ("log.discarded", &[Store, FirstStart]),
    // A node with etcd's flags has these. Its `config.toml` may also be the operator's own.
    (crate::etcd_member_file::NAME, &[Store, FirstStart]),
    (crate::etcd_member_file::MARKER_COPY, &[Store, FirstStart]),
    (FORCE_FLAG_SEEN, &[Store, FirstStart]),
    (FENCED, &[Store]),
    ("origin.json", &[Store]),
    ("fixtures", &[FirstStart]),
    ("config.toml", &[]),
    ("incoming", &[]),
    ("replacing", &[]),
    ("replaced-*", &[]),
    // These belong to an embedded node, to `quorate auth recover`, and to `mkfs`.
    ("ports", &[]),
    ("token-request*", &[]),
    ("token-answer", &[]),
    ("lost+found", &[FirstStart, Empty]),
];

/// The properties of a name; `None` if it is not in the table.
#[must_use]
pub fn properties(name: &str) -> Option<&'static [Property]> {
    let row = |name| NAMES.iter().find(|(pattern, _)| matches(pattern, name));
    row(name).or_else(|| row(name.strip_suffix(".new")?)).map(|(_, properties)| *properties)
}

/// Whether a name has a property.
#[must_use]
pub fn has(name: &str, property: Property) -> bool {
    properties(name).is_some_and(|properties| properties.contains(&property))
}

/// The paths in a directory that have a property. Those with a fixed name may not exist.
pub(crate) fn paths(dir: &Path, property: Property) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    for (pattern, _) in NAMES.iter().filter(|(_, properties)| properties.contains(&property)) {
        if pattern.ends_with('*') {
            let entries = dir.read_dir().into_iter().flatten().flatten();
            let found = entries.filter(|it| matches(pattern, &it.file_name().to_string_lossy()));
            paths.extend(found.map(|entry| entry.path()));
        } else {
            paths.push(dir.join(pattern));
        }
    }
    paths
}

fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}
