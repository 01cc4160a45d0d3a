//! `rollback --by`: finds all changes since the moment, in an archive and in the nodes' history.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::Duration;

use bytes::Bytes;
use quorate_backup::archive::changes::{ArchivedChanges, Listed};
use quorate_client::{EventKind, KeyRange};
use quorate_state::kv::ChangeQuery;
use quorate_tools::rollback::{Author, AuthorWrites, Head, RETRY_TIMEOUT, Wanted};
use quorate_tools::text::escape;

use super::RollbackCommand;
use crate::cli::args::{PastTime, Then};
use crate::cli::repair::backup;
use crate::cli::shared::output::{Failed, exit, warn};
use crate::cli::shared::past_changes::{
    NodeChanges, archived_revision, first_revision, last_revision, require_order, unknown_author,
};
use crate::cli::shared::revision_at_time::{Purpose, revision_at};

impl RollbackCommand<'_> {
    /// Writes the plan that undoes the writes of the token or user `name`.
    pub(super) fn plan_by(&self, name: &str, wanted: Wanted, plan: &File) -> Result<(), Failed> {
        let mut archive = self.archive()?;
        let author = self.author(name, archive.as_ref())?;
        let mut writes = self.rollback.collect(author.clone(), wanted)?;
        // The changes after the period matter too: they show who has written last.
        let previous_of = Some(name.to_owned());
        let all = ChangeQuery::of(KeyRange::all());
        let mut query = ChangeQuery { since: author.since, previous_of, ..all };
        let mut is_known = false;
        if let Some(archive) = &mut archive {
            let reached = archive.list(&query, &mut |it| self.take(name, &mut writes, it))?;
            query.since = query.since.max(reached.end.revision + 1);
            is_known = reached.knows_author;
        }
        let mut nodes = NodeChanges::new(self.common, self.patience())?;
        let mut beginning = String::new();
        for prefix in writes.prefixes() {
            let keys = KeyRange::Prefix(prefix.clone());
            let listing = nodes.begin(ChangeQuery { keys, ..query.clone() })?;
            let first = &listing.page;
            if first.is_limited {
                return Err(not_all_readable(&prefix));
            }
            if author.since > first.revision + 1 {
                let text =
                    format!("that is in the future: the store is at revision {}", first.revision);
                return Err(Failed::usage(text));
            }
            query.until = query.until.min(first.revision);
            is_known |= first.is_author_known;
            beginning = first.beginning();
            listing.read(&mut |listed| self.take(name, &mut writes, listed))?;
        }
        if !is_known {
            return Err(unknown_author(name, &beginning));
        }
        Ok(self.rollback.make_plan_by(writes, query.until, plan, self.patience())?)
    }

    fn patience(&self) -> Duration {
        RETRY_TIMEOUT.max(Duration::from_millis(self.common.timeout_ms))
    }

    /// The first moment whose writes are undone. `--to` names the last one whose writes stay.
    fn since(&self) -> Option<Then> {
        self.args.since.clone().or(self.args.to.clone().map(|to| match to {
            Then::Revision(revision) => Then::Revision(revision.saturating_add(1)),
            time @ Then::Time(_) => time,
        }))
    }

    fn archive(&self) -> Result<Option<ArchivedChanges<'_>>, Failed> {
        let Self { common, args, .. } = *self;
        let Some(path) = &args.from else { return Ok(None) };
        // Only the newest line can be that of the running store, so no moment chooses it.
        let source = backup::source(path, &args.identity, None, args.line.as_deref());
        let archive = ArchivedChanges::open(common, &source)?;
        if !self.rollback.is_of(archive.store()) {
            let text = "this is an archive of another cluster, or of this one before a restore. \
                        Nothing was written";
            return Err(Failed::new(exit::CONFIG, "wrong_cluster", text));
        }
        Ok(Some(archive))
    }

    fn author(&self, name: &str, archive: Option<&ArchivedChanges<'_>>) -> Result<Author, Failed> {
        let at = |time: &PastTime| {
            let archived = archive.map(|it| archived_revision(it, time)).transpose()?.flatten();
            archived.map_or_else(|| revision_at(self.common, time, Purpose::Write), Ok)
        };
        let since = self.since();
        require_order(since.as_ref(), self.args.until.as_ref())?;
        Ok(Author {
            name: name.to_owned(),
            since: first_revision(since.as_ref(), &at)?,
            until: last_revision(self.args.until.as_ref(), &at)?,
        })
    }

    fn take(&self, name: &str, writes: &mut AuthorWrites, listed: Listed) -> Result<(), Failed> {
        let what = match listed {
            Listed::Change(change) => return Ok(writes.add(&change)?),
            Listed::Gap(what) => what,
        };
        let other = match self.args.from {
            Some(_) => "check that the archive is up to date",
            None => "read an archive with --from",
        };
        let text = format!(
            "some writes of \"{}\" may be hidden, because {what}. Begin later with --since, or \
             {other}. Nothing was written",
            escape(name.as_bytes())
        );
        Err(Failed::new(exit::NO, "compacted", text))
    }

    /// The keys that a plan brings back, and that were deleted again after it was made, each with that
    /// revision. No condition of a write can tell them from keys that were missing all along.
    pub(super) fn deleted_again(
        &self,
        plan: &File,
        name: &str,
    ) -> Result<BTreeMap<Bytes, u64>, Failed> {
        let mut deleted = BTreeMap::new();
        let (Head { wanted, listed_until, .. }, changes) = self.rollback.read(plan, name)?;
        let Some(listed_until) = listed_until else { return Ok(deleted) };
        let missing = changes.missing_keys()?;
        let mut nodes = NodeChanges::new(self.common, self.patience())?;
        for prefix in wanted.covering().into_iter().filter(|_| !missing.is_empty()) {
            let all = ChangeQuery::of(KeyRange::Prefix(prefix));
            nodes.begin(ChangeQuery { since: listed_until + 1, ..all })?.read(&mut |listed| {
                match listed {
                    Listed::Change(it)
                        if it.kind == EventKind::Delete && missing.contains(&it.key) =>
                    {
                        deleted.insert(it.key, it.revision);
                    }
                    Listed::Change(_) => {}
                    Listed::Gap(what) => warn(
                        self.common.json(),
                        &format!("{what}, so a key that was deleted again may come back"),
                    ),
                }
                Ok(())
            })?;
        }
        Ok(deleted)
    }
}

fn not_all_readable(prefix: &[u8]) -> Failed {
    let advice = match prefix {
        b"queue/" => "items move between queues, so use a token that covers all of them",
        _ => "name its own keys with --prefix",
    };
    let text = format!(
        "your token may not read all keys that begin with \"{}\", so it cannot see all writes: \
         {advice}. Nothing was written",
        escape(prefix)
    );
    Failed::new(exit::NOT_PERMITTED, "permission_denied", text)
}
