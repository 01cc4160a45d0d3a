//! Who watches what, for people.

use bytes::Bytes;

use super::index::{Keys, prefix_end};
use super::ranges::End;
use super::{Publisher, Watches};
use crate::wire::client::KeyRange;
use crate::wire::client::rights::{shown, shown_range};

/// Which keys, in words.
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
        let first = self.watches.iter().take(most);
        first.map(|((connection, _), watch)| (*connection, in_words(&watch.keys))).collect()
    }
}

impl Publisher {
    /// The first so many watches: each with the number of its connection, and its keys in words.
    #[must_use]
    pub fn listed(&self, most: usize) -> Vec<(u64, String)> {
        self.watches.listed(most)
    }
}
