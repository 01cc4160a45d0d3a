//! Counts a file system's inodes, and reserves a few in case other programs use up the rest.
//!
//! The reserve is a folder of empty files in the data directory. A node deletes one of them only
//! when it cannot create a file. At startup it may delete several in advance, because sled creates
//! its files itself. If an inode were freed any earlier, the program that used up the others would
//! take it.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use quorate_protocol::store::Inodes;

/// The reserve's name in the data directory.
const FOLDER: &str = "reserve-inodes";
/// How many files the reserve has.
pub(crate) const RESERVED: u64 = 16;
/// How many free inodes a start needs: sled writes a file or two for each database.
const FOR_START: u64 = 4;

/// The inodes of the file system that `path` is on, if it reports them.
pub(crate) fn count(path: &Path) -> Option<Inodes> {
    let found = rustix::fs::statvfs(path).ok()?;
    plausible(Inodes { free: found.f_favail, total: found.f_files })
}

/// File systems without a limit report a total of 0, as btrfs does, or more free inodes than there
/// are in all, as CephFS does.
fn plausible(inodes: Inodes) -> Option<Inodes> {
    (inodes.total > 0 && inodes.free <= inodes.total).then_some(inodes)
}

/// Whether the count of inodes can be trusted. It cannot if the file system reports no free inode,
/// and yet creates a file in the directory.
pub(crate) fn are_counted(dir: &Path) -> bool {
    let has_none = || count(dir).is_some_and(|inodes| inodes.free == 0);
    !(has_none() && tempfile::tempfile_in(dir).is_ok() && has_none())
}

/// Creates the reserve in a data directory, or fills it up.
pub(crate) fn reserve(dir: &Path) -> io::Result<()> {
    let folder = dir.join(FOLDER);
    if !folder.exists() {
        DirBuilder::new().mode(0o700).create(&folder)?;
    }
    (0..RESERVED).try_for_each(|number| File::create(folder.join(number.to_string())).map(drop))
}

/// Frees one inode of a data directory's reserve. Returns false if none is left.
fn release(dir: &Path) -> bool {
    let remove = |number: u64| std::fs::remove_file(dir.join(FOLDER).join(number.to_string()));
    (0..RESERVED).any(|number| remove(number).is_ok())
}

/// Frees reserved inodes until enough are free for the node to start.
pub(crate) fn free_for_start(dir: &Path) {
    let lacking = count(dir).map_or(0, |inodes| FOR_START.saturating_sub(inodes.free));
    let freed = (0..lacking).filter(|_| release(dir)).count();
    if freed > 0 {
        log::warn!(
            "disk: it is out of inodes, so the node frees {freed} reserved inodes in order to start"
        );
    }
}

/// Runs `create`, which creates `path` in a data directory or up to two folders below it. Without a
/// free inode, it uses a reserved one.
pub(crate) fn with_reserve<T>(path: &Path, create: impl Fn() -> io::Result<T>) -> io::Result<T> {
    loop {
        match create() {
            Err(error) if is_lack_of_inodes(path, &error) => {
                if !path.ancestors().skip(1).take(3).any(release) {
                    return Err(io::Error::new(error.kind(), describe(path, &error)));
                }
                log::warn!("disk: it is out of inodes, so {} gets a reserved one", path.display());
            }
            result => return result,
        }
    }
}

/// An error's text. The system's text says "no space" even if the inodes have run out.
pub(crate) fn describe(path: &Path, error: &io::Error) -> String {
    const CAUSE: &str = ": the file system has no free inodes (see df -i)";
    let text = error.to_string();
    if is_lack_of_inodes(path, error) && !text.ends_with(CAUSE) { text + CAUSE } else { text }
}

fn is_lack_of_inodes(path: &Path, error: &io::Error) -> bool {
    // sled passes on an error's kind, but not its number.
    error.kind() == io::ErrorKind::StorageFull
        && path.ancestors().find(|it| it.exists()).and_then(count).is_some_and(|it| it.free == 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_without_a_limit_has_no_count() {
        let is_counted = |free, total| plausible(Inodes { free, total }).is_some();
        assert!(!is_counted(0, 0), "btrfs");
        assert!(!is_counted(u64::MAX, 28_556), "CephFS");
        assert!(is_counted(0, 300) && is_counted(300, 300));
    }
}
