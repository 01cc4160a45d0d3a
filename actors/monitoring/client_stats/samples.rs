//! A bounded sample of a client's requests.
//!
//! Each sample stands for a run of consecutive requests, and is picked from that run at random.
//! When the list is full, neighbouring samples are merged, so the runs double in length. All
//! requests of a quiet client are recorded.

use super::request_summary::Activity;

/// The most samples of one client in one period.
pub(super) const MOST: usize = 64;
/// The most requests between two samples.
const LONGEST_GAP: u64 = 128;

/// One sampled request, and the number of requests that it stands for.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) activity: Activity,
    pub(super) weight: u64,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Samples {
    pub(super) list: Vec<Sample>,
    /// A run has `2^doublings` requests.
    doublings: u32,
    chance: u64,
}

impl Samples {
    /// Starts a list. Clients that work in step need different seeds.
    pub(super) fn new(seed: u64) -> Self {
        Self { chance: seed, ..Self::default() }
    }

    /// Adds a sample that stands for `weight` requests. `activity` is called only if the sample is
    /// kept.
    pub(super) fn add(&mut self, weight: u64, activity: impl FnOnce() -> Activity) {
        let run = self.run();
        let chance = self.draw();
        if let Some(last) = self.list.last_mut().filter(|last| last.weight < run) {
            return last.join(weight, chance, activity);
        }
        if self.list.len() == MOST {
            self.halve();
        }
        self.list.push(Sample { activity: activity(), weight });
    }

    /// After how many requests to call [`Self::add`] again. The gap is random, because a fixed gap
    /// would always sample the same step of a client's loop.
    pub(super) fn next_gap(&mut self) -> u64 {
        1 + self.draw() % self.run().min(LONGEST_GAP)
    }

    /// Adds the samples of another connection.
    pub(super) fn extend(&mut self, other: Self) {
        other.list.into_iter().for_each(|sample| self.add(sample.weight, || sample.activity));
    }

    /// An empty list for the next period.
    pub(super) fn next(&self) -> Self {
        Self::new(self.chance)
    }

    fn run(&self) -> u64 {
        1 << self.doublings.min(48)
    }

    fn halve(&mut self) {
        self.doublings += 1;
        let mut old = std::mem::take(&mut self.list).into_iter();
        while let (Some(mut first), Some(second)) = (old.next(), old.next()) {
            first.join(second.weight, self.draw(), || second.activity);
            self.list.push(first);
        }
    }

    /// Knuth's linear congruential generator, whose high bits are good enough for this.
    fn draw(&mut self) -> u64 {
        self.chance = self.chance.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.chance >> 32
    }
}

impl Sample {
    fn join(&mut self, weight: u64, chance: u64, activity: impl FnOnce() -> Activity) {
        self.weight += weight;
        if chance % self.weight < weight {
            self.activity = activity();
        }
    }
}
