//! What takes the space: keys, bytes and history by prefix. It takes linear time.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;

use crate::kv::StateMachine;
use crate::wire::client::rights::Rights;

/// The size of the keys with one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Folder {
    /// The prefix.
    pub prefix: Bytes,
    /// How many keys there are.
    pub keys: u64,
    /// The length of those keys and their values.
    pub bytes: u64,
    /// What their changes count towards the history's size, including those of deleted keys.
    pub history_bytes: u64,
}

/// The largest folders below a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Folders {
    /// The sum of all folders.
    pub total: Folder,
    /// Each key counts in one folder. The largest by bytes and history together comes first.
    pub rows: Vec<Folder>,
    /// How many smaller folders there are.
    pub omitted: usize,
}

/// Keys, bytes and bytes of history.
type Sums = [u64; 3];

impl StateMachine {
    /// Lists the `most` largest folders, up to `depth` slashes after `prefix`. Only keys that
    /// `rights` may read are counted.
    #[must_use]
    pub fn usage(&self, prefix: &[u8], depth: usize, most: usize, rights: &Rights) -> Folders {
        let keys = self.data.from(Bound::Included(prefix));
        let keys = keys.take_while(|(key, _)| key.starts_with(prefix));
        let keys =
            keys.map(|(key, item)| (&key[..], [1, (key.len() + item.value.len()) as u64, 0]));
        let changes = self.history().stamped().map(|(it, _)| (it.key(), [0, 0, it.bytes()]));
        let changes = changes.filter(|(key, _)| key.starts_with(prefix));
        let mut total = Sums::default();
        let mut folders: BTreeMap<&[u8], Sums> = BTreeMap::new();
        for (key, sums) in keys.chain(changes).filter(|(key, _)| rights.may_read(key)) {
            add(&mut total, sums);
            add(folders.entry(folder_of(key, prefix.len(), depth)).or_default(), sums);
        }
        let mut rows: Vec<_> = folders.into_iter().collect();
        rows.sort_unstable_by_key(|(name, [_, bytes, history])| (Reverse(bytes + history), *name));
        Folders {
            total: folder((prefix, total)),
            omitted: rows.len().saturating_sub(most),
            rows: rows.into_iter().take(most).map(folder).collect(),
        }
    }
}

fn add(sums: &mut Sums, more: Sums) {
    sums.iter_mut().zip(more).for_each(|(sum, more)| *sum += more);
}

fn folder((prefix, [keys, bytes, history_bytes]): (&[u8], Sums)) -> Folder {
    Folder { prefix: Bytes::copy_from_slice(prefix), keys, bytes, history_bytes }
}

fn folder_of(key: &[u8], from: usize, depth: usize) -> &[u8] {
    let slashes = key.iter().enumerate().skip(from).filter(|(_, byte)| **byte == b'/');
    let end = slashes.take(depth).last().map_or(from, |(place, _)| place + 1);
    key.get(..end).unwrap_or(key)
}
