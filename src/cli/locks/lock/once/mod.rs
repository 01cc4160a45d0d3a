//! `lock --once-per`: runs a job only if it has not succeeded in this period.
//!
//! The lock keeps runs apart, and passes on when a machine dies. A record beside it says when the
//! job last succeeded. Its times come from the leader's clock, on which all machines agree. A key
//! with a time to live would not do: an outage or a restore lengthens it, and a run would be skipped.

use std::io::{self, IsTerminal};
use std::time::Duration;

use quorate_actors::node_status::ClusterTime;
use quorate_client::{Client, Held, LockError, Success, Txn, lease_clock};
use quorate_tools::text::{escape, shell_word};

use super::{job, lost, unless_ended};
use crate::cli::args::{Common, LockArgs};
use crate::cli::shared::connect::http::HttpNodes;
use crate::cli::shared::job::StopSignals;
use crate::cli::shared::output::{Failed, exit, hint};
use crate::config::this_machine::host_name;
pub(super) use record::print_last_run;
use record::{End, Record, Run, time};
use schedule::Schedule;

mod record;
mod schedule;

/// How long the command tries to record a success. Without that record, the job runs again.
const RECORDING: Duration = Duration::from_secs(60);

/// One start of a job that runs once in a period.
pub(super) struct Once<'a> {
    common: &'a Common,
    client: &'a Client,
    name: &'a str,
    holder: String,
    period_ms: u64,
    is_forced: bool,
    /// The leader's time at this start. It decides whether the job is due, however long the command
    /// then waits for the lock.
    started_ms: u64,
    /// The same moment on [`lease_clock`].
    started: Duration,
}

impl<'a> Once<'a> {
    /// Reads the leader's clock, for a command that has `started` then on [`lease_clock`]. `None`
    /// without `--once-per`.
    pub(super) async fn start(
        common: &'a Common,
        client: &'a Client,
        name: &'a str,
        args: &LockArgs,
        started: Duration,
    ) -> Result<Option<Self>, Failed> {
        let Some(period_ms) = args.once_per else { return Ok(None) };
        let mut nodes = HttpNodes::new(common)?;
        let asking = tokio::task::spawn_blocking(move || nodes.retry::<ClusterTime>("/v1/time"));
        let leader_ms = asking.await.expect("a panic ends the process")?.leader_ms;
        // An election may have delayed the answer, and must not make the start a late one.
        let started_ms = leader_ms.saturating_sub(elapsed_ms(started));
        let this_process = || format!("{}, process {}", host_name(), std::process::id());
        let holder = args.holder.clone().unwrap_or_else(this_process);
        let is_forced = args.force;
        Ok(Some(Self { common, client, name, holder, period_ms, is_forced, started_ms, started }))
    }

    /// Whether this start has nothing to do. That needs no lock.
    pub(super) async fn is_done(&self) -> Result<bool, Failed> {
        Ok(self.skips(self.read().await?.0.as_ref()))
    }

    /// Runs the job if it is still due, and records how it has ended.
    pub(super) async fn run(
        &self,
        held: &Held,
        endings: &mut StopSignals,
        program: &str,
        words: &[String],
    ) -> Result<(), Failed> {
        let Some(begun) = unless_ended(endings, self.record_start(held)).await? else {
            return Ok(());
        };
        match job::run(self.common, held, endings, program, words).await {
            Ok(()) => self.record_success(begun, endings).await,
            Err(failed) => {
                // Any other failure is not the job's own. Either way, the job is still due.
                if failed.silent {
                    let _ = self.client.transaction(self.ending(begun, failed.exit)).await;
                }
                Err(failed)
            }
        }
    }

    fn now_ms(&self) -> u64 {
        self.started_ms.saturating_add(elapsed_ms(self.started))
    }

    /// The job's record, and the revision of its key. `--force` drops a record that is of no use.
    async fn read(&self) -> Result<(Option<Record>, u64), Failed> {
        let Some(entry) = self.client.get(record::key(self.name)).await?.entry else {
            return Ok((None, 0));
        };
        match Record::parse(self.name, &entry.value).and_then(|it| self.checked(it)) {
            Err(failed) if !self.is_forced => Err(failed),
            record => Ok((record.ok(), entry.mod_revision)),
        }
    }

