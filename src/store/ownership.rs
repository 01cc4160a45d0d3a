//! Keeps a directory usable for the user whose it is, whoever writes into it.
//!
//! Root is not refused, because containers often run as root on another user's volume. Instead it
//! [creates its files as that user](act_as_owner), so nothing is left to repair after a crash.
//! [`foreign_files`] finds what other programs have left.

use std::fs::Metadata;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::process::geteuid;

use crate::layout::{self, Property};

const ROOT: u32 = 0;

/// The ids of a file's user and group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// The user.
    pub user: u32,
    /// The group.
    pub group: u32,
}

impl Owner {
    fn of(found: &Metadata) -> Self {
        Self { user: found.uid(), group: found.gid() }
    }

    /// Whose new files in a directory should be. A store shows its user, even on a volume that
    /// belongs to root. A missing directory belongs to the owner of the place where it will be.
    #[must_use]
    pub fn of_new_files(dir: &Path) -> Option<Self> {
        let dir = std::path::absolute(dir).ok()?;
        let stores = ["identity.toml", crate::etcd_member_file::NAME].map(|name| dir.join(name));
        let mut places = stores.iter().map(PathBuf::as_path).chain(dir.ancestors());
        places.find_map(|place| place.metadata().ok()).as_ref().map(Self::of)
    }

    /// Whether this user has these rights, such as `0o6`, to another user's file.
    fn may(self, rights: u32, found: &Metadata) -> bool {
        let granted = if found.gid() == self.group { found.mode() >> 3 } else { found.mode() };
        granted & rights == rights
    }
}

/// Makes this thread, and those that it starts later, create files as the owner of `dir`. They keep
/// all their other rights. Returns what to tell the operator if the owner is another user.
#[must_use]
pub fn act_as_owner(dir: &Path) -> Option<String> {
    let own = geteuid().as_raw();
    let owner = Owner::of_new_files(dir).filter(|it| it.user != own && it.user != ROOT)?;
    let Owner { user, group } = owner;
    let name = dir.display();
    match create_files_as(owner) {
        Ok(()) => {
            Some(format!("{name} belongs to user {user}, so its files are created as that user"))
        }
        // The error of the first write will name both users.
        Err(_) if access(dir, Access::WRITE_OK).is_err() => None,
        Err(_) => Some(format!(
            "{name} belongs to user {user}, but its new files will belong to user {own}. Before \
             user {user} uses it, run: chown -R {user}:{group} {name}"
        )),
    }
}

/// Changes only the effective ids. The real user stays root, so the capabilities stay permitted and
/// can be raised again (capabilities(7)): root's keys and low ports remain usable.
#[cfg(target_os = "linux")]
fn create_files_as(Owner { user, group }: Owner) -> io::Result<()> {
    use rustix::process::{
        Gid, Uid, getuid, parent_process_death_signal, set_parent_process_death_signal,
    };
    use rustix::thread::{
        CapabilitySet, capabilities, set_capabilities, set_thread_res_gid, set_thread_res_uid,
    };

    let rights = capabilities(None)?;
    let needed = CapabilitySet::SETUID | CapabilitySet::DAC_OVERRIDE | CapabilitySet::FOWNER;
    if !getuid().is_root() || !rights.effective.contains(needed) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let before = geteuid();
    let death_signal = parent_process_death_signal()?;
    set_thread_res_uid(None, Uid::from_raw(user), None)?;
    let raised = set_capabilities(None, rights);
    match raised {
        // The files are private, so their group only keeps the directory uniform.
        Ok(()) => _ = set_thread_res_gid(None, Gid::from_raw(group), None),
        Err(_) => set_thread_res_uid(None, before, None)?,
    }
    // A change of ids clears it (prctl(2)).
    set_parent_process_death_signal(death_signal)?;
    Ok(raised?)
}

#[cfg(not(target_os = "linux"))]
fn create_files_as(_: Owner) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Describes the files of a store that its user cannot use because they are another user's.
#[must_use]
pub fn foreign_files(dir: &Path) -> Option<String> {
    let owner = user_of_store(dir).filter(|it| it.user != ROOT)?;
    let mut found = Vec::new();
    for path in layout::paths(dir, Property::Store) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        // The other small files are replaced, not written to.
        let rights = if layout::has(&name, Property::Reopened) { 0o6 } else { 0o4 };
        collect_foreign(&path, owner, rights, &mut found);
    }
    let (first, user) = found.first()?;
    let Owner { user: own, group } = owner;
    Some(format!(
        "a node of user {own} cannot use {} of the files: {} belongs to user {user}. Give them to \
         the directory's owner: chown -R {own}:{group} {}",
        found.len(),
        first.display(),
        dir.display()
    ))
}

/// The directory's owner, unless it is root's or shared, as a container's volume often is.
fn user_of_store(dir: &Path) -> Option<Owner> {
    let found = dir.metadata().ok()?;
    let is_for_others = found.uid() == ROOT || found.mode() & 0o022 != 0;
    let of_store = Owner::of_new_files(dir).filter(|it| is_for_others && it.user != ROOT);
    Some(of_store.unwrap_or(Owner::of(&found)))
}

fn collect_foreign(path: &Path, owner: Owner, rights: u32, into: &mut Vec<(PathBuf, u32)>) {
    let Ok(found) = path.metadata() else { return };
    let rights = if found.is_dir() { 0o7 } else { rights };
    if found.uid() != owner.user && !owner.may(rights, &found) {
        into.push((path.to_owned(), found.uid()));
    }
    for entry in path.read_dir().into_iter().flatten().flatten() {
        if entry.file_name() != "lost+found" && !entry.path().is_symlink() {
            collect_foreign(&entry.path(), owner, 0o6, into);
        }
    }
}
