//! The names of an archive's files.
//!
//! ```text
//! line-0001-STORE/LAST-AFTER-FINGERPRINT-rREVISION-TIME.KIND[.age]
//! ```

use std::fmt;

use jiff::Timestamp;
use jiff::fmt::strtime;
use quorate_core::log_feed::StateStamp;
use quorate_protocol::types::{Index, StoreId};

const TIME: &str = "%Y%m%dT%H%M%S%.3fZ";

/// Identifies a timeline: the part of an archive that has one store's files. A later store's
/// timeline has a higher number. Flags, folder names and `backup show` call it a "line".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TimelineId {
    pub(super) number: u64,
    store: u64,
}

impl TimelineId {
    pub(super) fn new(number: u64, store: StoreId) -> Self {
        Self { number, store: store.0 }
    }

    pub(super) fn store(self) -> StoreId {
        StoreId(self.store)
    }
}

impl fmt::Display for TimelineId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line-{:04}-{:016x}", self.number, self.store)
    }
}

/// A revision, and a time at which the store had it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Moment {
    /// The revision.
    pub revision: u64,
    /// The leader's clock, in milliseconds since 1970.
    pub time_ms: u64,
}

impl From<StateStamp> for Moment {
    fn from(StateStamp { revision, time_ms, .. }: StateStamp) -> Self {
        Self { revision, time_ms }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = Timestamp::from_millisecond(self.time_ms.cast_signed()).unwrap_or_default();
        let local = time.to_zoned_datetime(jiff::tz::TimeZone::system());
        write!(f, "{} (revision {})", local.strftime("%F %T%.1f %:z"), self.revision)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The state at `last`.
    Base,
    /// The entries in `(after, last]`. A log without entries shows that nothing happened for a
    /// time.
    Log,
    /// An empty file: the archive lacks the entries in `(after, last]`.
    Gap,
    /// An empty file with the checksum of the base of that name.
    Sum,
    /// An empty file: this timeline was still written when a higher one existed.
    ForkMarker,
}

const KINDS: [(Kind, &str); 5] = [
    (Kind::Base, "base"),
    (Kind::Log, "log"),
    (Kind::Gap, "gap"),
    (Kind::Sum, "sum"),
    (Kind::ForkMarker, "rival"),
];

/// The fingerprint of a gap whose files were lost. In any other gap, the cluster lacked the entries.
pub(super) const LOST: u32 = 1;

/// A file of an archive. Files are ordered by timeline, and then by their position in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct File {
    pub(super) timeline: TimelineId,
    pub(super) after: Index,
    pub(super) last: Index,
    /// The newest moment that the file is known to reach.
    pub(super) moment: Moment,
    pub(super) kind: Kind,
    /// For a log, the fingerprint of the entry at `last`; for a base, the fingerprint of the public
    /// keys that it is encrypted to; for a sum, the checksum; for a fork marker, the higher
    /// timeline's number. 0 for none.
    pub(super) fingerprint: u32,
    pub(super) is_encrypted: bool,
    /// Its size, which is not part of the name.
    pub(super) bytes: u64,
    /// See [`Listed::stamp`](super::storage::Listed::stamp). It is not part of the name either.
    pub(super) stamp: u64,
}

impl File {
    /// An empty file that is not encrypted, and has no fingerprint.
    pub(super) fn new(
        timeline: TimelineId,
        kind: Kind,
        after: Index,
        last: Index,
        moment: Moment,
    ) -> Self {
        Self {
            timeline,
            after,
            last,
            moment,
            kind,
            fingerprint: 0,
            is_encrypted: false,
            bytes: 0,
            stamp: 0,
        }
    }

    /// The file that records this base's checksum.
    pub(super) fn sum(&self, checksum: u32) -> Self {
        Self {
            fingerprint: checksum,
            ..Self::new(self.timeline, Kind::Sum, self.after, self.last, self.moment)
        }
    }

    /// The cost of reading the file, in bytes. Fetching it takes about as long as 16 KiB more.
    pub(super) fn weight(&self) -> u64 {
        self.bytes + (16 << 10)
    }

    pub(super) fn name(&self) -> String {
        let Self {
            timeline, after, last, fingerprint, moment: Moment { revision, time_ms }, ..
        } = self;
        let time = Timestamp::from_millisecond(time_ms.cast_signed()).unwrap_or_default();
        let kind = KINDS.iter().find(|(kind, _)| *kind == self.kind).map_or("", |(_, word)| word);
        format!(
            "{timeline}/{:012}-{}-{fingerprint:08x}-r{revision}-{}.{kind}{}",
            last.0,
            after.0,
            time.strftime(TIME),
            if self.is_encrypted { ".age" } else { "" }
        )
    }

    /// `None` for any name that an archive does not write.
    pub(super) fn parse(name: &str, bytes: u64) -> Option<Self> {
        let plain = name.strip_suffix(".age");
        let (stem, kind) = plain.unwrap_or(name).rsplit_once('.')?;
        let words: Vec<&str> = stem.split(['-', '/']).collect();
        let [_, number, store, last, after, fingerprint, revision, time] = words[..] else {
            return None;
        };
        let time = strtime::parse("%Y%m%dT%H%M%S%.fZ", time).ok()?.to_datetime().ok()?;
        let time = jiff::tz::Offset::UTC.to_timestamp(time).ok()?;
        let file = Self {
            timeline: TimelineId {
                number: number.parse().ok()?,
                store: u64::from_str_radix(store, 16).ok()?,
            },
            after: Index(after.parse().ok()?),
            last: Index(last.parse().ok()?),
            moment: Moment {
                revision: revision.strip_prefix('r')?.parse().ok()?,
                time_ms: time.as_millisecond().try_into().ok()?,
            },
            kind: KINDS.iter().find(|(_, word)| *word == kind)?.0,
            fingerprint: u32::from_str_radix(fingerprint, 16).ok()?,
            is_encrypted: plain.is_some(),
            bytes,
            stamp: 0,
        };
        (file.after <= file.last && file.name() == name).then_some(file)
    }
}
