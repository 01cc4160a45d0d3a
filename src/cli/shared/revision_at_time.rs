//! Finds the revision that the store had at a time. The times in the history come from the leaders'
//! clocks, and this machine's clock may differ from those.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use quorate_actors::node_status::ClusterTime;
use quorate_core::health::{Offset, TOLERANCE_MS};
use serde::Deserialize;
use serde_json::json;

use crate::cli::args::past_time::shown;
use crate::cli::args::{Common, PastTime};
use crate::cli::shared::connect::http::HttpNodes;
use crate::cli::shared::output::{Failed, exit, warn};
use crate::cli::shared::stderr::say;

/// Formats a time from the history in this machine's time zone.
pub(crate) fn local(unix_ms: i64) -> String {
    let time = Timestamp::from_millisecond(unix_ms).unwrap_or_default();
    time.to_zoned_datetime(TimeZone::system()).strftime("%F %T%.1f %:z").to_string()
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
    at: Option<&PastTime>,
) -> Result<u64, Failed> {
    at.map_or(Ok(revision.unwrap_or(0)), |time| revision_at(common, time, Purpose::Read))
}

/// Why a revision is needed. This decides what happens if the clocks disagree about it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The command warns.
    Read,
    /// The command refuses.
    Write,
}

/// A time by the leader's clock, in milliseconds since 1970.
pub(crate) struct LeaderTime {
    pub(crate) time_ms: i64,
    /// The earliest and latest that this time could be, by the other relevant clocks.
    doubt: [i64; 2],
}

/// Converts a time to the leader's clock.
pub(crate) fn place(nodes: &mut HttpNodes, time: &PastTime) -> Result<LeaderTime, Failed> {
    let (clock, lead) = leaders_clock(nodes)?;
    let now_ms = Timestamp::now().as_millisecond();
    let next_day = time.local.tomorrow().map(|it| it.timestamp().as_millisecond());
    if time.lacks_date() && next_day.is_ok_and(|ms| ms <= now_ms + lead) {
        let text = "that time is in the past on the leader's clock, but not on this machine's: \
                    add the date";
        return Err(Failed::new(exit::NO, "clocks_differ", text));
    }
    let placed = by_clocks(time, now_ms, lead, clock);
    placed.ok_or_else(|| Failed::usage(format!("{} is in the future", shown(&time.local))))
}

/// Reads the leader's clock. Also returns how far it is certainly ahead of this machine's clock.
fn leaders_clock(nodes: &mut HttpNodes) -> Result<(ClusterTime, i64), Failed> {
    // Ask twice: the first request may wait for a node, which would make the measurement inexact.
    nodes.retry::<ClusterTime>("/v1/time")?;
    let asked = Timestamp::now().as_millisecond();
    let clock: ClusterTime = nodes.retry("/v1/time")?;
    let answered = Timestamp::now().as_millisecond();
    Ok((clock, Offset::measured(asked, clock.leader_ms.cast_signed(), answered).millis()))
}

/// `None` if the time is in the future by both clocks.
fn by_clocks(time: &PastTime, now_ms: i64, lead: i64, clock: ClusterTime) -> Option<LeaderTime> {
    let local = time.local.timestamp().as_millisecond();
    let time_ms = if time.is_relative { local + lead } else { local };
    // The user may have read the time from this machine's clock, or from the history.
    let other = if lead.abs() > TOLERANCE_MS { local + lead } else { time_ms };
    let [first, last] = [time_ms.min(other), time_ms.max(other)];
    let difference = clock.difference_ms.cast_signed();
    let is_of_this_leader = now_ms + lead - first + difference < clock.led_ms.cast_signed();
    let margin = if is_of_this_leader { 0 } else { difference };
    let doubt = [first - margin, last + margin];
    (local <= now_ms + lead.max(0)).then_some(LeaderTime { time_ms, doubt })
}

/// Asks for the revision at a time, and names both on standard error.
pub(crate) fn revision_at(common: &Common, time: &PastTime, to: Purpose) -> Result<u64, Failed> {
    let mut nodes = HttpNodes::new(common)?;
    let LeaderTime { time_ms, doubt } = place(&mut nodes, time)?;
    let mut ask = |ms: i64| nodes.retry::<Found>(&format!("/v1/revision?time_ms={}", ms.max(0)));
    let Found { revision, earliest, latest, oldest_ms } = ask(time_ms)?;
    let placed = Timestamp::from_millisecond(time_ms).unwrap_or_default();
    let time = shown(&placed.to_zoned_datetime(time.local.time_zone().clone()));
    let Some(revision) = revision else {
        let start = oldest_ms.map(|ms| format!(": it begins at {}", local(ms))).unwrap_or_default();
        let text = format!(
            "the history does not reach back to {time}{start}. `export` and `rollback` can read a \
             backup with --from, and `history` an archive"
        );
        return Err(Failed::new(exit::NO, "compacted", text));
    };
    let (mut first, mut last) = (revision, latest.unwrap_or(revision));
    if doubt != [time_ms; 2] {
        first = ask(doubt[0])?.revision.unwrap_or(1);
        last = last.max(ask(doubt[1])?.latest.unwrap_or(revision));
    }
    if first < last {
        let text = format!(
            "that time could mean any revision from {first} to {last}, because the members' clocks \
             differ from each other or from this machine's"
        );
        if to == Purpose::Write {
            let advice = "Name a revision instead (`quorate history KEY` lists them). Nothing was \
                written";
            return Err(Failed::new(exit::NO, "clocks_differ", format!("{text}. {advice}")));
        }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Places a time that is 60 s ago by this machine's clock. Returns the earliest, the placed and
    /// the latest time, in seconds from now.
    fn placed(is_relative: bool, lead: i64, difference: u64, led: u64) -> Option<[i64; 3]> {
        let local = Timestamp::from_second(-60).unwrap().to_zoned_datetime(TimeZone::UTC);
        let time = PastTime { local, is_relative, written: String::new() };
        let clock =
            ClusterTime { leader_ms: 0, difference_ms: difference * 1_000, led_ms: led * 1_000 };
        let LeaderTime { time_ms, doubt } = by_clocks(&time, 0, lead * 1_000, clock)?;
        Some([doubt[0], time_ms, doubt[1]].map(|ms| ms / 1_000))
    }

    #[test]
    fn a_time_is_in_doubt_only_by_the_clocks_that_it_may_come_from() {
        assert_eq!(placed(false, 1, 0, 0), Some([-60, -60, -60]));
        assert_eq!(placed(false, 20, 0, 900), Some([-60, -60, -40]));
        assert_eq!(placed(true, 20, 20, 900), Some([-40, -40, -40]));
        assert_eq!(placed(true, -20, 20, 70), Some([-100, -80, -60]));
    }
}
