//! The addresses that a client knows, and which of them it tries next.

use std::collections::BTreeSet;
use std::time::Duration;

use super::backoff::Backoff;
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
