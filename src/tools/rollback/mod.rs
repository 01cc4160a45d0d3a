//! Brings keys back to an earlier state, or undoes one author's writes (`by_author/`), by new writes.
//!
//! It compares, saves a plan, and then writes from that plan. So it can be stopped anywhere: the same
//! command finds the plan, and goes on.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use quorate_backup::BackupInput;
use quorate_client::{Builder, KeyValue, Limits};
use quorate_protocol::types::StoreId;

use self::plan::Planner;
use self::plan_file::Writer;
use crate::backup_entries::each_entry;
use crate::runtime::block_on;
use crate::text::escape;
use crate::{Cause, Error, Frontend};

pub use self::by_author::{Author, AuthorWrites};
pub use self::plan::{Action, Change};
pub use self::plan_file::{Head, Reader};
pub use self::plan_folder::Folder;

pub use self::selection::Wanted;
pub use self::write::Written;

mod by_author;
mod missing_items;
mod plan;
mod plan_file;
mod plan_folder;

mod selection;
mod write;

/// A request is retried for at least this long, so that a failover does not interrupt the rollback.
pub const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// After this time, repeating a command may mean a new rollback, so its plan is not resumed.
const SAME_MEANING: Duration = Duration::from_secs(3_600);

/// The flags of `quorate rollback`.
pub struct Options {
    /// The revision or the time, as it was written. It only identifies the command.
    pub to: Option<String>,
    /// The author and the period, as they were written. They only identify the command.
    pub by: Option<String>,
    /// The backup. It only identifies the command.
    pub from: Option<PathBuf>,
    /// The plan to undo, instead of going back to an earlier state.
    pub undo: Option<PathBuf>,
    /// The backup may be of another store.
    pub other_cluster: bool,
    /// Only deleted keys are brought back.
    pub missing_only: bool,
    /// Keys that have a lease, or were deleted and written again, are changed too.
    pub force: bool,
    /// The plan will only be shown.
    pub dry_run: bool,
}

/// Where the earlier values come from.
pub enum EarlierState<'a> {
    /// The cluster's history.
    Revision(u64),
    /// A backup or an archive.
    Backup(BackupInput<'a>),
}

/// Makes and applies plans for one store.
pub struct Rollback<'a> {
    builder: Builder,
    frontend: &'a dyn Frontend,
    options: &'a Options,
    /// Where the plans are kept.
    pub folder: Folder,
    /// The ids of the cluster and of its store.
    store: (u64, u64),
    limits: Limits,
}

impl<'a> Rollback<'a> {
    /// Asks the cluster for its identity and its limits.
    ///
    /// # Errors
    /// If a request fails, or there is no folder for plans.
    pub fn connect(
        frontend: &'a dyn Frontend,
        builder: Builder,
        options: &'a Options,
    ) -> Result<Self, Error> {
        let (store, limits) = block_on(async {
            let client = builder.clone().sessionless(true).connect().await?;
            let status = client.status().await?;
            Ok::<_, Error>(((status.cluster_id, status.store), client.connection().await?.limits))
        })?;
        Ok(Self { builder, frontend, options, folder: Folder::find()?, store, limits })
    }

    /// Where this command's plan is kept until it is finished.
    pub fn plan_path(&self, wanted: &Wanted) -> PathBuf {
        self.folder.unfinished(self.hash(wanted))
    }

    /// Identifies the command and its store.
    fn hash(&self, wanted: &Wanted) -> u64 {
        let Options { to, by, from, undo, missing_only, force, .. } = self.options;

        let files = [from, undo].map(|it| it.as_ref().and_then(|it| std::path::absolute(it).ok()));
        let by = by.as_deref().unwrap_or_default();
        let words =
            format!("{:?} {wanted:?} {to:?} {files:?} {missing_only} {force}{by}", self.store);
        xxhash_rust::xxh3::xxh3_64(words.as_bytes())
    }

