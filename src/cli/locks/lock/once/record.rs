//! What the cluster stores of a job's runs, and `lock --last-run`, which prints it.

use quorate_client::{Client, Lock};
use quorate_tools::text::{escape, shell_word};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::schedule::Schedule;
use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::revision_at_time::local;
use crate::cli::shared::wall_clock::span;

/// The value of a job's [`key`], as JSON. Times are by the leader's clock, since 1970.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) last_run: Run,
    /// `None` until a run has succeeded.
    pub(super) schedule: Option<Schedule>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Run {
    pub(super) holder: String,
    pub(super) fence: u64,
    pub(super) started_ms: u64,
    /// `None` while the job runs, and for good if its machine died or lost the lock.
    pub(super) end: Option<End>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct End {
    pub(super) duration_ms: u64,
    pub(super) exit_code: i32,
}

/// The place of the lease 0, which nobody has. So a token for just this lock may write the key, and
/// it never counts as a holder.
pub(super) fn key(name: &str) -> String {
    format!("lock/{name}/0")
}

impl Record {
    pub(super) fn parse(name: &str, value: &[u8]) -> Result<Self, Failed> {
        serde_json::from_slice(value).map_err(|_| {
            let text = format!(
                "the key {} does not hold the record of a job: `--once-per` with `--force` replaces it",
                shell_word(&key(name))
            );
            Failed::new(exit::NO, "not_a_record", text)
        })
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a record has only texts and numbers")
    }

    async fn read(client: &Client, name: &str) -> Result<Self, Failed> {
        let Some(entry) = client.get(key(name)).await?.entry else {
            let text =
                format!("no job has run under \"{}\" with --once-per", escape(name.as_bytes()));
            return Err(Failed::new(exit::NO, "not_found", text));
        };
        Self::parse(name, &entry.value)
    }
}

pub(super) fn time(unix_ms: u64) -> String {
    local(unix_ms.cast_signed())
}

/// Runs `quorate lock NAME --last-run`.
pub(in crate::cli::locks::lock) async fn print_last_run(
    common: &Common,
    client: &Client,
    lock: &Lock,
    name: &str,
) -> Result<(), Failed> {
    let (Record { last_run: run, schedule }, is_running) = loop {
        let record = Record::read(client, name).await?;
        let is_running =
            lock.contenders().await?.iter().any(|it| it.fence == record.last_run.fence);
        // A run that has ended between the two reads must not look as if its machine had died.
        if Record::read(client, name).await? == record {
            break (record, is_running);
        }
    };
    let state = match run.end {
        Some(End { exit_code: 0, .. }) => "succeeded",
        Some(_) => "failed",
        None if is_running => "running",
        None => "interrupted",
    };
    let due_ms = schedule.map(Schedule::due_ms);
    if common.json() {
        return print_line(json!({
            "state": state,
            "holder": run.holder,
            "fence": run.fence,
            "started_ms": run.started_ms,
            "duration_ms": run.end.map(|end| end.duration_ms),
            "exit_code": run.end.map(|end| end.exit_code),
            "due_ms": due_ms,
        }));
    }
    let end =
        run.end.map(|it| format!(" after {}, exit code {}", span(it.duration_ms), it.exit_code));
    print_line(format_args!("state    {state}{}", end.unwrap_or_default()))?;
    print_line(format_args!("started  {}", time(run.started_ms)))?;
    print_line(format_args!("holder   {}", escape(run.holder.as_bytes())))?;
    print_line(format_args!("due      {}", due_ms.map_or("now".to_owned(), time)))
}