    /// Refuses a record from a clock that was far ahead, which would suppress the job silently.
    fn checked(&self, record: Record) -> Result<Record, Failed> {
        let latest_ms = self.now_ms().saturating_add(self.period_ms / 2);
        let Some(ahead) = record.schedule.filter(|it| it.started_ms > latest_ms) else {
            return Ok(record);
        };
        let text = format!(
            "the job last ran at {}, but the leader's clock shows {}: check the nodes' clocks, \
             then run it once with --force",
            time(ahead.started_ms),
            time(self.now_ms())
        );
        Err(Failed::new(exit::NO, "clocks_differ", text))
    }

    fn schedule_of(&self, record: &Record) -> Option<Schedule> {
        record.schedule.map(|it| it.with_period(self.period_ms))
    }

    /// Whether the job is not due. Only a person is told, because cron sends a mail for any output.
    fn skips(&self, record: Option<&Record>) -> bool {
        let due_ms = record.and_then(|it| self.schedule_of(it)).map_or(0, Schedule::due_ms);
        let skips = self.started_ms < due_ms && !self.is_forced;
        if skips && (self.common.verbose || io::stderr().is_terminal()) {
            let text = format!(
                "the job has run in this period, and is due again at {}: see `quorate lock {} \
                 --last-run`, or add --force",
                time(due_ms),
                shell_word(self.name)
            );
            hint(self.common, Some(text));
        }
        skips
    }

    /// Returns the record that it has written, or `None` if the job is not due.
    async fn record_start(&self, held: &Held) -> Result<Option<Record>, Failed> {
        let key = record::key(self.name);
        loop {
            let (earlier, revision) = self.read().await?;
            if self.skips(earlier.as_ref()) {
                return Ok(None);
            }
            let holder = self.holder.clone();
            let last_run =
                Run { holder, fence: held.fence(), started_ms: self.now_ms(), end: None };
            let begun = Record { last_run, schedule: earlier.as_ref().and_then(|it| it.schedule) };
            // A holder that has lost the lock may still record its success first.
            let write = Txn::new().if_mod_revision(&key, revision).put(&key, begun.to_json());
            match held.transaction(write).await {
                Ok(written) if written.succeeded => {
                    hint(self.common, earlier.and_then(|it| interruption(&it.last_run)));
                    return Ok(Some(begun));
                }
                Ok(_) => {}
                Err(LockError::Client(error)) => return Err(error.into()),
                Err(_) => return Err(lost("the lock was lost before the command was started")),
            }
        }
    }

    async fn record_success(&self, begun: Record, endings: &mut StopSignals) -> Result<(), Failed> {
        let deadline = RECORDING.max(Duration::from_millis(self.common.timeout_ms));
        // Submitted before a signal can end the wait, so that it is ahead of the lock's release.
        let recording = self.client.submit(self.ending(begun, 0).into(), Some(deadline));
        let reason = match unless_ended(endings, recording).await {
            Ok(Success::Transaction { succeeded: true, .. }) => return Ok(()),
            Ok(_) => "its record was changed meanwhile".to_owned(),
            Err(signalled) if signalled.silent => return Err(signalled),
            Err(failed) => failed.message,
        };
        let text = format!("the job has succeeded, but may run again in this period: {reason}");
        Err(Failed::new(exit::OVERLOADED, "not_recorded", text))
    }

    /// The write that records a run's end. It does not need the lock: a job that is done stays done,
    /// unless another run has begun.
    fn ending(&self, begun: Record, exit_code: i32) -> Txn {
        let key = record::key(self.name);
        let unchanged = Txn::new().if_value(&key, begun.to_json());
        let schedule = match self.schedule_of(&begun) {
            _ if exit_code != 0 => begun.schedule,
            Some(schedule) => Some(schedule.after_run(self.started_ms)),
            None => Some(Schedule::new(self.period_ms, self.started_ms)),
        };
        let duration_ms = self.now_ms().saturating_sub(begun.last_run.started_ms);
        let last_run = Run { end: Some(End { duration_ms, exit_code }), ..begun.last_run };
        unchanged.put(&key, Record { last_run, schedule }.to_json())
    }
}

fn elapsed_ms(since: Duration) -> u64 {
    u64::try_from((lease_clock() - since).as_millis()).unwrap_or(u64::MAX)
}

/// A warning if this run never ended. Its own machine may be unable to report that.
fn interruption(run: &Run) -> Option<String> {
    run.end.is_none().then(|| {
        let holder = escape(run.holder.as_bytes());
        format!(
            "the run of {} by \"{holder}\" was interrupted: running the job again",
            time(run.started_ms)
        )
    })
}
