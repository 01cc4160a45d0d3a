//! Where plans are kept. An unfinished plan is named after its command, so that the same command finds it.

use std::any::Any;
use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;

use super::plan_file::not_saved;
use crate::{Error, Frontend, files};

/// How many finished plans are kept.
const KEPT: usize = 10;

/// A folder that only its owner can read, because plans have values.
pub struct Folder(PathBuf);

impl Folder {
    /// The first folder that can be written. A container may have no home.
    pub(super) fn find() -> Result<Self, Error> {
        let variable =
            |name| std::env::var_os(name).map(PathBuf::from).filter(|it| it.is_absolute());
        let state =
            variable("XDG_STATE_HOME").or_else(|| Some(variable("HOME")?.join(".local/state")));
        let user = rustix::process::geteuid().as_raw();
        let usual = state.map(|it| it.join("quorate")).filter(|it| prepare(it, user).is_ok());
        if let Some(usual) = usual {
            return Ok(Self(usual));
        }
        let last = std::env::temp_dir().join(format!("quorate-{user}"));
        prepare(&last, user).map_err(|error| not_saved(&last.to_string_lossy(), &error))?;
        Ok(Self(last))
    }

    /// Its path, for messages.
    pub fn name(&self) -> String {
        self.0.to_string_lossy().into_owned()
    }

    /// The path of the unfinished plan of the command with this hash.
    pub(super) fn unfinished(&self, command: u64) -> PathBuf {
        self.0.join(format!("rollback-{command:016x}.plan"))
    }

    /// A file without a name.
    pub(super) fn scratch(&self) -> Result<File, Error> {
        files::scratch_in(&self.0).map_err(|error| not_saved(&self.name(), &error))
    }

    /// A file that is removed unless it is [saved](Self::save).
    ///
    /// # Errors
    /// If it cannot be created.
    ///
    /// # Panics
    /// If the frontend returns a guard without creating the file.
    pub fn draft(&self, frontend: &dyn Frontend) -> Result<(NamedTempFile, Box<dyn Any>), Error> {
        let mut file = None;
        let mut create = || Ok(file.insert(NamedTempFile::new_in(&self.0)?).path().to_owned());
        let guard = frontend
            .remove_on_signal(&mut create)
            .map_err(|error| not_saved(&self.name(), &error))?;
        Ok((file.expect("the frontend has called `create`"), guard))
    }

    /// Syncs a draft, and gives it its name.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn save(&self, draft: NamedTempFile, path: &Path) -> Result<File, Error> {
        let save = || {
            draft.as_file().sync_all()?;
            let file = draft.persist(path)?;
            File::open(&self.0)?.sync_all().map(|()| file)
        };
        save().map_err(|error: io::Error| not_saved(&self.name(), &error))
    }

    /// Renames a plan that finished at this revision, and returns its path. A plan that the user
    /// keeps outside this folder is not renamed.
    pub fn finish(&self, plan: &Path, revision: u64) -> PathBuf {
        let done = plan.with_extension(format!("{revision}.done"));
        let is_ours =
            plan.parent().and_then(|it| it.canonicalize().ok()) == self.0.canonicalize().ok();
        if !is_ours
            || plan.extension().is_none_or(|it| it != "plan")
            || fs::rename(plan, &done).is_err()
        {
            return plan.to_owned();
        }
        let all = fs::read_dir(&self.0).into_iter().flatten().flatten().map(|entry| entry.path());
        let mut others: Vec<_> =
            all.filter(|it| *it != done && it.extension().is_some_and(|it| it == "done")).collect();
        others.sort_by_cached_key(|path| path.metadata().and_then(|it| it.modified()).ok());
        others.iter().rev().skip(KEPT - 1).for_each(|old| drop(fs::remove_file(old)));
        done
    }
}

fn prepare(folder: &Path, user: u32) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
    if folder.symlink_metadata()?.uid() != user {
        return Err(io::Error::other("it belongs to another user"));
    }
    files::restrict(File::open(folder)?)?;
    tempfile::tempfile_in(folder).map(drop)
}
