//! The addresses that a client knows, and which of them it tries next.

use std::collections::BTreeSet;
use std::iter::successors;
use std::time::Duration;

use super::backoff::Backoff;
use super::{Config, Learning};

/// The client stops learning addresses once it knows this many.
const MAX_ENDPOINTS: usize = 64;

/// How long an address that has never answered may open alone, the first time.
const HEAD_START: Duration = Duration::from_millis(100);

/// The most attempts at a given address in one race.
const MOST_ATTEMPTS: usize = 8;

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
    /// The learned addresses at which a connection has opened.
    answered: BTreeSet<String>,
    /// How many times an address that has never answered was tried in this search for a node.
    guesses: u32,
    backoff: Backoff,
}

impl Route {
    pub(super) fn new(config: &Config) -> Self {
        let endpoints = config.endpoints.clone();
        Self {
            given: endpoints.len(),
            learns: config.learns(Learning::WhenAsked),
            endpoints,
            cursor: 0,
            hint: None,
            tried: vec![],
            followed: vec![],
            answered: BTreeSet::new(),
            guesses: 0,
            backoff: Backoff::new(config.seed),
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

    /// Notes that a connection to `address` has opened.
    pub(super) fn answered(&mut self, address: &str) {
        self.answered.retain(|known| self.endpoints.contains(known));
        self.answered.insert(address.to_owned());
    }

    /// Notes that a node has served the client, which ends the search for one.
    pub(super) fn end_search(&mut self) {
        self.guesses = 0;
    }

    /// When to dial each given address while `preferred` is opening, from `earliest` on.
    ///
    /// An address that has never answered may be behind a firewall, with only a load balancer in front
    /// of it. So the given addresses keep their usual pace. Its head start grows with each attempt,
    /// because it may instead be far away, while a near node answers and cannot serve.
    pub(super) fn attempts_beside(
        &mut self,
        preferred: &str,
        earliest: Duration,
        config: &Config,
    ) -> Vec<(String, Duration)> {
        let given = self.endpoints.get(..self.given).unwrap_or_default();
        if given.iter().chain(&self.answered).any(|address| address == preferred) {
            return Vec::new();
        }
        self.guesses = self.guesses.saturating_add(1);
        let first = earliest.max(HEAD_START.saturating_mul(self.guesses));
        let longest = config.backoff_max.max(HEAD_START);
        let next =
            |(at, pause): &(Duration, Duration)| Some((*at + *pause, longest.min(2 * *pause)));
        let times = successors(Some((first, HEAD_START)), next).map(|(at, _)| at);
        let times = times.take_while(|at| *at < config.silence).take(MOST_ATTEMPTS);
        times.flat_map(|at| given.iter().map(move |address| (address.clone(), at))).collect()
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
        self.backoff.reset();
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

    /// The next backoff, after which every endpoint may be tried again.
    pub(super) fn pause(&mut self, config: &Config) -> Duration {
        self.tried.clear();
        self.backoff.pause(config)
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
