//! The rule that keeps a new backup from destroying the last copy of anything: only
//! [a successor](Label::succeeds) replaces a backup, or lets it be removed. The `quorate` command
//! shares this.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_protocol::backup::Head;
use quorate_protocol::types::{ClusterId, StoreId};

/// What two backups are compared by.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    /// The cluster's id. Two clusters with the same name and addresses share it.
    pub cluster: ClusterId,
    /// The store, which an old backup does not name.
    pub store: StoreId,
    /// The store's revision.
    pub revision: u64,
    /// The number of keys.
    pub keys: u64,
}

impl Label {
    /// The label of the backup with this head.
    #[must_use]
    pub fn of(head: &Head) -> Self {
        let Head { cluster_id: cluster, store, revision, keys, .. } = *head;
        Self { cluster, store, revision, keys }
    }

    /// Whether this backup may take the place of `old`.
    ///
    /// # Errors
    /// Why not, in words that follow the old file's name.
    pub fn succeeds(self, old: Self) -> Result<(), &'static str> {
        if !old.store.is_known() || !self.store.is_known() {
            Err("may be of another store")
        } else if (old.cluster, old.store) != (self.cluster, self.store) {
            Err("is of another store")
        } else if old.revision > self.revision {
            Err("has a later revision than the new backup")
        } else if self.keys < old.keys.div_ceil(2) {
            // An emptied store still has the keys of locks and registrations.
            Err("has over twice as many keys as the new backup")
        } else {
            Ok(())
        }
    }
}

/// Gives a file the second name `FILE.earlier-N`, which it returns. The file keeps its first name,
/// in case its replacement cannot be finished.
///
/// # Errors
/// If the file can be neither linked nor copied.
pub fn set_aside(path: &Path) -> io::Result<PathBuf> {
    let file = path.canonicalize()?;
    let named = |number: u32| file.with_added_extension(format!("earlier-{number}"));
    let free = (1..u32::MAX).map(named).find(|name| name.symlink_metadata().is_err());
    let kept = free.ok_or(io::ErrorKind::AlreadyExists)?;
    // Some file systems have no links, and a mounted file cannot get one.
    if fs::hard_link(&file, &kept).is_err() {
        let dir = file.parent().ok_or(io::ErrorKind::IsADirectory)?;
        let mut names = tempfile::Builder::new();
        let mut copy = names.prefix(".quorate-").suffix(".partial").tempfile_in(dir)?;
        io::copy(&mut File::open(&file)?, &mut copy)?;
        copy.as_file().sync_all()?;
        copy.persist_noclobber(&kept)?;
    }
    Ok(kept)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_backup_of_the_same_store_that_has_half_the_keys_succeeds_another() {
        let old = Label { cluster: ClusterId(1), store: StoreId(7), revision: 5, keys: 9 };
        let later = Label { revision: 6, keys: 5, ..old };
        let empty = Label { keys: 0, ..later };
        let nameless = Label { store: StoreId::UNKNOWN, ..old };
        for (new, old) in [(old, old), (later, old), (empty, empty), (later, empty)] {
            assert_eq!(new.succeeds(old), Ok(()), "{new:?} after {old:?}");
        }
        for (new, old) in [
            (old, later),
            (empty, old),
            (empty, Label { keys: 1, ..old }),
            (Label { keys: 4, ..later }, old),
            (later, nameless),
            (nameless, nameless),
            (Label { store: StoreId(8), ..later }, old),
            (Label { cluster: ClusterId(2), ..later }, old),
        ] {
            assert!(new.succeeds(old).is_err(), "{new:?} after {old:?}");
        }
    }
}
