//! The result of a read, before any file is read for it.

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyValue, Success};

use crate::kv::item::Item;
use crate::kv::value::files::LargeValues;
use crate::kv::value::{Lost, Value};

/// A result whose entries may lack their values. Values that are in files are left out. So are all
/// large values of a selection, because it may cover the whole store. They take memory only once
/// they are read.
#[derive(Debug)]
pub struct Found {
    /// The result, with empty bytes in place of the omitted values.
    pub result: Success,
    /// The omitted values in order, each with the position of its entry.
    pub values: Vec<(usize, Value)>,
}

impl Found {
    /// The values to [lend](LargeValues::lend), if [`whole`](Self::whole) would wait for the disk.
    #[must_use]
    pub fn on_disk(&self) -> Option<LargeValues> {
        LargeValues::on_disk(self.values.iter().map(|(_, value)| value))
    }

    /// Reads all values.
    ///
    /// # Errors
    /// If a file is damaged.
    ///
    /// # Panics
    /// If entries were removed from the result.
    pub fn whole(mut self) -> Result<Success, Lost> {
        if let Success::QueueItems { items, .. } = &mut self.result {
            for (position, value) in self.values {
                items.get_mut(position).expect("each value has an item").value =
                    Some(value.read()?);
            }
            return Ok(self.result);
        }
        let entries = if let Success::Range { entries, .. } = &mut self.result {
            entries
        } else if let Success::Get { entry, .. } = &mut self.result {
            entry.as_mut_slice()
        } else {
            &mut []
        };
        for (position, value) in self.values {
            entries.get_mut(position).expect("each value has an entry").value = value.read()?;
        }
        Ok(self.result)
    }
}

impl From<Success> for Found {
    fn from(result: Success) -> Self {
        Self { result, values: Vec::new() }
    }
}

/// Builds the entries of a result. Values that are only in files are collected separately.
#[derive(Default)]
pub(super) struct Entries {
    count: usize,
    values: Vec<(usize, Value)>,
}

impl Entries {
    pub(super) fn next(&mut self, item: &Item, key: Bytes) -> KeyValue {
        let value = item.value.in_memory().unwrap_or_else(|| {
            self.values.push((self.count, item.value.clone()));
            Bytes::new()
        });
        self.count += 1;
        KeyValue { value, ..item.entry_without_value(key) }
    }

    pub(super) fn of(self, result: Success) -> Found {
        Found { result, values: self.values }
    }
}
