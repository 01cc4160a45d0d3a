//! Translates the flags that set limits, timing and the log.

use std::path::PathBuf;
use std::time::Duration;

use quorate_config::keys::{Kind, find};
use toml::{Table, Value};

use super::flag_set::{FlagSet, duration};
use super::{login_flags, refused};
use crate::Error;

/// The bytes by which etcd lets a request exceed `--max-request-bytes`.
const REQUEST_OVERHEAD: u64 = 512 << 10;

/// The sections of a configuration.
#[derive(Clone, Default)]
pub(super) struct Settings(pub(super) Table);

impl Settings {
    pub(super) fn set(&mut self, key: &str, value: impl Into<Value>) {
        let (section, name) = key.split_once('.').expect("a key has a section");
        if let Value::Table(keys) = self.0.entry(section).or_insert(Table::new().into()) {
            keys.insert(name.to_owned(), value.into());
        }
    }

    pub(super) fn list(&mut self, key: &str, items: Vec<impl Into<Value>>) {
        if !items.is_empty() {
            self.set(key, items);
        }
    }

    pub(super) fn paths<const N: usize>(&mut self, keys: [&str; N], paths: &[PathBuf; N]) {
        keys.iter().zip(paths).for_each(|(key, path)| self.set(key, &*path.to_string_lossy()));
    }

    /// Sets the nearest number that the key allows, and adds a note if it differs from `wanted`.
    fn number(&mut self, key: &str, wanted: u64, notes: &mut Vec<String>) {
        let Some(Kind::Integer { min, max, .. }) = find(key).map(|key| key.kind) else {
            unreachable!("{key} is a number")
        };
        let number = wanted.clamp(min, max);
        if number != wanted {
            notes.push(format!("{key} is {number}, the allowed value nearest to {wanted}"));
        }
        self.set(key, i64::try_from(number).unwrap_or(i64::MAX));
    }
}

fn millis(time: Duration) -> u64 {
    time.as_millis().try_into().unwrap_or(u64::MAX)
}

pub(super) fn translate(
    flag_set: &FlagSet,
    settings: &mut Settings,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    let heartbeat = flag_set.number("heartbeat-interval").map(|ms| ms.max(10));
    // If only the heartbeat is given, use etcd's default timeout: Quorate's own may be too short.
    let election = flag_set.number("election-timeout").or(heartbeat.map(|_| 1_000));
    let request = flag_set.number("max-request-bytes");
    for (key, number) in [
        ("raft.heartbeat_ms", heartbeat),
        ("raft.election_timeout_ms", election),
        ("session.ttl_ms", election.map(|ms| ms.saturating_mul(10)).filter(|ms| *ms > 60_000)),
        ("raft.snapshot_entries", flag_set.number("snapshot-count")),
        ("raft.trailing_entries", flag_set.number("snapshot-catchup-entries")),
        ("storage.quota_bytes", flag_set.number("quota-backend-bytes")),
        ("storage.history_ms", retention(flag_set, notes)?.map(millis)),
        ("limits.value_bytes", request),
        ("limits.request_bytes", request.map(|bytes| bytes.min(64 << 20) + REQUEST_OVERHEAD)),
        ("limits.txn_ops", flag_set.number("max-txn-ops")),
        ("etcd.login_ttl_ms", login_flags::ttl(flag_set)?.map(millis)),
        ("etcd.login_idle_ms", login_flags::idle(flag_set).map(millis)),
        ("etcd.streams", flag_set.number("max-concurrent-streams")),
        ("etcd.progress_ms", flag_set.duration("watch-progress-notify-interval").map(millis)),
    ] {
        number.into_iter().for_each(|number| settings.number(key, number, notes));
    }
    login_flags::translate_keys(flag_set, settings, notes)?;
    match flag_set.text("log-level").filter(|_| !flag_set.is_on("debug")) {
        Some("dpanic" | "panic" | "fatal") => settings.set("log.level", "error"),
        Some(level) => settings.set("log.level", level.to_ascii_lowercase()),
        None if flag_set.is_on("debug") => settings.set("log.level", "debug"),
        None => {}
    }
    if let Some(format) = flag_set.text("log-format") {
        settings.set("log.format", if format == "console" { "text" } else { format });
    }
    Ok(())
}

fn retention(flag_set: &FlagSet, notes: &mut Vec<String>) -> Result<Option<Duration>, Error> {
    let Some(word) = flag_set.text("auto-compaction-retention") else { return Ok(None) };
    match flag_set.text("auto-compaction-mode").unwrap_or("periodic") {
        "periodic" => {}
        "revision" => {
            notes.push(
                "--auto-compaction-retention is ignored: the history is kept by time".to_owned(),
            );
            return Ok(None);
        }
        _ => return Err(refused("--auto-compaction-mode takes periodic or revision")),
    }
    let hours = word.parse::<u32>().ok().map(|hours| Duration::from_secs(3_600) * hours);
    let time = hours.or_else(|| duration(word));
    let time = time
        .ok_or_else(|| refused("--auto-compaction-retention takes hours, or a time such as 30m"))?;
    Ok(Some(time).filter(|time| !time.is_zero()))
}
