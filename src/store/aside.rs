//! Checkpoints that were moved aside because they failed to open or to verify. Only an operator
//! removes them: one may be the last copy of the state, and the failure may have been temporary.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use quorate_core::kv::StateMachine;
use quorate_core::store::StoreError;
use quorate_core::types::Index;
use tempfile::Builder;

use super::checkpoint::SledCheckpoints;
use super::sled_db::io_error;

/// An opened checkpoint, and its state.
pub type Opened = (SledCheckpoints, StateMachine);

/// The checkpoints that were moved aside from `path`, newest first.
#[must_use]
pub fn found(path: &Path) -> Vec<PathBuf> {
    let names = path.parent().and_then(|dir| std::fs::read_dir(dir).ok());
    let entries = names.into_iter().flatten().flatten();
    let mut found: Vec<(u32, PathBuf)> = entries
        .filter_map(|entry| {
            let name = entry.file_name();
            let number = name.to_str()?.strip_prefix("state.damaged-")?.parse().ok()?;
            Some((number, entry.path()))
        })
        .collect();
    found.sort_unstable_by(|a, b| b.cmp(a));
    found.into_iter().map(|(_, path)| path).collect()
}

/// Moves a checkpoint's directory aside and returns its new path. A mount point cannot be renamed
/// (rename(2): EBUSY), so its contents go into a subdirectory, which the node never searches.
///
/// # Errors
/// Any I/O error.
pub fn put(path: &Path) -> Result<PathBuf, StoreError> {
    let aside = next(path);
    let moved = match std::fs::rename(path, &aside) {
        Err(error) if error.kind() == ErrorKind::ResourceBusy => put_within(path),
        moved => moved.map(|()| aside),
    };
    moved.map_err(|error| io_error("move aside", path, &error))
}

/// The next unused name for a checkpoint that is moved aside.
fn next(path: &Path) -> PathBuf {
    let newest = found(path).into_iter().next();
    let number = newest.and_then(|path| path.to_str()?.rsplit('-').next()?.parse::<u32>().ok());
    path.with_file_name(format!("state.damaged-{}", number.unwrap_or(0) + 1))
}

/// Moves a directory's contents into a new subdirectory, which sled ignores.
fn put_within(path: &Path) -> io::Result<PathBuf> {
    let aside = Builder::new().prefix("damaged-").tempdir_in(path)?.keep();
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let from = entry.path();
        let name = entry.file_name();
        let stays = name == "lost+found" || name.to_string_lossy().starts_with("damaged-");
        if !stays {
            std::fs::rename(from, aside.join(name))?;
        }
    }
    Ok(aside)
}

fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    std::fs::rename(from, to).map_err(|error| io_error("move aside", from, &error))
}

/// Replaces the checkpoint `poor`, which ends before index `least`, with a moved-aside checkpoint
/// that reaches that index, if there is one. A crash in between leaves both checkpoints aside,
/// where the next start finds them.
///
/// # Errors
/// If a directory cannot be renamed or removed.
pub fn take_back(
    path: &Path,
    cache_bytes: u64,
    poor: &mut Opened,
    least: Index,
) -> Result<(), StoreError> {
    let candidates = found(path);
    if candidates.is_empty() {
        return Ok(());
    }
    let place = next(path);
    rename(path, &place)?;
    for aside in candidates {
        // sled must be opened at its final path.
        rename(&aside, path)?;
        match SledCheckpoints::open(path, cache_bytes) {
            Ok((store, Some(state))) if state.applied() >= least => {
                let position = state.position();
                log::warn!(
                    "checkpoint: {} is intact, as of {position}, and is in use again",
                    aside.display()
                );
                let (replaced, old) = std::mem::replace(poor, (store, state));
                drop(replaced);
                if old.applied() == Index(0) {
                    let removed = std::fs::remove_dir_all(&place);
                    removed.map_err(|error| io_error("remove", &place, &error))?;
                }
                return Ok(());
            }
            Ok(_) => {}
            Err(error) => log::info!("checkpoint: {} is still unusable: {error}", aside.display()),
        }
        rename(path, &aside)?;
    }
    rename(&place, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_mount_point_holds_moves_aside_within_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        drop(SledCheckpoints::open(&path, 1 << 20).unwrap());
        std::fs::create_dir(path.join("lost+found")).unwrap();
        let aside = put_within(&path).unwrap();
        assert!(aside.join("db").exists() && !path.join("db").exists());
        assert!(path.join("lost+found").exists());
        let (_, state) = SledCheckpoints::open(&path, 1 << 20).unwrap();
        assert!(state.is_none() && aside.join("db").exists());
    }
}
