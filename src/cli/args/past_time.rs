//! Times as people write and read them.

use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{AmbiguousOffset, TimeZone};
use jiff::{Span, Timestamp, ZonedDateTime};
use quorate_state::kv::TICK_MS;

const FORMS: &str = "write a time such as 14:03, 14:03:20, -10m, \"2026-01-31 14:03\" or \
                     2026-01-31T14:03:00Z";

/// A time as the user has written it.
#[derive(Clone, Debug)]
pub struct PastTime {
    /// The time by this machine's clock.
    pub(crate) local: ZonedDateTime,
    /// Whether the time is relative to now, so that it can also be computed from another clock.
    pub(crate) is_relative: bool,
    pub(crate) written: String,
}

impl PastTime {
    /// Whether the user gave no date, so that this machine's clock chose the day.
    pub(crate) fn lacks_date(&self) -> bool {
        is_time_of_day(&self.written)
    }

    /// The start of this time's tenth of a second, which is the precision of the history.
    pub(crate) fn rounded_down(&self) -> Self {
        let time_ms = self.local.timestamp().as_millisecond();
        let start = Timestamp::from_millisecond(time_ms - time_ms % TICK_MS.cast_signed());
        let local = start.unwrap_or_default().to_zoned_datetime(self.local.time_zone().clone());
        Self { local, ..self.clone() }
    }
}

fn is_time_of_day(word: &str) -> bool {
    word.find(':').is_some_and(|colon| colon <= 2)
}

/// Parses a time. Without a zone, this machine's zone is used. Only the cluster's clock can say
/// whether the time is in the future.
pub(super) fn past_time(word: &str) -> Result<PastTime, String> {
    let zone = TimeZone::try_system();
    if zone.is_err() && std::env::var_os("TZ").is_some() {
        return Err("the variable TZ names no time zone that this machine knows".to_owned());
    }
    let word = word.trim();
    let local = parse(word, &Timestamp::now().to_zoned_datetime(zone.unwrap_or(TimeZone::UTC)))?;
    Ok(PastTime { local, is_relative: word.starts_with('-'), written: word.to_owned() })
}

fn parse(word: &str, now: &ZonedDateTime) -> Result<ZonedDateTime, String> {
    if word.starts_with('-') {
        word.parse::<Span>().and_then(|span| now.checked_add(span)).map_err(|_| FORMS.to_owned())
    } else if is_time_of_day(word) {
        time_of_day(word, now)
    } else {
        full_date(&compact(word), now.time_zone())
    }
}

/// Turns the forms of [`shown`] and of `date` into RFC 3339.
fn compact(word: &str) -> String {
    let word =
        word.rsplit_once(" (").filter(|(_, zone)| zone.ends_with(')')).map_or(word, |it| it.0);
    word.replace(" UTC", "Z").replace(" +", "+").replace(" -", "-")
}

/// The most recent moment with this time of day, which may be yesterday.
fn time_of_day(word: &str, now: &ZonedDateTime) -> Result<ZonedDateTime, String> {
    let padded = if word.find(':') == Some(1) { format!("0{word}") } else { word.to_owned() };
    // jiff would ignore an offset here.
    let is_plain = word.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
    let time = padded.parse::<Time>().ok().filter(|_| is_plain).ok_or(FORMS)?;
    let day = if time <= now.time() { Ok(now.date()) } else { now.date().yesterday() };
    in_zone(day.map_err(|_| FORMS)?.to_datetime(time), now.time_zone())
}

fn full_date(word: &str, zone: &TimeZone) -> Result<ZonedDateTime, String> {
    let pieces = Pieces::parse(word).ok().filter(|_| word.contains('-')).ok_or(FORMS)?;
    let time = pieces.date().to_datetime(pieces.time().unwrap_or(Time::midnight()));
    let named = pieces.to_time_zone().map_err(|error| error.to_string())?;
    let offset = pieces.to_numeric_offset().map(TimeZone::fixed);
    in_zone(time, offset.or(named).as_ref().unwrap_or(zone))
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Result<ZonedDateTime, String> {
    let zoned = zone.to_ambiguous_zoned_datetime(time);
    let (AmbiguousOffset::Gap { before, after } | AmbiguousOffset::Fold { before, after }) =
        zoned.offset()
    else {
        return zoned.unambiguous().map_err(|_| FORMS.to_owned());
    };
    let [before, after] = [before, after].map(|offset| {
        Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::fixed(offset)).strftime("%:z").to_string()
    });
    Err(format!("the clocks were changed at that time: write {time}{before} or {time}{after}"))
}

/// A time with its zone. A fraction of a second is shown to a tenth.
pub(crate) fn shown(time: &ZonedDateTime) -> String {
    let name = time.time_zone().iana_name().map(|name| format!(" ({name})")).unwrap_or_default();
    format!("{}{name}", time.strftime("%F %T%.1f %:z"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(word: &str) -> Result<String, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = "2026-10-25T09:00:00Z".parse::<Timestamp>().unwrap().to_zoned_datetime(zone);
        parse(word, &now).map(|time| time.timestamp().to_string())
    }

    #[test]
    fn times_are_read_as_people_write_them() {
        for (word, utc) in [
            ("9:30", "2026-10-25T08:30:00Z"),
            ("09:30:15.5", "2026-10-25T08:30:15.5Z"),
            ("14:03", "2026-10-24T12:03:00Z"),
            ("-10m", "2026-10-25T08:50:00Z"),
            ("-1h30m", "2026-10-25T07:30:00Z"),
            ("2026-10-01", "2026-09-30T22:00:00Z"),
            ("2026-10-01 14:03", "2026-10-01T12:03:00Z"),
            ("2026-10-01T14:03:00Z", "2026-10-01T14:03:00Z"),
            ("2026-10-01 14:03:02.7 -05:00", "2026-10-01T19:03:02.7Z"),
            ("2026-10-01 14:03:02.7 +02:00 (Europe/Berlin)", "2026-10-01T12:03:02.7Z"),
            ("2026-10-01 14:03 UTC", "2026-10-01T14:03:00Z"),
            ("2026-10-25T02:30+02:00", "2026-10-25T00:30:00Z"),
        ] {
            assert_eq!(parsed(word).as_deref(), Ok(utc), "{word}");
        }
    }

    #[test]
    fn a_time_that_is_unclear_is_refused() {
        for (word, why) in [
            ("02:30", "T02:30:00+02:00 or 2026-10-25T02:30:00+01:00"),
            ("09:30+05:00", "such as"),
            ("25:00", "such as"),
            ("10m", "such as"),
            ("20260101", "such as"),
            ("", "such as"),
        ] {
            assert!(parsed(word).unwrap_err().contains(why), "{word}");
        }
    }
}
