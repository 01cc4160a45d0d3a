//! The revision that the store had at a time.

use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};
use serde::Deserialize;
use serde_json::json;

use crate::cli::args::Common;
use crate::cli::args::past_time::shown;
use crate::cli::shared::connect::http::Nodes;
use crate::cli::shared::output::{Failed, exit, warn};
use crate::cli::shared::say::say;

/// A time of the history, in this machine's zone.
pub(crate) fn local(unix_ms: i64) -> String {
    let time = Timestamp::from_millisecond(unix_ms).unwrap_or_default();
    time.to_zoned(TimeZone::system()).strftime("%F %T%.1f %:z").to_string()
}

/// The answer of `/v1/revision`.
#[derive(Deserialize)]
struct Found {
    revision: Option<u64>,
    earliest: Option<u64>,
    latest: Option<u64>,
    oldest_ms: Option<i64>,
}

/// The revision of `--revision` or `--at`; 0 for the current one.
pub(crate) fn revision(
    common: &Common,
    revision: Option<u64>,
    at: Option<&Zoned>,
) -> Result<u64, Failed> {
    at.map_or(Ok(revision.unwrap_or(0)), |time| revision_at(common, time))
}

/// Asks for the revision at a time, and names both on standard error.
pub(crate) fn revision_at(common: &Common, time: &Zoned) -> Result<u64, Failed> {
    let query = format!("/v1/revision?time_ms={}", time.timestamp().as_millisecond().max(0));
    let Found { revision, earliest, latest, oldest_ms } = Nodes::new(common)?.retry(&query)?;
    let time = shown(time);
    let Some(revision) = revision else {
        let start = oldest_ms.map(|ms| format!(": it begins at {}", local(ms))).unwrap_or_default();
        let text = format!(
            "the history does not reach back to {time}{start}. `export` and `rollback` can read a \
             backup with --from"
        );
        return Err(Failed::new(exit::NO, "compacted", text));
    };
    if let Some(latest) = latest.filter(|latest| *latest > revision) {
        let text = format!(
            "the leaders' clocks disagree about that time: it is between revisions {revision} and {latest}"
        );
        warn(common.json(), &text);
    }
    if let Some(earliest) = earliest.filter(|earliest| *earliest < revision) {
        let text = format!(
            "times are precise to 0.1 s, so the changes after revision {earliest} may have \
             happened just after that time"
        );
        warn(common.json(), &text);
    }
    if common.json() {
        say(json!({"at": {"time": time, "revision": revision}}));
    } else if !common.quiet {
        say(format_args!("{time} is revision {revision}"));
    }
    Ok(revision)
}
