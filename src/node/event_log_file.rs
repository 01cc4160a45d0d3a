//! The file `events` in a data directory: the node's event log, as one JSON object on each line.
//!
//! It is never synced, and a line that cannot be read is skipped: no data depends on it. A running
//! node keeps the modification time current, which dates a crash.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_actors::events::event_log::{Earlier, Record, Unsaved};
use quorate_actors::runtime::clock::millis;

/// Beyond this size, the file is written anew with the records that are still kept.
const MOST_BYTES: u64 = 4 << 20;

pub(crate) fn load(dir: &Path) -> Earlier {
    let mut bytes = Vec::new();
    let _ =
        File::open(dir.join("events")).map(|it| it.take(2 * MOST_BYTES).read_to_end(&mut bytes));
    let lines = bytes.split(|byte| *byte == b'\n');
    let records = lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
    let modified = fs::metadata(dir.join("events")).and_then(|it| it.modified());
    let seen = modified.unwrap_or(UNIX_EPOCH).min(SystemTime::now());
    Earlier { records, seen_ms: seen.duration_since(UNIX_EPOCH).map_or(0, millis) }
}

/// Saves the records. Returns whether the file is so large that the next save should rewrite it.
pub(crate) fn save(dir: &Path, unsaved: &Unsaved) -> io::Result<bool> {
    let path = dir.join("events");
    match unsaved {
        Unsaved::More(records) if records.is_empty() => {
            File::open(path)?.set_modified(SystemTime::now()).map(|()| false)
        }
        Unsaved::More(records) => {
            let mut file = File::options().append(true).open(path)?;
            file.write_all(&lines(records)?)?;
            Ok(file.metadata()?.len() > MOST_BYTES)
        }
        Unsaved::All(records) => {
            let new = dir.join("events.new");
            quorate_store::permissions::write(&new, &lines(records)?)?;
            fs::rename(new, path).map(|()| false)
        }
    }
}

fn lines(records: &[Record]) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for record in records {
        serde_json::to_writer(&mut bytes, record)?;
        bytes.push(b'\n');
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_torn_line_costs_only_itself() {
        let dir = tempfile::tempdir().unwrap();
        let record = |time_ms| Record { time_ms, kind: "node".into(), text: "\"n1\"".into() };
        save(dir.path(), &Unsaved::All(vec![record(1)])).unwrap();
        save(dir.path(), &Unsaved::More(vec![record(2), record(3)])).unwrap();
        let file = File::options().write(true).open(dir.path().join("events")).unwrap();
        file.set_len(file.metadata().unwrap().len() - 5).unwrap();
        assert_eq!(load(dir.path()).records, [record(1), record(2)]);
    }
}
