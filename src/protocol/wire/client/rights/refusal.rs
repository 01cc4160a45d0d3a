//! The words of a refusal. For a token, they name the flags of `quorate token` that give the missing
//! right, and a queue, lock or election instead of its keys.

use bytes::Bytes;

use super::{Need, ResourceKind, SHOWN_BYTES, shown, shown_range};
use crate::wire::client::{ErrorCode, Failure, Grant, KeyRange, Role};

/// The refusal for one of etcd's users.
pub(super) fn of_user(name: &str, need: &Need) -> Failure {
    let mut text = format!("user {} may not {}", shown(name.as_bytes()), action(need));
    if let Need::Role(role) = need {
        text = format!("{text}: it needs the role {}", role.as_str());
    }
    Failure::new(ErrorCode::PermissionDenied, text)
}

/// The refusal for the token `name`, whose grant does not meet `need`.
pub(super) fn of_token(grant: &Grant, name: &str, need: &Need) -> Failure {
    let resource = resource_of(need);
    let action = resource.map_or_else(
        || action(need),
        |(kind, name)| {
            let verb = if need.role() == Role::Reader { "read" } else { "use" };
            format!("{verb} the {} {}", kind.as_str(), shown(name))
        },
    );
    let mut flags = Vec::new();
    if !grant.role.includes(need.role()) {
        flags.push(format!("--role {}", need.role().as_str()));
    }
    let has_keys = covers(grant.prefixes.clone(), need);
    let remedy = if !has_keys && start_of(need).is_empty() {
        "a token for all keys, without `--prefix`".to_owned()
    } else {
        flags.extend((!has_keys).then(|| match resource {
            Some((kind, name)) => format!("--{} {}", kind.as_str(), word(name).unwrap_or("NAME")),
            None => prefix_flag(need),
        }));
        format!("`{}` (see `quorate token grant`)", flags.join(" "))
    };
    let text = format!("{} may not {action}: it needs {remedy}", grant.named(name));
    Failure::new(ErrorCode::PermissionDenied, text)
}

fn action(need: &Need) -> String {
    match need {
        Need::ReadKey(key) => format!("read {}", shown(key)),
        Need::WriteKey(key) => format!("write {}", shown(key)),
        Need::Read(keys) => format!("read {}", shown_range(keys)),
        Need::Write(keys) if *keys == KeyRange::all() => {
            "do this, which affects all keys".to_owned()
        }
        Need::Write(keys) => format!("write {}", shown_range(keys)),
        Need::Queue(Role::Reader, name) => format!("read the queue {}", shown(name.as_bytes())),
        Need::Queue(_, name) => format!("use the queue {}", shown(name.as_bytes())),
        Need::Role(_) => "do this".to_owned(),
    }
}

fn start_of(need: &Need) -> &[u8] {
    match need {
        Need::ReadKey(key) | Need::WriteKey(key) => key,
        Need::Read(keys) | Need::Write(keys) => keys.start(),
        Need::Queue(_, name) => name.as_bytes(),
        Need::Role(_) => &[],
    }
}

/// Whether these entries of a grant cover the keys of a need.
fn covers(prefixes: Vec<Bytes>, need: &Need) -> bool {
    Grant { role: Role::Admin, prefixes }.meets(need)
}

/// The queue, lock or election whose grant covers the keys of a need.
fn resource_of(need: &Need) -> Option<(ResourceKind, &[u8])> {
    if let Need::Queue(_, name) = need {
        return Some((ResourceKind::Queue, name.as_bytes()));
    }
    let (kind, path) = ResourceKind::ALL.into_iter().find_map(|kind| {
        Some((kind, start_of(need).strip_prefix(kind.as_str().as_bytes())?.strip_prefix(b"/")?))
    })?;
    let path_to_slash = |at: usize| path.get(..at).filter(|_| path.get(at) == Some(&b'/'));
    // The shortest name comes first, because an item's key could also be a nested queue's counter.
    let mut names = (0..=ResourceKind::NAME_BYTES).filter_map(path_to_slash).chain([path]);
    let name = names.find(|name| kind.only(name).is_some_and(|only| covers(vec![only], need)))?;
    Some((kind, name))
}

/// The flag for the folder that has the keys of a need.
fn prefix_flag(need: &Need) -> String {
    let start = start_of(need);
    let separator = start.iter().rposition(|byte| matches!(byte, b'/' | b':'));
    let (flag, prefix) = match separator.and_then(|at| start.get(..=at)) {
        Some(folder) => ("--prefix", folder),
        None => ("--partial-prefix", start),
    };
    match word(prefix).filter(|_| covers(vec![Bytes::copy_from_slice(prefix)], need)) {
        Some(prefix) => format!("{flag} {prefix}"),
        None => "--prefix PREFIX".to_owned(),
    }
}

/// The bytes as text, if an admin can paste them into a shell. Any client can choose them.
fn word(bytes: &[u8]) -> Option<&str> {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"/:._-".contains(byte);
    let is_word = bytes.len() <= SHOWN_BYTES && !bytes.starts_with(b"-");
    str::from_utf8(bytes).ok().filter(|_| is_word && bytes.iter().all(is_plain))
}
