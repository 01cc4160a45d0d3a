//! Keeps a new backup from replacing a better one of the same name, which may be the last copy.

use std::cell::Cell;
use std::path::Path;

use quorate_backup::verified_source::read_head;
use quorate_backup::{Error, Source};
use quorate_state::kv::backup::Head;

use crate::cli::args::Common;
use crate::cli::shared::out_file::OutFile;
use crate::cli::shared::output::{Failed, exit};

/// Where the state in a new backup comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A quorum has confirmed that it is the cluster's present state.
    Quorum,
    /// One node's memory or disk, which may be out of date.
    OneNode,
}

/// Fails if `out` would replace a backup that has keys by an earlier state, or by an empty one of
/// another store. A quorum's state with keys always passes: its cluster may be new on purpose.
pub(crate) fn require_no_better(
    common: &Common,
    (path, out): (&Path, &OutFile),
    new: &Head,
    origin: Origin,
) -> Result<(), Failed> {
    if !out.replaces_a_file() || (origin == Origin::Quorum && new.keys > 0) {
        return Ok(());
    }
    let is_encrypted = Cell::new(false);
    let identities = Box::new(|| {
        is_encrypted.set(true);
        Err(Error::usage("no private key was given"))
    });
    let source = Source { path, identities, to: None, line: None };
    let earlier = match read_head(common, &source, false) {
        Ok((old, _)) if is_better(&old, new) => {
            format!("has {} keys at revision {}", old.keys, old.revision)
        }
        Err(_) if is_encrypted.get() && origin == Origin::OneNode && new.keys == 0 => {
            "is encrypted".to_owned()
        }
        Ok(_) | Err(_) => return Ok(()),
    };
    let text = format!(
        "nothing was saved: {} {earlier}, and the new backup has {} keys at revision {}. Keep that \
         file, because it may be the last copy of its data, and choose another name",
        path.display(),
        new.keys,
        new.revision
    );
    Err(Failed::new(exit::NO, "better_backup_exists", text))
}

fn is_better(old: &Head, new: &Head) -> bool {
    if new.keys > 0 {
        return old.keys > 0 && old.cluster == new.cluster && old.revision > new.revision;
    }
    // A backup of a version up to 0.7.0 does not name its store.
    let is_other_store = old.store.is_known() && new.store.is_known() && old.store != new.store;
    old.keys > 0 && (is_other_store || old.revision >= new.revision)
}
