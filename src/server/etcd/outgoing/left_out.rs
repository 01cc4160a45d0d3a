//! The large values of a call's ranges. They stay out of their entries until they are sent, so that
//! a slow client keeps no overwritten value in memory, and no old one is loaded before it is next.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_etcd::messages::KeyValue;
use quorate_protocol::wire::client::Success;
use quorate_state::kv::{Found, Value};

use crate::etcd::Call;

/// Values in order, each with the position of its entry.
type Values = Vec<(usize, Value)>;

/// The values that each list of entries lacks.
///
/// A transaction moves its lists into its response, and may read one key several times. So a list
/// is known by the address of its first key. That key is kept here, so no other can get its address.
#[derive(Clone, Default)]
pub(in crate::etcd) struct LeftOut(BTreeMap<usize, (Bytes, Values)>);

impl Call {
    /// Lets the ranges of the next response leave values out. It must be sent
    /// [in pieces](super::in_pieces).
    pub(in crate::etcd) fn leave_values_out(&self) {
        self.left_out.replace(Some(LeftOut::default()));
    }
}

impl LeftOut {
    /// Keeps the values that a result lacks, and returns the result.
    pub(in crate::etcd) fn add(&mut self, Found { mut result, values }: Found) -> Success {
        if values.is_empty() {
            return result;
        }
        let first = match &mut result {
            Success::Range { entries, .. } => entries.first_mut(),
            Success::Get { entry, .. } => entry.as_mut(),
            _ => None,
        };
        let first = first.expect("each value has an entry");
        // The key may be shared with the request, or with the store.
        first.key = Bytes::copy_from_slice(&first.key);
        self.0.insert(first.key.as_ptr().addr(), (first.key.clone(), values));
        result
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The size of all values.
    pub(super) fn bytes(&self) -> usize {
        self.0.values().map(|(_, values)| size_of_all(values)).sum()
    }

    /// The size of the values that these entries lack.
    pub(in crate::etcd) fn bytes_of(&self, entries: &[KeyValue]) -> usize {
        size_of_all(self.of(entries))
    }

    /// The values that these entries lack.
    pub(in crate::etcd) fn of(&self, entries: &[KeyValue]) -> &[(usize, Value)] {
        self.0.get(&address(entries)).map_or(&[], |(_, values)| values)
    }

    /// Like [`Self::of`], but removes them.
    pub(super) fn take(&mut self, entries: &[KeyValue]) -> Values {
        self.0.remove(&address(entries)).map(|(_, values)| values).unwrap_or_default()
    }
}

fn address(entries: &[KeyValue]) -> usize {
    entries.first().map_or(0, |entry| entry.key.as_ptr().addr())
}

fn size_of_all(values: &[(usize, Value)]) -> usize {
    values.iter().map(|(_, value)| value.len()).sum()
}

/// Pairs each entry with the value that it lacks, if any.
pub(in crate::etcd) fn with_values<'a>(
    entries: &'a [KeyValue],
    values: &'a [(usize, Value)],
) -> impl Iterator<Item = (&'a KeyValue, Option<&'a Value>)> {
    let mut values = values.iter().peekable();
    entries.iter().enumerate().map(move |(position, entry)| {
        (entry, values.next_if(|(at, _)| *at == position).map(|(_, value)| value))
    })
}
