//! `backup show`, `backup verify` and `backup forget` for an archive.

use std::time::Duration;

use quorate_actors::runtime::clock::unix_ms;
use quorate_backup::BackupInput;
use quorate_backup::archive::Moment;
use quorate_backup::archive::inspect::{Covered, Summary, inspect};
use quorate_state::kv::in_words;
use serde_json::{Value, json};

use super::nodes::prepared;
use crate::cli::args::Common;
use crate::cli::cluster::status::{Answer, NodeSurvey, admitted};
use crate::cli::shared::connect::{first_answer, http_agent, run, url};
use crate::cli::shared::output::{Failed, exit, print_line};

/// Prints the moments that are covered. Fails if a file is missing, or if `verifies` and one is
/// damaged.
pub(super) fn show(
    common: &Common,
    source: &BackupInput<'_>,
    verifies: bool,
) -> Result<(), Failed> {
    let summary = inspect(common, source, verifies)?;
    let Summary { place, spans, faults, .. } = &summary;
    if common.json() {
        let spans: Value = spans.iter().map(span_as_json).collect();
        let verified = verifies && faults.is_empty();
        print_line(json!({"spans": spans, "faults": faults, "verified": verified}))?;
    } else {
        print(&summary)?;
    }
    if !faults.is_empty() {
        let text = format!("damaged archive: {place}: {}", faults.join("; "));
        return Err(Failed::new(exit::DAMAGED, "damaged", text));
    }
    if verifies && !common.json() {
        print_line(format_args!(
            "whole: every checksum is right, and the replayed state has the cluster's hash. {}",
            end_of(spans)
        ))?;
    }
    Ok(())
}

/// An archive that nobody writes any more is whole too, so the verdict says where it ends.
fn end_of(spans: &[Covered]) -> String {
    let end_ms = spans.iter().map(|span| span.end.time_ms).max().unwrap_or_default();
    let age = match unix_ms().saturating_sub(end_ms) / 1_000 {
        seconds @ ..120 => format!("{seconds} s"),
        seconds @ ..7_200 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3_600),
    };
    format!("It has no write of the last {age}: `quorate status` shows whether it goes on")
}

fn print(Summary { spans, bytes, bases, logs, encrypted, .. }: &Summary) -> Result<(), Failed> {
    for span in spans {
        print_line(format_args!("line {}: from {} to {}", span.timeline, span.begin, span.end))?;
        if let Some(why) = &span.gap {
            print_line(format_args!("  then a gap: {why}"))?;
        }
    }
    let bytes = in_words(*bytes);
    print_line(format_args!("{bytes}; bases: {bases}, logs: {logs}, encrypted: {encrypted}"))
}

fn span_as_json(span: &Covered) -> Value {
    let moment = |it: Moment| json!({"revision": it.revision, "time_ms": it.time_ms});
    json!({
        "line": span.timeline, "from": moment(span.begin), "to": moment(span.end),
        "bases": span.bases, "logs": span.logs, "gap": span.gap,
    })
}

/// Runs `quorate backup forget`.
pub(super) fn forget(common: &Common) -> Result<(), Failed> {
    let survey = run(NodeSurvey::take_now(common))?;
    admitted(&survey.answers)?;
    survey.one_cluster()?;
    let timeout = Duration::from_millis(common.timeout_ms);
    let mut missed = Vec::new();
    for Answer { address, status, .. } in &survey.answers {
        match status {
            Ok(status) if status.archives.is_empty() && status.lacks_store() => {}
            Ok(status) => match forget_at(address, timeout) {
                Ok(()) => {}
                // A node without archives is asked only whether the token may do this.
                Err(failed) if status.archives.is_empty() && failed.exit != exit::NOT_PERMITTED => {
                }
                Err(failed) if failed.exit == exit::UNREACHABLE => missed.push(failed.message),
                Err(failed) => return Err(failed),
            },
            Err(why) => missed.push(format!("{address}: {why}")),
        }
    }
    if !missed.is_empty() {
        let text = format!(
            "some nodes still expect an archive, so run this again ({})",
            missed.join("; ")
        );
        return Err(Failed::new(exit::UNREACHABLE, "unreachable", text));
    }
    match common.json() {
        true => print_line(json!({"forgotten": true})),
        false => {
            print_line("the nodes no longer expect an archive, unless `backup follow` still runs")
        }
    }
}

fn forget_at(address: &str, timeout: Duration) -> Result<(), Failed> {
    let request =
        |address: &str| Ok(prepared(http_agent().delete(url(address, "/v1/archives"))).call());
    let answer = first_answer(&[address.to_owned()], timeout, request)?;
    answer.map(drop).map_err(|reason| Failed::new(exit::UNREACHABLE, "unreachable", reason))
}
