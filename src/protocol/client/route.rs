//! The addresses that a client knows, which of them it tries next, and how long it pauses.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Config, Learning};

/// The client stops learning addresses once it knows this many.
const MAX_ENDPOINTS: usize = 64;

/// Where to connect next, and when.
#[derive(Debug)]
pub(super) struct Route {
    /// The given addresses, then the learned ones.
    endpoints: Vec<String>,
    /// How many addresses were given.
    given: usize,
    /// Whether addresses are learned at all.
    learns: bool,
    /// The endpoint to try next.
    cursor: usize,
    /// The leader's address from a redirect. It is tried before the endpoints.
    pub(super) hint: Option<String>,
    /// The addresses tried since the last pause.
    tried: Vec<String>,
    /// The redirects followed without a pause since the last success.
    followed: Vec<String>,
    /// The number of pauses since the last success.
    pauses: u32,
    /// The state of the jitter's random generator (splitmix64).
    chance: u64,
}

impl Route {
    pub(super) fn new(config: &Config) -> Self {
        let endpoints = config.endpoints.clone();
        let chance = config.seed;
        Self {
            given: endpoints.len(),
            learns: config.learns(Learning::WhenAsked),
            endpoints,
            cursor: 0,
            hint: None,
            tried: vec![],
            followed: vec![],
            pauses: 0,
            chance,
        }
    }

    pub(super) fn learn(&mut self, address: &str) {
        let known = self.endpoints.iter().any(|endpoint| endpoint == address);
        if self.learns && !known && !address.is_empty() && self.endpoints.len() < MAX_ENDPOINTS {
            self.endpoints.push(address.to_owned());
        }
    }

    /// Replaces the learned addresses, so that removed members are no longer tried. An empty list
    /// comes from a node that does not know the members.
    pub(super) fn learn_members<'a>(&mut self, members: impl ExactSizeIterator<Item = &'a String>) {
        if members.len() > 0 {
            self.endpoints.truncate(self.given);
        }
        members.for_each(|address| self.learn(address));
    }

    pub(super) fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    pub(super) fn count(&self) -> usize {
        self.endpoints.len()
    }

    pub(super) fn has_others(&self) -> bool {
        self.endpoints.len() > 1
    }

    pub(super) fn succeeded(&mut self) {
        self.followed.clear();
        self.pauses = 0;
    }

    /// Whether to follow a redirect without a pause. Each address gets one such attempt, because
    /// two nodes may redirect to each other during an election.
    pub(super) fn follows(&mut self, hint: &str) -> bool {
        let is_new = self.followed.len() < MAX_ENDPOINTS
            && !self.followed.iter().any(|followed| followed == hint);
        if is_new {
            self.followed.push(hint.to_owned());
        }
        is_new
    }

    pub(super) fn next(&mut self) -> String {
        let next = self.hint.take().unwrap_or_else(|| self.next_endpoint());
        if !self.tried.contains(&next) {
            self.tried.push(next.clone());
        }
        next
    }

    /// Like [`Self::next`], but skips the `failed` endpoints unless a redirect leads there.
    pub(super) fn next_except(&mut self, failed: &BTreeSet<String>) -> String {
        let turns = if self.hint.is_some() { 0 } else { 2 * self.count() };
        let found = (0..turns).map(|_| self.next()).find(|address| !failed.contains(address));
        found.unwrap_or_else(|| self.next())
    }

    /// The next endpoint in turn, preferring those not tried since the last pause.
    fn next_endpoint(&mut self) -> String {
        let count = self.endpoints.len();
        let mut in_turn = (self.cursor..self.cursor + count).map(|place| place % count);
        let fresh = in_turn.find(|place| !self.was_tried(*place));
        let at = fresh.unwrap_or(self.cursor % count);
        self.cursor = at + 1;
        self.endpoints.get(at).cloned().unwrap_or_default()
    }

    fn was_tried(&self, place: usize) -> bool {
        self.endpoints.get(place).is_some_and(|endpoint| self.tried.contains(endpoint))
    }

    /// Whether there is an endpoint that was not tried since the last pause.
    pub(super) fn has_fresh(&self) -> bool {
        (0..self.endpoints.len()).any(|place| !self.was_tried(place))
    }

    /// The next backoff: a random time between half and all of a limit that doubles with each call.
    pub(super) fn pause(&mut self, config: &Config) -> Duration {
        self.tried.clear();
        let full = config.backoff_min * (1 << self.pauses.min(16));
        let full = full.min(config.backoff_max);
        self.pauses = self.pauses.saturating_add(1);
        self.chance = self.chance.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.chance;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        let share = u32::try_from((mixed ^ (mixed >> 31)) % 512).unwrap_or(0);
        full * (512 + share) / 1024
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_two_lists(learning: Learning) -> Vec<String> {
        let mut route =
            Route::new(&Config { endpoints: vec!["a".into()], learning, ..Config::default() });
        route.learn_members(["b", "c"].map(str::to_owned).iter());
        route.learn_members(["c", "d"].map(str::to_owned).iter());
        route.learn_members([].iter());
        route.learn("leader");
        route.endpoints().to_vec()
    }

    #[test]
    fn a_removed_member_is_forgotten_and_a_given_address_never() {
        assert_eq!(after_two_lists(Learning::Always), ["a", "c", "d", "leader"]);
        assert_eq!(after_two_lists(Learning::Never), ["a"]);
    }
}