    /// Opens an unfinished plan.
    ///
    /// # Errors
    /// If it cannot be read, or is old and the user has not named it.
    pub fn resume(&self, path: &Path, is_named: bool) -> Result<File, Error> {
        let name = path.to_string_lossy();
        let plan = File::open(path).map_err(|error| Error::file(&name, &error))?;
        let (Head { source, .. }, _) = self.read(&plan, &name)?;
        let age =
            plan.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
        if !is_named && age.is_none_or(|age| age > SAME_MEANING) {
            return Err(Error::usage(format!(
                "this command was interrupted over an hour ago, while rolling back to {source}. \
                 Finish it with `quorate rollback --resume {}`, or delete that file",
                crate::text::shell_word(&name)
            )));
        }
        self.frontend
            .warn(&format!("resuming the plan {name}, back to {source}. Later changes are kept"));
        Ok(plan)
    }

    /// Opens a plan, which must be for this store.
    ///
    /// # Errors
    /// If it is damaged, or for another store.
    pub fn read<'f>(&self, plan: &'f File, name: &'f str) -> Result<(Head, Reader<'f>), Error> {
        let (head, changes) = Reader::new(plan, name)?;
        if head.store != self.store {
            let text = format!("the plan {name} was made for another cluster. Nothing was written");
            return Err(Error::new(Cause::WrongCluster, text));
        }
        Ok((head, changes))
    }

    /// Compares the keys with their earlier state, and writes the differences to `plan`.
    ///
    /// # Errors
    /// If a state cannot be read, or all keys of a prefix would be removed.
    pub fn make_plan(
        &self,
        wanted: Wanted,
        state: &EarlierState<'_>,
        plan: &File,
    ) -> Result<(), Error> {
        let folder = self.folder.name();
        let (earlier, name) = if let Some(path) = &self.options.undo {
            let name = path.to_string_lossy().into_owned();
            (File::open(path).map_err(|error| Error::file(&name, &error))?, name)
        } else {
            (self.save_earlier(wanted, state)?, folder.clone())
        };
        let (mut head, earlier) = self.read(&earlier, &name)?;
        if self.options.undo.is_some() {
            head.source = "the state before a rollback".to_owned();
            head.listed_until = None;
        }
        block_on(async {
            let client = self.builder.clone().sessionless(true).connect().await?;
            let planner = Planner::new(self.options, &client, Writer::new(plan, &folder, &head)?);
            match self.options.undo {
                Some(_) => planner.undo(&client, earlier).await,
                None => planner.compare(earlier, head.wanted.entries(&client, 0)).await,
            }
        })
    }

    /// Whether the cluster has this store.
    pub fn is_of(&self, store: StoreId) -> bool {
        store.0 == self.store.1
    }

    /// Begins to collect an author's writes, for [`make_plan_by`](Self::make_plan_by).
    ///
    /// # Errors
    /// If the folder for plans cannot be written.
    pub fn collect(&self, author: Author, wanted: Wanted) -> Result<AuthorWrites, Error> {
        Ok(AuthorWrites::new(author, wanted, self.folder.scratch()?, self.folder.name()))
    }

    /// Writes to `plan` what undoes an author's writes. They were collected from all changes up to
    /// the revision `listed_until`.
    ///
    /// # Errors
    /// If a request fails, or the plan cannot be saved.
    pub fn make_plan_by(
        &self,
        writes: AuthorWrites,
        listed_until: u64,
        plan: &File,
        patience: Duration,
    ) -> Result<(), Error> {
        let Author { name, since, until } = &writes.author;
        let source = format!(
            "the state without the writes of \"{}\" in revisions {since} to {}",
            escape(name.as_bytes()),
            listed_until.min(*until)
        );
        let wanted = writes.wanted.clone();
        let head = Head { store: self.store, wanted, source, listed_until: Some(listed_until) };
        let folder = self.folder.name();
        let in_part = block_on(async {
            let client =
                self.builder.clone().sessionless(true).deadline(patience).connect().await?;
            let planner = Planner::new(self.options, &client, Writer::new(plan, &folder, &head)?);
            by_author::plan::make(writes, &client, planner, &self.limits).await
        })?;
        if let Some(first) = in_part.first() {
            self.frontend.warn(&format!(
                "writes of several keys at once are undone only in part, because others have \
                 written some of their keys since. There are {} such writes, and `quorate history \
                 --since {first} --until {first}` shows the first",
                in_part.len()
            ));
        }
        Ok(())
    }

    /// How many transactions a plan takes.
    ///
    /// # Errors
    /// If the plan is damaged, or the cluster would refuse one of its keys.
    pub fn count_transactions(&self, plan: &File, name: &str) -> Result<usize, Error> {
        let mut batches = write::batches(self.read(plan, name)?.1, self.limits);
        batches.try_fold(0, |count, batch| batch.map(|_| count + 1))
    }

    /// Writes the changes of a plan. Leaves out the keys that were `deleted` since it was made, each
    /// at the given revision.
    ///
    /// # Errors
    /// If a request fails. The plan can then be applied again.
    pub fn apply(
        &self,
        changes: Reader<'_>,
        deleted: &BTreeMap<Bytes, u64>,
        timeout: Duration,
    ) -> Result<Written, Error> {
        // No key has the revision that deleted it, so the condition on such a key fails.
        let seen = |change: &Change| deleted.get(&change.key).copied().unwrap_or(change.seen);
        let changes = changes.map(|change| change.map(|it| Change { seen: seen(&it), ..it }));
        // Use a new connection: the user may have taken longer to confirm than a session lasts.
        block_on(async {
            let client =
                self.builder.clone().deadline(RETRY_TIMEOUT.max(timeout)).connect().await?;
            let written = write::write(&client, write::batches(changes, self.limits)).await;
            let _ = client.close().await;
            written
        })
    }

    /// Copies the entries of the earlier state to a temporary file without a name.
    fn save_earlier(&self, wanted: Wanted, state: &EarlierState<'_>) -> Result<File, Error> {
        let (revision, source) = match state {
            EarlierState::Backup(BackupInput { path, to, .. }) => {
                let moment = to.as_ref().map(|(_, to)| format!(" at {to}")).unwrap_or_default();
                (0, format!("the backup {}{moment}", path.display()))
            }
            EarlierState::Revision(revision) => (*revision, format!("revision {revision}")),
        };
        let head = Head { store: self.store, wanted, source, listed_until: None };
        let (file, name) = (self.folder.scratch()?, self.folder.name());
        let mut writer = Writer::new(&file, &name, &head)?;
        let mut without_keys = head.wanted.clone();
        let mut add = |entry: KeyValue| {
            without_keys.strike(&entry.key);
            writer.add(&Change::back_to(entry))
        };
        if let EarlierState::Backup(source) = state {
            let add_selected = |it: KeyValue, _| {
                if head.wanted.has(&it.key) { add(it) } else { Ok(()) }
            };
            let saved = each_entry(self.frontend, source, b"", add_selected)?;
            self.require_own(&saved)?;
        } else {
            block_on(async {
                let client = self.builder.clone().sessionless(true).connect().await?;
                let mut entries = head.wanted.entries(&client, revision);
                while let Some(entry) = entries.next(None).await? {
                    add(entry)?;
                }
                Ok::<_, Error>(())
            })?;
        }
        writer.finish()?;
        self.refuse_to_empty(&without_keys).map(|()| file)
    }

    /// Refuses a backup of another store, whose values were never this one's.
    fn require_own(&self, saved: &quorate_state::kv::backup::Head) -> Result<(), Error> {
        let (cluster, store) = self.store;
        let is_own_store = saved.store.0 == store || !saved.store.is_known();
        if (saved.cluster_id.0 == cluster && is_own_store) || self.options.other_cluster {
            return Ok(());
        }
        let text = format!(
            "this is a backup of another cluster, named {}, or of this one before a restore. If \
             you mean it, add --other-cluster. Nothing was written",
            escape(saved.cluster.as_bytes())
        );
        Err(Error::new(Cause::WrongCluster, text))
    }

    /// Refuses to remove all keys of a prefix or pattern that had none in the earlier state: the
    /// time or the backup is probably wrong.
    fn refuse_to_empty(&self, without_keys: &Wanted) -> Result<(), Error> {
        let Options { force, dry_run, missing_only, .. } = *self.options;
        if force || dry_run || missing_only || without_keys.covering().is_empty() {
            return Ok(());
        }
        block_on(async {
            let client = self.builder.clone().sessionless(true).connect().await?;
            let mut entries = without_keys.entries(&client, 0);
            while let Some(entry) = entries.next(None).await? {
                if entry.lease == 0 {
                    return Err(Error::usage(format!(
                        "{} had no keys then, so the rollback would remove all keys there. Check \
                         the time or the backup, or add --force. Nothing was written",
                        without_keys.shown()
                    )));
                }
            }
            Ok(())
        })
    }
}
