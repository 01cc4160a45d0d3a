//! Collects the changes of one key. Thousands of appends to a long value would not fit in memory if each
//! kept its own bytes, so a value that the next one begins with keeps only its length.

use bytes::Bytes;
use quorate_client::Event;

#[derive(Default)]
pub(super) struct Versions {
    changes: Vec<(u64, Event)>,
    /// The length of each change's value, if it is a prefix of the next.
    prefixes: Vec<Option<usize>>,
}

impl Versions {
    pub(super) fn push(&mut self, revision: u64, mut event: Event) {
        // A slice would keep its whole message in memory.
        event.entry.key = Bytes::copy_from_slice(&event.entry.key);
        if let Some(((_, last), prefix)) = self.changes.last_mut().zip(self.prefixes.last_mut())
            && event.entry.value.starts_with(&last.entry.value)
        {
            *prefix = Some(std::mem::take(&mut last.entry.value).len());
        }
        self.changes.push((revision, event));
        self.prefixes.push(None);
    }

    /// The changes with their revisions, oldest first.
    pub(super) fn finish(mut self) -> Vec<(u64, Event)> {
        let mut next = Bytes::new();
        for ((_, event), prefix) in self.changes.iter_mut().zip(self.prefixes).rev() {
            if let Some(length) = prefix {
                event.entry.value = next.slice(..length);
            }
            next = event.entry.value.clone();
        }
        self.changes
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::client::{EventKind, KeyValue};

    use super::*;

    #[test]
    fn appended_values_share_their_bytes_and_all_values_come_back() {
        let values = ["a", "ab", "ab", "abc", "x", "", "y"];
        let mut versions = Versions::default();
        for (revision, value) in (1..).zip(values) {
            let entry = KeyValue {
                key: "key".into(),
                value: Bytes::copy_from_slice(value.as_bytes()),
                create_revision: 1,
                mod_revision: revision,
                version: revision,
                lease: 0,
            };
            versions.push(revision, Event { kind: EventKind::Put, entry, previous: None });
        }
        let found: Vec<Bytes> = versions.finish().into_iter().map(|it| it.1.entry.value).collect();
        assert_eq!(found, values);
        assert!(found[..3].iter().all(|value| value.as_ptr() == found[3].as_ptr()));
    }
}
