//! `rollback`: brings keys back to an earlier state, or undoes one token's writes, by new writes.

use std::fs::File;
use std::path::Path;
use std::time::Duration;

use quorate_tools::rollback::{Action, EarlierState, Head, Options, Rollback, Wanted, Written};

use self::report::{PlanReport, SHOWN, counted};
use crate::cli::args::{Common, RollbackArgs, Then};
use crate::cli::repair::backup;
use crate::cli::shared::confirm::confirm;
use crate::cli::shared::connect::http::{HttpNodes, percent};
use crate::cli::shared::connect::{builder, key};
use crate::cli::shared::output::Failed;
use crate::cli::shared::revision_at_time::{self, Purpose};
use crate::cli::shared::stderr::say;

mod by_author;
mod report;

struct RollbackCommand<'a> {
    common: &'a Common,
    args: &'a RollbackArgs,
    rollback: Rollback<'a>,
}

/// Runs `quorate rollback`.
///
/// # Errors
/// If a request fails. Exit code 1 if the user declines, or keys in conflict were left alone.
pub fn rollback(common: &Common, args: &RollbackArgs) -> Result<(), Failed> {
    let keys =
        |all: &[String]| all.iter().map(|it| key(it, &args.escapes)).collect::<Result<_, _>>();
    let mut wanted = Wanted { prefixes: keys(&args.prefix)?, patterns: keys(&args.pattern)? };
    if args.by.is_some() && wanted.covering().is_empty() {
        wanted.patterns.push("**".into());
    }
    let [to, since, until] =
        [&args.to, &args.since, &args.until].map(|it| it.as_ref().map(Then::written));
    let RollbackArgs { other_cluster, missing_only, force, dry_run, .. } = *args;
    let options = Options {
        to,
        by: args.by.as_ref().map(|name| format!("{name:?} {since:?} {until:?}")),
        from: args.from.clone(),
        undo: args.undo.clone(),
        other_cluster,
        missing_only,
        force,
        dry_run,
    };
    let rollback = Rollback::connect(common, builder(common)?, &options)?;
    RollbackCommand { common, args, rollback }.run(wanted)
}

impl RollbackCommand<'_> {
    fn run(&self, wanted: Wanted) -> Result<(), Failed> {
        let Self { common, args, rollback } = self;
        let path = args.resume.clone().unwrap_or_else(|| rollback.plan_path(&wanted));
        if args.resume.is_some() || path.exists() {
            let plan = rollback.resume(&path, args.resume.is_some())?;
            let is_confirmed = self.ask(&plan, &path.to_string_lossy())?;
            return if is_confirmed { self.execute(&plan, &path) } else { Ok(()) };
        }
        let (draft, _unfinished) = rollback.folder.draft(*common)?;
        match &args.by {
            Some(name) => self.plan_by(name, wanted, draft.as_file())?,
            None => rollback.make_plan(wanted, &self.earlier_state()?, draft.as_file())?,
        }
        if self.ask(draft.as_file(), &rollback.folder.name())? {
            self.execute(&rollback.folder.save(draft, &path)?, &path)?;
        }
        Ok(())
    }

    fn earlier_state(&self) -> Result<EarlierState<'_>, Failed> {
        let Self { common, args, .. } = *self;
        Ok(match (&args.from, &args.to) {
            (Some(from), to) => EarlierState::Backup(backup::source(
                from,
                &args.identity,
                to.clone(),
                args.line.as_deref(),
            )),
            (None, Some(Then::Revision(revision))) => EarlierState::Revision(*revision),
            (None, Some(Then::Time(time))) => {
                EarlierState::Revision(revision_at_time::revision_at(common, time, Purpose::Write)?)
            }
            (None, None) => EarlierState::Revision(0),
        })
    }

    /// Shows a plan, and returns whether to apply it.
    fn ask(&self, plan: &File, name: &str) -> Result<bool, Failed> {
        let Self { common, args, .. } = *self;
        let (head, changes) = self.rollback.read(plan, name)?;
        if args.dry_run {
            return report::dry_run(common, changes).map(|()| false);
        }
        let summary = PlanReport::of(changes, &Written::default(), SHOWN)?;
        summary.print(|_| !common.json())?;
        match self.rollback.count_transactions(plan, name)? {
            0 => {
                let nothing = Written::default();
                let changes = self.rollback.read(plan, name)?.1;
                let summary = PlanReport::for_result(common, changes, &nothing)?;
                return report::result(common, (&head, &summary), &nothing, None).map(|()| false);
            }
            count @ 2.. if !common.json() => say(format_args!(
                "this takes {count} transactions, so readers may see it half done. If it is \
                 interrupted, run the same command again"
            )),
            _ => {}
        }
        let keys = counted(summary.count(Action::writes));
        let removed = summary.count(Action::removes);
        let question =
            format!("change {keys} under {} (removing {removed} of them)?", head.wanted.shown());
        confirm(&question, args.yes).map(|()| true)
    }

    fn execute(&self, plan: &File, path: &Path) -> Result<(), Failed> {
        let name = path.to_string_lossy();
        self.record(&self.rollback.read(plan, &name)?.0, "begins");
        let deleted = self.deleted_again(plan, &name);
        let (head, changes) = self.rollback.read(plan, &name)?;
        let timeout = Duration::from_millis(self.common.timeout_ms);
        let written = deleted.and_then(|it| Ok(self.rollback.apply(changes, &it, timeout)?));
        let again = format!(
            "run the same command again, or `quorate rollback --resume {}`",
            quorate_tools::text::shell_word(&name)
        );
        let written = written.map_err(|it| Failed {
            message: format!("{}. The rollback is not complete: {again}", it.message),
            ..it
        })?;
        let changes = self.rollback.read(plan, &name)?.1;
        let summary = PlanReport::for_result(self.common, changes, &written)?;
        let left = counted(summary.conflicts(&head));
        self.record(
            &head,
            &format!("has ended at revision {}, with {left} in conflict", written.revision),
        );
        let saved = self.rollback.folder.finish(path, written.revision);
        report::result(self.common, (&head, &summary), &written, Some(&saved))
    }

    /// Puts a step in the cluster's event log. The rollback does not depend on that.
    fn record(&self, head: &Head, step: &str) {
        let what = format!("of {} to {}", head.wanted.shown(), head.source);
        let what: String =
            what.char_indices().take_while(|(at, _)| *at < 300).map(|it| it.1).collect();
        let prefix = percent(head.wanted.covering().first().map_or(&[], |prefix| prefix));
        let text = percent(format!("{what} {step}").as_bytes());
        let query = format!("/v1/events/rollback?prefix={prefix}&text={text}");
        let sent =
            HttpNodes::new(self.common).and_then(|mut it| it.change(http::Method::PUT, &query));
        if let Err(failed) = sent {
            log::debug!("the rollback is not in the event log: {}", failed.message);
        }
    }
}
