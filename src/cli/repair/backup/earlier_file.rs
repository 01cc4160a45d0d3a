//! Keeps a new backup from destroying an earlier one of the same name, which may be the last copy.

use std::cell::Cell;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use quorate_backup::old_formats::are_different_stores;
use quorate_backup::verified_source::read_head;
use quorate_backup::{BackupInput, Error};
use quorate_state::kv::backup::Head;

use crate::cli::args::Common;
use crate::cli::shared::out_file::OutFile;
use crate::cli::shared::output::{Failed, exit, warn};

/// Where the state in a new backup comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A quorum has confirmed that it is the cluster's present state.
    Quorum,
    /// One node's memory or disk, which may be out of date.
    OneNode,
    /// One node's disk, and the operator has turned the refusals off.
    Forced,
}

/// Fails if `out` would replace a backup with keys that may be better. A quorum's state with keys
/// always passes, because a nightly script must go on after a restore. If the earlier file is
/// another store's, it then gets a second name.
pub(crate) fn protect(
    common: &Common,
    (path, out): (&Path, &OutFile),
    new: &Head,
    origin: Origin,
) -> Result<(), Failed> {
    if !out.replaces_a_file() {
        return Ok(());
    }
    let is_encrypted = Cell::new(false);
    let identities = Box::new(|| {
        is_encrypted.set(true);
        Err(Error::usage("no private key was given"))
    });
    let source = BackupInput { path, identities, to: None, line: None };
    let must_pass = origin == Origin::Forced || (origin == Origin::Quorum && new.keys > 0);
    let earlier = match read_head(common, &source, false) {
        Ok((old, _)) if may_be_last_copy(&old, new) => {
            let whose = if is_other_store(&old, new) { " of another store" } else { "" };
            format!("has {} keys{whose} at revision {}", old.keys, old.revision)
        }
        Err(_) if is_encrypted.get() && origin == Origin::OneNode && new.keys == 0 => {
            "is encrypted".to_owned()
        }
        Ok(_) | Err(_) => return Ok(()),
    };
    let name = path.display();
    if must_pass {
        let kept = set_aside(path, common.json())
            .map_err(|error| Failed::file(&format!("a copy of the earlier {name}"), &error))?;
        let text = format!("the earlier {name} {earlier}, so it is kept as {}", kept.display());
        warn(common.json(), &text);
        return Ok(());
    }
    let text = format!(
        "nothing was saved: {name} {earlier}, and the new backup has {} keys at revision {}. Keep \
         that file, because it may be the last copy of its data, and choose another name",
        new.keys, new.revision
    );
    Err(Failed::new(exit::NO, "better_backup_exists", text))
}

fn may_be_last_copy(old: &Head, new: &Head) -> bool {
    // Keys do not vanish without a new revision.
    let is_ahead = old.revision > new.revision || (old.revision == new.revision && new.keys == 0);
    old.keys > 0 && (is_other_store(old, new) || is_ahead)
}

fn is_other_store(old: &Head, new: &Head) -> bool {
    old.cluster_id != new.cluster_id || are_different_stores(old.store, new.store)
}

/// Gives the file a second name. It keeps its first, in case the new backup cannot be finished.
fn set_aside(path: &Path, json: bool) -> io::Result<PathBuf> {
    let file = path.canonicalize()?;
    let named = |number: u32| {
        let mut name = file.clone().into_os_string();
        name.push(format!(".earlier-{number}"));
        PathBuf::from(name)
    };
    let free = (1..u32::MAX).map(named).find(|name| name.symlink_metadata().is_err());
    let kept = free.ok_or(io::ErrorKind::AlreadyExists)?;
    // Some file systems have no links, and a mounted file cannot get one.
    if fs::hard_link(&file, &kept).is_err() {
        let mut copy = OutFile::open(&kept, json)?;
        io::copy(&mut File::open(&file)?, &mut copy)?;
        copy.finish()?;
    }
    Ok(kept)
}
