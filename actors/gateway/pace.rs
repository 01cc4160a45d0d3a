//! Decides how long a request is held, so that it shares a commit with later ones.
//!
//! Holding pays only if the senders go on sending meanwhile. One that waits for each answer would
//! crawl instead. The two look alike until a request is held, so a hold begins as a trial of a few
//! gaps between requests. It doubles while requests keep coming. If they stop during the hold, and
//! return right after it, their sender was waiting, and nothing is held for many times as long.

use std::time::Duration;

use quorate_protocol::types::Moment;

/// The first hold lasts this many gaps between two requests.
const TRIAL_GAPS: u32 = 4;
/// After a hold that has stalled its senders, the next trial comes this many holds later.
const RESPITE_HOLDS: u32 = 32;
/// The longest time until the next trial.
const LONGEST_RESPITE: Duration = Duration::from_secs(2);

/// The arrivals of one kind of request.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    longest: Duration,
    /// The hold of a request that comes after a silence.
    after_silence: Duration,
    last_arrival: Option<Moment>,
    /// The length of the latest hold, and its end.
    hold: Duration,
    release: Moment,
    next_trial: Moment,
}

impl Pace {
    /// For the requests of all senders. One that comes alone has none to wait for.
    pub(super) fn of_all(longest: Duration) -> Self {
        Self {
            longest,
            after_silence: Duration::ZERO,
            last_arrival: None,
            hold: Duration::ZERO,
            release: Moment(0),
            next_trial: Moment(0),
        }
    }

    /// For the requests of one sender. If they are far apart, it is not in a hurry.
    pub(super) fn of_one(longest: Duration) -> Self {
        Self { after_silence: longest, ..Self::of_all(longest) }
    }

    /// Notes a request, and returns how long to hold it. `longest_end` is when a hold of the full
    /// length would end, which may be sooner than that length.
    pub(super) fn arrived(&mut self, now: Moment, longest_end: Moment) -> Duration {
        let Some(last) = self.last_arrival.replace(now) else { return Duration::ZERO };
        if now >= self.release {
            self.hold = self.next_hold(now, last);
            self.release = if self.hold == self.longest { longest_end } else { now + self.hold };
        }
        self.release.since(now)
    }

    fn next_hold(&mut self, now: Moment, last: Moment) -> Duration {
        let silence = now.since(last.max(self.release));
        if self.release.since(last) > self.hold / 2 && silence < self.hold / 2 {
            self.next_trial = now + (self.hold * RESPITE_HOLDS).min(LONGEST_RESPITE);
        }
        if silence >= self.longest / 2 {
            self.after_silence
        } else if now < self.next_trial {
            Duration::ZERO
        } else {
            (self.hold * 2).max(now.since(last) * TRIAL_GAPS).min(self.longest)
        }
    }
}
