//! The fault rules and traffic counters of one way.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_raft::Random;

/// A distribution of delays.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Delay {
    /// No delay.
    #[default]
    None,
    /// A fixed delay.
    Fixed(Duration),
    /// Uniformly distributed between the two bounds.
    Uniform(Duration, Duration),
    /// Exponentially distributed with this mean.
    Exponential(Duration),
    /// The first duration plus a random extra, whose upper bound is itself random up to the second.
    /// Most delays are short, and a few are long.
    Nested(Duration, Duration),
}

impl Delay {
    /// Samples a delay.
    #[must_use]
    pub fn draw(self, random: &mut Random) -> Duration {
        match self {
            Delay::None => Duration::ZERO,
            Delay::Fixed(delay) => delay,
            Delay::Uniform(low, high) => {
                let width = high.saturating_sub(low).as_micros();
                let width = u64::try_from(width).unwrap_or(u64::MAX).saturating_add(1);
                low + Duration::from_micros(random.below(width))
            }
            Delay::Nested(low, width) => {
                let width = Delay::Uniform(Duration::ZERO, width).draw(random);
                low + Delay::Uniform(Duration::ZERO, width).draw(random)
            }
            Delay::Exponential(mean) => {
                // Draw one of 2^20 steps. Zero is excluded, because its logarithm is infinite.
                #[expect(clippy::cast_precision_loss, reason = "below 2^53")]
                let share = (random.below(1 << 20) + 1) as f64 / f64::from(1 << 20);
                mean.mul_f64(-share.ln())
            }
        }
    }

    fn later(self, other: Self) -> Self {
        if self == Delay::None { other } else { self }
    }
}

/// The faults of one way. Rates are per million data frames. Control frames (ping, close) can only
/// be cut, held and delayed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// Drops all frames but keeps the connection open.
    pub cut: bool,
    /// Holds all frames, in order, until the rule is lifted.
    pub clogged: bool,
    /// Holds messages of these kinds ([`super::frame::kind`]) until the rule is lifted.
    pub hold: BTreeSet<String>,
    /// The delay of each frame.
    pub delay: Delay,
    /// Delays each frame independently, so that frames may be reordered.
    pub unordered: bool,
    /// The rate of late replies between nodes, and their extra delay. Other frames overtake them.
    pub late_replies: Option<(u64, Delay)>,
    /// The rate of dropped frames.
    pub drop_millionths: u64,
    /// The rate of duplicated frames.
    pub double_millionths: u64,
    /// The rate of corrupted frames.
    pub corrupt_millionths: u64,
    /// The rate of frames at which the connection breaks.
    pub reset_millionths: u64,
    /// The bandwidth limit.
    pub bytes_per_second: Option<u64>,
}

impl Rules {
    /// Rules that drop all frames.
    #[must_use]
    pub fn cut() -> Self {
        Self { cut: true, ..Self::default() }
    }

    /// One direction of the unreliable network in MIT's 6.824 labs: each frame is delayed
    /// independently by up to 26 ms, and one in ten is lost.
    #[must_use]
    pub fn unreliable() -> Self {
        Self {
            delay: Delay::Uniform(Duration::ZERO, Duration::from_millis(26)),
            unordered: true,
            drop_millionths: 100_000,
            ..Self::default()
        }
    }

    /// The "long reordering" of MIT's 6.824 labs: two replies in three are delayed by 0.2 to 2.2
    /// s, 0.7 s on average. Requests get no extra delay. If they did, every election would outlast
    /// the election timeout, and Raft would not guarantee progress (Raft §5.6).
    #[must_use]
    pub fn long_reordering() -> Self {
        let delay = Delay::Nested(Duration::from_millis(200), Duration::from_millis(1_999));
        Self { late_replies: Some((666_667, delay)), ..Self::unreliable() }
    }

    /// Merges `other` into these rules, keeping the worse of each fault.
    pub fn add(&mut self, other: &Rules) {
        self.cut |= other.cut;
        self.clogged |= other.clogged;
        self.hold.extend(other.hold.iter().cloned());
        self.delay = other.delay.later(self.delay);
        self.unordered |= other.unordered;
        self.late_replies = other.late_replies.or(self.late_replies);
        self.drop_millionths = self.drop_millionths.max(other.drop_millionths);
        self.double_millionths = self.double_millionths.max(other.double_millionths);
        self.corrupt_millionths = self.corrupt_millionths.max(other.corrupt_millionths);
        self.reset_millionths = self.reset_millionths.max(other.reset_millionths);
        let slower = [self.bytes_per_second, other.bytes_per_second];
        self.bytes_per_second = slower.into_iter().flatten().min();
    }
}

/// The traffic counters of one way.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Frames that were passed on.
    pub frames: u64,
    /// Bytes that were passed on, with the frames' headers.
    pub bytes: u64,
    /// Messages between nodes by kind, including those that were not delivered. A `Shortcut` also
    /// counts under the name of its step.
    pub messages: BTreeMap<String, u64>,
    /// Frames that were dropped.
    pub dropped: u64,
    /// Frames that were passed on twice.
    pub doubled: u64,
    /// Frames that overtook an earlier one.
    pub overtook: u64,
    /// Frames with a wrong byte.
    pub corrupted: u64,
    /// Frames that were held until a rule was lifted.
    pub held: u64,
    /// Frames that were passed on again much later.
    pub replayed: u64,
    /// Connections that a rule broke.
    pub broken: u64,
}

impl Counts {
    /// Adds `other` to these counters.
    pub fn add(&mut self, other: &Counts) {
        for (kind, count) in &other.messages {
            *self.messages.entry(kind.clone()).or_default() += count;
        }
        for (mine, others) in [
            (&mut self.frames, other.frames),
            (&mut self.bytes, other.bytes),
            (&mut self.dropped, other.dropped),
            (&mut self.doubled, other.doubled),
            (&mut self.overtook, other.overtook),
            (&mut self.corrupted, other.corrupted),
            (&mut self.held, other.held),
            (&mut self.replayed, other.replayed),
            (&mut self.broken, other.broken),
        ] {
            *mine += others;
        }
    }

    /// How many messages of a kind were read.
    #[must_use]
    pub fn of(&self, kind: &str) -> u64 {
        self.messages.get(kind).copied().unwrap_or(0)
    }
}
