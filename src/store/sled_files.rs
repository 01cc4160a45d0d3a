//! sled's directory, put in order before sled opens it. It refuses, or destroys, what need not be
//! lost (all of it in sled-0.34.7, `src/pagecache`):
//!
//! * Each start writes `snap.X.generating`, renames it to `snap.X` and removes the one before
//!   (`snapshot.rs`, `write_snapshot`). The next one takes the last name that begins with `snap.`,
//!   so what a start left that was cut short, by a full disk or a kill, is refused for ever. It is
//!   never needed: the one before goes only after the renaming.
//! * `snap.X` says again what is in `db`, and `conf` what [`Db`](super::sled_db::Db) asks for. One
//!   that fails its checksum is refused, too, and made anew where it is missing.
//! * What cannot be read is taken for the end of the log, and is overwritten with zeros
//!   (`iterator.rs`, `snapshot.rs`). So all of `db` is read first: a disk that refuses is heard.
//! * The snapshot is synced, and what it says of `db` may be in the kernel's memory only. So `db` is
//!   synced first, or the next loss of power would leave a snapshot of what is gone.
//! * After a sync that failed Linux takes what was not written for written: only its memory has it, and
//!   a later sync does nothing for it. A file named `unsynced` tells the next start, which writes all of
//!   `db` again. That file need not be durable: a loss of power takes the kernel's memory, too.

use std::fs::File;
use std::io::{self, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// What is there after a sync that failed.
const UNSYNCED: &str = "unsynced";

/// Notes that a sync has failed.
pub(super) fn note_failed_sync(path: &Path) {
    if let Err(error) = File::create(path.join(UNSYNCED)) {
        log::warn!("sled: a failed sync cannot be noted in {}: {error}", path.display());
    }
}

/// Puts sled's directory in order, if there is one. Nobody else may have it open.
pub(super) fn put_in_order(path: &Path) -> io::Result<()> {
    let entries = match std::fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries?,
    };
    for entry in entries {
        let entry = entry?;
        let name = entry.file_name();
        let name = name.to_string_lossy();
        let repeats = name == "conf" || name.starts_with("snap.");
        let unfinished = name.ends_with(".generating");
        if repeats && (unfinished || !is_whole(&name, &std::fs::read(entry.path())?)) {
            log::info!("sled: removed {}, which was not finished", entry.path().display());
            std::fs::remove_file(entry.path())?;
        }
    }
    let unsynced = path.join(UNSYNCED);
    match File::options().read(true).write(true).open(path.join("db")) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        file if unsynced.exists() => {
            write_again(&file?)?;
            std::fs::remove_file(unsynced)
        }
        file => {
            let file = file?;
            io::copy(&mut BufReader::with_capacity(1 << 20, &file), &mut io::sink())?;
            file.sync_data().inspect_err(|_| note_failed_sync(path))
        }
    }
}

/// Whether a file has its checksum, which is its last four bytes.
fn is_whole(name: &str, bytes: &[u8]) -> bool {
    // The length of a snapshot stands between the two.
    let between = if name == "conf" { 0 } else { 8 };
    let Some((body, checksum)) = bytes.split_last_chunk::<4>() else { return false };
    let body = body.len().checked_sub(between).and_then(|end| body.get(..end));
    body.is_some_and(|body| crc32fast::hash(body).to_le_bytes() == *checksum)
}

fn write_again(file: &File) -> io::Result<()> {
    let mut buffer = vec![0; 1 << 20];
    let mut at = 0;
    loop {
        match file.read_at(&mut buffer, at) {
            Ok(0) => return file.sync_data(),
            Ok(count) => {
                file.write_all_at(buffer.get(..count).unwrap_or_default(), at)?;
                at += count as u64;
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
