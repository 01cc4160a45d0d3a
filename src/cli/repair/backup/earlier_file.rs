//! Keeps a new backup from destroying the file of the same name, which may be the last copy.

use std::path::Path;

use quorate_backup::label::Content;
use quorate_client::last_copy::{Label, set_aside};
use quorate_state::kv::backup::Head;

use crate::cli::args::Common;
use crate::cli::shared::out_file::OutFile;
use crate::cli::shared::output::{Failed, exit, warn};

/// What to do about an earlier backup that the new one does not succeed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Otherwise {
    /// Give it a second name, so that a nightly job goes on.
    SetAside,
    /// Save nothing. In a rescue from one node, the file is restored next, and must be the best one.
    Refuse,
}

/// Lets `out` replace only a backup that `new` [succeeds](Label::succeeds), or one that is set aside.
pub(crate) fn protect(
    common: &Common,
    (path, out): (&Path, &OutFile),
    new: &Head,
    otherwise: Otherwise,
) -> Result<(), Failed> {
    if !out.replaces_a_file() {
        return Ok(());
    }
    let name = path.display();
    let refused = |code, why| {
        let text = format!(
            "nothing was saved: {name} {why}. Keep that file, because it may be the last copy of \
             its data, and choose another name"
        );
        Err(Failed::new(exit::NO, code, text))
    };
    let comparison = match Content::of(common, path) {
        Content::Nothing => Ok(()),
        Content::Backup(old) => Label::of(new).succeeds(old),
        Content::Unknown => Err("cannot be compared with the new backup"),
        Content::NoBackup => return refused("exists", "is not a backup"),
    };
    let Err(why) = comparison else { return Ok(()) };
    if otherwise == Otherwise::Refuse {
        return refused("better_backup_exists", why);
    }
    let kept = set_aside(path)
        .map_err(|error| Failed::file(&format!("a copy of the earlier {name}"), &error))?;
    warn(common.json(), &format!("the earlier {name} {why}, so it is kept as {}", kept.display()));
    Ok(())
}
