//! Lists watches for display to an operator.

use bytes::Bytes;
use quorate_protocol::wire::client::KeyRange;
use quorate_protocol::wire::client::rights::{shown, shown_range};

use super::index::{Keys, prefix_end};
use super::interval_tree::End;
use super::{Publisher, Watches};

/// Describes the watched keys as text.
fn in_words(keys: &Keys) -> String {
    match keys {
        Keys::One(key) => shown(key),
        Keys::Range((start, end)) if *end == prefix_end(start) => {
            let keys = shown_range(&KeyRange::prefix(start.clone()));
            if start.is_empty() { keys } else { format!("all that begin with {keys}") }
        }
        Keys::Range((start, End::Open)) => {
            shown_range(&KeyRange::between(start.clone(), Bytes::new()))
        }
        Keys::Range((start, End::Before(end))) => {
            shown_range(&KeyRange::between(start.clone(), end.clone()))
        }
    }
}

impl Watches {
    fn listed(&self, most: usize) -> Vec<(u64, String)> {
        let open = self.watches.iter().filter(|(name, _)| !self.ending.contains(&name.0));
        let watches = open.map(|((connection, _), watch)| (*connection, in_words(&watch.keys)));
        let open = self.waits.names().filter(|name| !self.ending.contains(&name.0));
        let waits = open.filter_map(|name| Some((name.0, self.waits.in_words(name)?)));
        watches.chain(waits).take(most).collect()
    }
}

impl Publisher {
    /// How many revisions the slowest watch is behind, not counting those queued for its
    /// connection.
    #[must_use]
    pub fn lag(&self) -> u64 {
        self.watches.applied + 1 - self.watches.next()
    }

    /// Lists up to `most` watches and waits, each with its connection number and its subject in words.
    #[must_use]
    pub fn listed(&self, most: usize) -> Vec<(u64, String)> {
        self.watches.listed(most)
    }
}
