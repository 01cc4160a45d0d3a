//! `rollback`: brings keys back to an earlier state, by new writes.
//!
//! It compares, saves a plan, and then writes from that plan. So it can be stopped anywhere: the same
//! command finds the plan, and goes on.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use quorate_client::{KeyValue, Limits};

use self::file::{Head, Reader, Writer};
use self::folder::Folder;
use self::plan::{Action, Change, Leases, Planner};
use self::report::{SHOWN, Summary, counted};
use self::selection::Wanted;
use self::write::Written;
use crate::cli::args::{Common, RollbackArgs, Then};
use crate::cli::repair::backup::{self, saved};
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::http::{Nodes, percent};
use crate::cli::shared::connect::{builder, key, run};
use crate::cli::shared::output::{Failed, escape, exit, warn};
use crate::cli::shared::say::say;
use crate::cli::shared::times::{self, Purpose};

mod file;
mod folder;
mod plan;
mod report;
mod selection;
mod write;

/// A write is retried for at least this long, so that a failover does not interrupt the rollback.
const PATIENCE: Duration = Duration::from_secs(30);
/// After this time, repeating a command may mean a new rollback, so its plan is not resumed.
const SAME_MEANING: Duration = Duration::from_secs(3_600);

struct Rollback<'a> {
    common: &'a Common,
    args: &'a RollbackArgs,
    folder: Folder,
    /// The ids of the cluster and of its store.
    store: (u64, u64),
    limits: Limits,
}

/// Runs `quorate rollback`.
///
/// # Errors
/// If a request fails. Exit code 1 if the user declines, or keys that somebody else wrote were left.
pub fn rollback(common: &Common, args: &RollbackArgs) -> Result<(), Failed> {
    let keys =
        |all: &[String]| all.iter().map(|it| key(it, &args.escapes)).collect::<Result<_, _>>();
    let wanted = Wanted { prefixes: keys(&args.prefix)?, patterns: keys(&args.pattern)? };
    let (store, limits) = run(async {
        let client = builder(common)?.sessionless(true).connect().await?;
        let status = client.status().await?;
        Ok(((status.cluster_id, status.store), client.connection().await?.limits))
    })?;
    let rollback = Rollback { common, args, folder: Folder::find()?, store, limits };
    let path =
        args.resume.clone().unwrap_or_else(|| rollback.folder.unfinished(rollback.hash(&wanted)));
    if args.resume.is_some() || path.exists() {
        return rollback.resume(&path);
    }
    let (draft, _unfinished) = rollback.folder.draft()?;
    let name = rollback.folder.name();
    rollback.make_plan(wanted, draft.as_file())?;
    if rollback.ask(draft.as_file(), &name)? {
        rollback.execute(&rollback.folder.save(draft, &path)?, &path)?;
    }
    Ok(())
}

