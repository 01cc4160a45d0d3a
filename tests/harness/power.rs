//! Undoes the writes that a power failure may lose, from the journal of `shim/faults.c`.
//!
//! Every file goes back to its last sync. Names stay as they are, and no write is torn; the
//! simulator covers both.

use std::collections::BTreeMap;
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

/// A file's inode, and its time of birth in nanoseconds or 0.
type Identity = (u64, u128);

/// What a file was like before a write.
struct Overwritten<'a> {
    /// The record's place in the journal.
    place: u64,
    length: u64,
    offset: u64,
    bytes: &'a [u8],
}

/// Undoes the unsynced writes to the files below `root`, and returns their number.
pub(crate) fn undo_unsynced(journal: &[u8], root: &Path) -> io::Result<usize> {
    let unsynced = unsynced_writes(journal);
    let mut undone = 0;
    for (path, found) in files(root)? {
        let writes = unsynced.get(&identity(&found)).map_or(&[][..], Vec::as_slice);
        // An empty file may have been truncated after these writes.
        if writes.is_empty() || found.len() == 0 {
            continue;
        }
        let file = File::options().write(true).open(path)?;
        for write in writes.iter().rev() {
            file.write_all_at(write.bytes, write.offset)?;
            file.set_len(write.length)?;
        }
        undone += writes.len();
    }
    Ok(undone)
}

fn unsynced_writes(journal: &[u8]) -> BTreeMap<Identity, Vec<Overwritten<'_>>> {
    let mut files: BTreeMap<Identity, Vec<Overwritten<'_>>> = BTreeMap::new();
    let mut rest = journal;
    while let Some((head, after)) = rest.split_first_chunk::<48>() {
        let place = (journal.len() - rest.len()) as u64;
        let [inode, born_ns, durable_before, length, offset, count] =
            std::array::from_fn(|field| u64::from_ne_bytes(head.as_chunks().0[field]));
        let bytes;
        (bytes, rest) = after.split_at(usize::try_from(count).expect("a length"));
        let writes = files.entry((inode, born_ns.into())).or_default();
        if durable_before == 0 {
            writes.push(Overwritten { place, length, offset, bytes });
        } else {
            writes.retain(|write| write.place >= durable_before);
        }
    }
    files
}

fn identity(file: &Metadata) -> Identity {
    let born = file.created().ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    (file.ino(), born.unwrap_or_default().as_nanos())
}

fn files(dir: &Path) -> io::Result<Vec<(PathBuf, Metadata)>> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let found = entry.metadata()?;
        if found.is_dir() {
            all.extend(files(&entry.path())?);
        } else {
            all.push((entry.path(), found));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use crate::disk::{Disk, Shim};

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    fn each_file_goes_back_to_its_last_sync() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("data");
        std::fs::create_dir(&root).unwrap();
        let shim = Shim::compile().unwrap();
        let disk = Disk::new(&dir.path().join("page"), &root);
        disk.track_writes();
        let script = "put() { printf $1 | dd of=$2 bs=9 seek=$3 oflag=seek_bytes conv=$4; }
            put old a 0 notrunc; put er a 3 notrunc,fdatasync; put NEWEST a 2 notrunc
            put X a 0 notrunc; mv a renamed; put never b 0 notrunc; put kept c 0 fsync";
        let mut shell = Command::new("sh");
        shim.load_into(shell.args(["-ec", script]).current_dir(&root), &disk);
        assert!(shell.output().unwrap().status.success());
        let texts =
            || ["renamed", "b", "c"].map(|name| std::fs::read_to_string(root.join(name)).unwrap());
        assert_eq!(texts(), ["XlNEWEST", "never", "kept"]);
        assert_eq!(disk.lose_unsynced(), 3);
        assert_eq!(texts(), ["older", "", "kept"]);
        assert_eq!(disk.lose_unsynced(), 0);
    }
}
