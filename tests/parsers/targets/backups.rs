//! Backups, the log files of an archive, and whole archives.

use std::path::Path;

use bytes::Bytes;
use quorate_backup::archive::Goal;
use quorate_backup::archive::inspect::inspect;
use quorate_backup::encryption::Identities;
use quorate_backup::verified_source::Verified;
use quorate_backup::{BackupInput, Observer, Progress};
use quorate_client::download::exact_reader;
use quorate_core::log_feed::{Excerpt, FORMAT, Head, StateStamp};
use quorate_protocol::types::{ClusterId, Entry, Index, Payload};
use quorate_state::kv::backup::{MAGIC, Reader, Writer};
use quorate_state::kv::{Command, Outline, StateMachine};
use xxhash_rust::xxh3::xxh3_64;

use super::parts::{self, number, with_length};
use super::states::{STORE, history, last_state};
use super::{Target, Verdict};

/// A state reserves room for the keys that its header announces, up to a million.
const STATE_KIB: usize = 12 << 10;

/// Its parts are the head, and each record's name and value. The input may also be a whole file.
pub(super) const BACKUP: Target = Target {
    name: "backup",
    samples: || {
        let file = backup_of(last_state());
        vec![parts::join(backup_parts(&file)), file]
    },
    repair: Some(repair_backup),
    parse: |input| {
        let reader = || Reader::new(exact_reader(input));
        reader()?.keys().try_for_each(|keys| keys.map(drop))?;
        std::hint::black_box(reader()?.outline(|_| ())?.summary());
        reader()?.state(|_| ()).map(drop)
    },
    fixed_kib: STATE_KIB,
    bytes_per_byte: 200,
};

/// Its parts are the head and the entries. The input may also be a whole file.
pub(super) const ARCHIVE_LOG: Target = Target {
    name: "archive_log",
    samples: || {
        let history = history();
        let file = log_of(&history, 0, history.len());
        vec![parts::join(log_parts(&file)), file]
    },
    repair: Some(repair_log),
    parse: replay_log,
    // serde reserves up to 1 MiB for a list of an announced length, at each level.
    fixed_kib: 2 << 10,
    bytes_per_byte: 200,
};

/// Its parts are each file's name, followed by the parts of that file, or by the whole file.
pub(super) const ARCHIVE: Target = Target {
    name: "archive",
    samples: || vec![archive(), repair_archive(&archive())],
    repair: Some(repair_archive),
    parse: read_archive,
    // A verification holds up to three states.
    fixed_kib: 3 * STATE_KIB,
    bytes_per_byte: 200,
};

fn backup_of(state: StateMachine) -> Vec<u8> {
    Writer::base(state, "test", ClusterId(1), "0").flatten().collect()
}

/// The parts that follow one another in `rest`, each after its length.
fn counted_parts(mut rest: &[u8]) -> Vec<&[u8]> {
    Vec::from_iter(std::iter::from_fn(|| Some(&rest.split_off(..4 + number(rest, 0, 4)?)?[4..])))
}

/// The parts of a backup that has one chunk.
fn backup_parts(file: &[u8]) -> Vec<&[u8]> {
    let outer = counted_parts(&file[8..]);
    [&outer[..1], &counted_parts(&outer[1][8..])].concat()
}

fn repair_backup(input: &[u8]) -> Vec<u8> {
    let mut file = match parts::split(input).as_deref() {
        Some([head, records @ ..]) => {
            let records = records.iter().flat_map(|part| with_length(part));
            let chunk = Vec::from_iter([0; 8].into_iter().chain(records));
            [&MAGIC[..], &with_length(head), &with_length(&chunk), &[0; 12]].concat()
        }
        _ => input.to_vec(),
    };
    let mut at = 12 + number(&file, 8, 4).unwrap_or(0);
    while let Some(length @ 8..) = number(&file, at, 4)
        && let Some(chunk) = file.get_mut(at + 4..at + 4 + length)
    {
        let checksum = xxh3_64(&chunk[8..]);
        chunk[..8].copy_from_slice(&checksum.to_le_bytes());
        at += 4 + length;
    }
    if file.len() >= at + 12 {
        let checksum = xxh3_64(&file[..at]);
        file[at + 4..at + 12].copy_from_slice(&checksum.to_le_bytes());
    }
    file
}

/// The log file with the entries in `(after, last]`.
fn log_of(history: &[(Entry, StateMachine)], after: usize, last: usize) -> Vec<u8> {
    let state = &history[last - 1].1;
    let (revision, hash) = (state.revision(), state.hash());
    let marks = vec![StateStamp { index: state.applied(), revision, hash, time_ms: 1_000 }];
    let entries = history[after..last].iter().map(|(entry, _)| entry.clone()).collect();
    let after = Index(after as u64);
    let head = Head { format: FORMAT, store: STORE, after, after_fingerprint: 0, marks };
    Excerpt { head, entries }.encode()
}

fn log_parts(file: &[u8]) -> Vec<&[u8]> {
    counted_parts(&file[8..file.len() - 8])
}