impl Rollback<'_> {
    /// Identifies the command and its store.
    fn hash(&self, wanted: &Wanted) -> u64 {
        let RollbackArgs { to, from, undo, missing_only, force, .. } = self.args;
        let to = to.as_ref().map(|to| match to {
            Then::Revision(revision) => revision.to_string(),
            Then::Time(time) => time.written.clone(),
        });
        let files = [from, undo].map(|it| it.as_ref().and_then(|it| std::path::absolute(it).ok()));
        let words = format!("{:?} {wanted:?} {to:?} {files:?} {missing_only} {force}", self.store);
        xxhash_rust::xxh3::xxh3_64(words.as_bytes())
    }

    fn resume(&self, path: &Path) -> Result<(), Failed> {
        let name = path.to_string_lossy();
        let plan = File::open(path).map_err(|error| Failed::file(&name, &error))?;
        let (Head { source, .. }, _) = self.read(&plan, &name)?;
        let age =
            plan.metadata().and_then(|it| it.modified()).ok().and_then(|it| it.elapsed().ok());
        if self.args.resume.is_none() && age.is_none_or(|age| age > SAME_MEANING) {
            return Err(Failed::usage(format!(
                "this command was interrupted over an hour ago, while rolling back to {source}. \
                 Finish it with `quorate rollback --resume {name}`, or delete that file"
            )));
        }
        warn(
            self.common.json(),
            &format!("resuming the plan {name}, back to {source}. Later changes are kept"),
        );
        if self.ask(&plan, &name)? { self.execute(&plan, path) } else { Ok(()) }
    }

    /// Opens a plan, which must be for this store.
    fn read<'a>(&self, plan: &'a File, name: &'a str) -> Result<(Head, Reader<'a>), Failed> {
        let (head, changes) = Reader::new(plan, name)?;
        if head.store != self.store {
            let text = format!("the plan {name} was made for another cluster. Nothing was written");
            return Err(Failed::new(exit::CONFIG, "wrong_cluster", text));
        }
        Ok((head, changes))
    }

    fn make_plan(&self, wanted: Wanted, plan: &File) -> Result<(), Failed> {
        let folder = self.folder.name();
        let (earlier, name) = if let Some(path) = &self.args.undo {
            let name = path.to_string_lossy().into_owned();
            (File::open(path).map_err(|error| Failed::file(&name, &error))?, name)
        } else {
            (self.save_earlier(wanted)?, folder.clone())
        };
        let (mut head, earlier) = self.read(&earlier, &name)?;
        if self.args.undo.is_some() {
            head.source = "the state before a rollback".to_owned();
        }
        run(async {
            let client = builder(self.common)?.sessionless(true).connect().await?;
            let plan = Writer::new(plan, &folder, &head)?;
            let planner = Planner { args: self.args, leases: Leases::new(&client), plan };
            planner.compare(earlier, head.wanted.entries(&client, 0)).await
        })
    }

    /// Copies the entries of the earlier state to a temporary file without a name.
    fn save_earlier(&self, wanted: Wanted) -> Result<File, Failed> {
        let Self { common, args, .. } = *self;
        let (revision, source) = match (&args.from, &args.to) {
            (Some(from), to) => {
                let moment = to.as_ref().map(|to| format!(" at {to}")).unwrap_or_default();
                (0, format!("the backup {}{moment}", from.display()))
            }
            (None, to) => {
                let revision = match to {
                    Some(Then::Revision(revision)) => *revision,
                    Some(Then::Time(time)) => times::revision_at(common, time, Purpose::Write)?,
                    None => 0,
                };
                (revision, format!("revision {revision}"))
            }
        };
        let head = Head { store: self.store, wanted, source };
        let (file, name) = (self.folder.scratch()?, self.folder.name());
        let mut writer = Writer::new(&file, &name, &head)?;
        let mut without_keys = head.wanted.clone();
        let mut add = |entry: KeyValue| {
            without_keys.strike(&entry.key);
            writer.add(&Change::back_to(entry))
        };
        if let Some(backup) = &args.from {
            let add_selected = |it: KeyValue| {
                if head.wanted.has(&it.key) { add(it) } else { Ok(()) }
            };
            let source =
                backup::source(backup, &args.identity, args.to.clone(), args.line.as_deref());
            let saved = saved::each_entry(common, &source, b"", add_selected)?;
            self.warn_of_another_cluster(&saved);
        } else {
            run(async {
                let client = builder(common)?.sessionless(true).connect().await?;
                let mut entries = head.wanted.entries(&client, revision);
                while let Some(entry) = entries.next(None).await? {
                    add(entry)?;
                }
                Ok(())
            })?;
        }
        writer.finish()?;
        self.refuse_to_empty(&without_keys).map(|()| file)
    }

    fn warn_of_another_cluster(&self, saved: &quorate_state::kv::backup::Head) {
        if saved.cluster_id.0 != self.store.0 {
            let text = format!(
                "this is a backup of another cluster, named {}, or of this one before a restore",
                escape(saved.cluster.as_bytes())
            );
            warn(self.common.json(), &text);
        }
    }

    /// Refuses to remove all keys of a prefix or pattern that had none in the earlier state: the
    /// time or the backup is probably wrong.
    fn refuse_to_empty(&self, without_keys: &Wanted) -> Result<(), Failed> {
        let RollbackArgs { force, dry_run, missing_only, .. } = *self.args;
        if force || dry_run || missing_only || without_keys.covering().is_empty() {
            return Ok(());
        }
        run(async {
            let client = builder(self.common)?.sessionless(true).connect().await?;
            let mut entries = without_keys.entries(&client, 0);
            while let Some(entry) = entries.next(None).await? {
                if entry.lease == 0 {
                    return Err(Failed::usage(format!(
                        "{} had no keys then, so the rollback would remove all keys there. Check \
                         the time or the backup, or add --force. Nothing was written",
                        without_keys.shown()
                    )));
                }
            }
            Ok(())
        })
    }

    /// Shows a plan, and returns whether to apply it.
    fn ask(&self, plan: &File, name: &str) -> Result<bool, Failed> {
        let Self { common, args, .. } = *self;
        let (head, changes) = self.read(plan, name)?;
        if args.dry_run {
            return report::dry_run(common, changes).map(|()| false);
        }
        let summary = Summary::of(changes, &Written::default(), SHOWN)?;
        summary.print(|_| !common.json())?;
        let mut batches = write::batches(self.read(plan, name)?.1, self.limits);
        match batches.try_fold(0, |count, batch| batch.map(|_| count + 1))? {
            0 => {
                let changes = self.read(plan, name)?.1;
                return report::result(common, changes, &Written::default(), None).map(|()| false);
            }
            count @ 2.. if !common.json() => say(format_args!(
                "this takes {count} transactions, so readers may see it half done. If it is \
                 interrupted, run the same command again"
            )),
            _ => {}
        }
        let keys = counted(summary.count(Action::writes));
        let removed = summary.count(|action| action == Action::Remove);
        let question =
            format!("change {keys} under {} (removing {removed} of them)?", head.wanted.shown());
        confirm(&question, args.yes).map(|()| true)
    }

    fn execute(&self, plan: &File, path: &Path) -> Result<(), Failed> {
        let name = path.to_string_lossy();
        let (head, changes) = self.read(plan, &name)?;
        self.record(&head, "begins");
        // Use a new connection: the user may have taken longer to confirm than a session lasts.
        let written = run(async {
            let patience = PATIENCE.max(Duration::from_millis(self.common.timeout_ms));
            let client = builder(self.common)?.deadline(patience).connect().await?;
            let written = write::write(&client, write::batches(changes, self.limits)).await;
            let _ = client.close().await;
            written
        });
        let again = format!("run the same command again, or `quorate rollback --resume {name}`");
        let written = written.map_err(|it| Failed {
            message: format!("{}. The rollback is not complete: {again}", it.message),
            ..it
        })?;
        let left = counted(written.left.len());
        self.record(
            &head,
            &format!("has ended at revision {}, with {left} in conflict", written.revision),
        );
        let saved = self.folder.finish(path, written.revision);
        report::result(self.common, self.read(plan, &name)?.1, &written, Some(&saved))
    }

    /// Puts a step in the cluster's timeline. The rollback does not depend on that.
    fn record(&self, head: &Head, step: &str) {
        let what = format!("of {} to {}", head.wanted.shown(), head.source);
        let what: String =
            what.char_indices().take_while(|(at, _)| *at < 300).map(|it| it.1).collect();
        let prefix = percent(head.wanted.covering().first().map_or(&[], |prefix| prefix));
        let text = percent(format!("{what} {step}").as_bytes());
        let query = format!("/v1/events/rollback?prefix={prefix}&text={text}");
        let sent = Nodes::new(self.common).and_then(|mut it| it.change(http::Method::PUT, &query));
        if let Err(failed) = sent {
            log::debug!("the rollback is not in the timeline: {}", failed.message);
        }
    }
}
