//! Repairs sled's directory before sled opens it. Otherwise sled would reject or destroy
//! recoverable data in these cases (`sled-0.34.7:src/pagecache`):
//!
//! * At each start sled writes `snap.X.generating`, renames it to `snap.X` and removes the previous
//!   file (`write_snapshot`). The next start reads the last name that begins with
//!   `snap.`, so a partial file, left by a full disk or a kill, makes every later start fail. It is
//!   safe to remove, because the previous file is deleted only after the rename.
//! * `snap.X` can be rebuilt from `db`, and `conf` from the settings in [`Db`](super::sled_db::Db).
//!   sled rejects either file if its checksum is wrong, but recreates it if it is missing.
//! * sled treats a read error as the end of its log, and overwrites the rest with zeros
//!   (`LogIter`, `advance_snapshot`). So all of `db` is read first, to report such errors.
//! * sled syncs `snap.X`, which may describe data in `db` that is only in the page cache. So `db`
//!   is synced first, or a power loss could leave a `snap.X` that refers to lost data.
//! * After a failed sync Linux treats the unwritten pages as written, so a later sync skips them. A
//!   marker file named `unsynced` makes the next start rewrite all of `db`. The marker need not be
//!   durable, because a power loss also clears the page cache.

use std::fs::File;
use std::io::{self, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The marker file that records a failed sync.
const UNSYNCED: &str = "unsynced";

/// Notes that a sync has failed.
pub(super) fn note_failed_sync(path: &Path) {
    if let Err(error) = File::create(path.join(UNSYNCED)) {
        log::warn!("sled: cannot record a failed sync in {}: {error}", path.display());
    }
}

/// Repairs sled's directory, if it exists. The database must not be open.
pub(super) fn repair(path: &Path) -> io::Result<()> {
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

/// Whether the directory needs no [`repair`], and `db` holds all of its data and is
/// [clean](crate::sled_scrub::is_clean).
pub(super) fn is_clean(path: &Path) -> io::Result<bool> {
    let has_blobs = path.join("blobs").read_dir().is_ok_and(|mut blobs| blobs.next().is_some());
    if has_blobs || path.join(UNSYNCED).exists() || !path.join("db").is_file() {
        return Ok(false);
    }
    let file = File::open(path.join("db"))?;
    file.sync_data().inspect_err(|_| note_failed_sync(path))?;
    crate::sled_scrub::is_clean(&file)
}

/// Prepares the directory `home` for a database that was opened elsewhere, with this `conf`. It removes
/// `snap.X`, which describes the pages of an earlier `db`, and would wreck another.
pub(super) fn adopt(home: &Path, conf: &[u8]) -> io::Result<()> {
    if std::fs::read(home.join("conf")).ok().as_deref() != Some(conf) {
        crate::permissions::write(&home.join("conf"), conf)?;
    }
    for entry in std::fs::read_dir(home)? {
        let entry = entry?;
        let name = entry.file_name();
        if name.to_string_lossy().starts_with("snap.") || name == crate::old_formats::DAMAGE_SEEN {
            std::fs::remove_file(entry.path())?;
        }
    }
    File::open(home)?.sync_all()
}

/// Removes the files that only the replaced `db` needed.
pub(super) fn remove_replaced(path: &Path) -> io::Result<()> {
    let blobs = path.join("blobs").read_dir().into_iter().flatten();
    let blobs = blobs.map(|blob| Ok(blob?.path())).collect::<io::Result<Vec<_>>>()?;
    let unsynced = Some(path.join(UNSYNCED)).filter(|marker| marker.exists());
    blobs.into_iter().chain(unsynced).try_for_each(std::fs::remove_file)
}

/// Whether the checksum in a file's last four bytes is correct.
fn is_whole(name: &str, bytes: &[u8]) -> bool {
    // A `snap.X` file has an eight-byte length between its body and its checksum.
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