fn repair_log(input: &[u8]) -> Vec<u8> {
    let mut file = match parts::split(input) {
        Some(parts) => {
            b"QRTE-LOG".iter().copied().chain(parts.into_iter().flat_map(with_length)).collect()
        }
        None => input[..input.len().saturating_sub(8)].to_vec(),
    };
    file.extend(xxh3_64(&file).to_le_bytes());
    file
}

/// Applies the entries to an empty state. That takes no files, so it is far quicker than [`ARCHIVE`].
fn replay_log(input: &[u8]) -> Verdict {
    let excerpt =
        Excerpt::decode(&Bytes::copy_from_slice(input)).map_err(|error| error.to_string())?;
    std::hint::black_box(excerpt.last());
    let mut state = StateMachine::new();
    for entry in &excerpt.entries {
        if entry.index != state.applied().next() || entry.term < state.position().term {
            return Err("an entry is out of order".to_owned());
        }
        if let Payload::Command(bytes) = &entry.payload {
            Command::decode(bytes).map_err(|error| error.to_string())?;
        }
        state.apply(entry);
        state.trim_history();
    }
    Outline::of(&state).map(drop).map_err(|error| error.to_string())
}

/// Two bases, and two logs that lead from the first one to the end.
fn archive() -> Vec<u8> {
    let history = history();
    let mut input = parts::join(["archive.json", r#"{"format":1,"cluster":"test","id":1}"#]);
    for (after, last) in [(1, 1), (1, 12), (12, 12), (12, history.len())] {
        let state = &history[last - 1].1;
        let name = format!(
            "line-0001-{:016x}/{last:012}-{after}-00000000-r{}-19700101T0000{last:02}.000Z",
            STORE.0,
            state.revision()
        );
        let (ending, parts) = if after == last {
            ("base", parts::join(backup_parts(&backup_of(state.clone()))))
        } else {
            ("log", parts::join(log_parts(&log_of(&history, after, last))))
        };
        input.extend([parts::join([format!("{name}.{ending}")]), parts].concat());
    }
    input
}

/// Each name, with the parts up to the next name. No name leads out of the archive's folder.
fn files_in<'a>(parts: &[&'a [u8]]) -> Vec<(&'a str, Vec<&'a [u8]>)> {
    let is_plain = |word: &str| {
        word.starts_with(|first: char| first.is_ascii_alphanumeric())
            && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
    };
    let is_name = |name: &&str| {
        *name == "archive.json" || name.starts_with("line-") && name.splitn(2, '/').all(is_plain)
    };
    let mut files: Vec<(&str, Vec<&[u8]>)> = Vec::new();
    for part in parts {
        match (str::from_utf8(part).ok().filter(is_name), files.last_mut()) {
            (Some(name), _) => files.push((name, Vec::new())),
            (None, Some((_, parts))) => parts.push(part),
            (None, None) => {}
        }
    }
    files
}

fn repair_archive(input: &[u8]) -> Vec<u8> {
    let files = files_in(&parts::split(input).unwrap_or_default());
    parts::join(files.into_iter().flat_map(|(name, parts)| {
        let file = if let [whole] = parts[..] { whole.to_vec() } else { parts::join(parts) };
        let file = match name.rsplit_once('.') {
            Some((_, "base")) => repair_backup(&file),
            Some((_, "log")) => repair_log(&file),
            _ => file,
        };
        [name.into(), file]
    }))
}

fn read_archive(input: &[u8]) -> Verdict {
    let folder = tempfile::tempdir().expect("a temporary folder can be created");
    for (name, parts) in files_in(&parts::split(input).unwrap_or_default()) {
        let path = folder.path().join(name);
        let created = path.parent().map_or(Ok(()), std::fs::create_dir_all);
        created.and_then(|()| std::fs::write(path, parts.concat())).map_err(|it| it.to_string())?;
    }
    let source = |goal| BackupInput {
        path: folder.path(),
        identities: Box::new(|| Ok(Identities::default())),
        to: Some((goal, String::new())),
        line: None,
    };
    let restored = [Goal::Newest, Goal::Revision(2), Goal::Time(15_000)]
        .map(|goal| Verified::read(&Silent, &source(goal), Path::new(""), 0).map(drop));
    let faults = inspect(&Silent, &source(Goal::Newest), true).map_err(|it| it.message)?.faults;
    restored.into_iter().collect::<Result<(), _>>().map_err(|it| it.message)?;
    faults.into_iter().next().map_or(Ok(()), Err)
}

struct Silent;

impl Observer for Silent {
    fn warn(&self, _: &str) {}

    fn note(&self, _: &str) {}

    fn step(&self, _: &'static str, _: u64) -> Box<dyn Progress> {
        Box::new(Self)
    }

    fn records(&self, _: u64) -> Box<dyn Progress> {
        Box::new(Self)
    }
}

impl Progress for Silent {
    fn set(&self, _: u64) {}

    fn add(&self, _: u64) {}

    fn set_remaining(&self, _: u64) {}
}
