//! Reads the keys of one of etcd's files. The file is ordered by revision, so a scan notes where
//! each key's newest version is. That takes memory for the names of the keys, but not for their
//! values.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use bytes::Bytes;
use prost::Message;
use quorate_state::kv::copy::Version;
use quorate_state::kv::{Assembler, Outline};

use super::bolt::{FileRange, ReadAt, Row};
use super::etcd_file::EtcdFile;
use super::schema::{parse_revision, version_of};
use crate::messages::KeyValue;

/// The bytes that the history counts for a change, in addition to its key and the value that it
/// replaced.
const CHANGE_BYTES: u64 = 160;

/// The keys of a file at one revision.
#[derive(Debug, Default)]
pub struct Scan {
    /// The file's newest revision.
    pub revision: u64,
    /// The length of the longest key in the file, at any revision.
    pub longest_key: usize,
    /// The length of the longest value in the file, at any revision.
    pub longest_value: usize,
    keys: BTreeMap<Box<[u8]>, FileRange>,
    /// The newest changes that fit in the history. They are complete after `history_after`.
    recent: VecDeque<Change>,
    history_after: u64,
    history_bytes: u64,
}

#[derive(Debug)]
struct Change {
    revision: u64,
    place: FileRange,
    before: Option<FileRange>,
    bytes: u64,
}

impl Scan {
    /// How many keys there are.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.keys.len() as u64
    }

    /// Whether there is a key in the range of a request.
    pub(super) fn has_any(&self, key: &[u8], range_end: &[u8]) -> bool {
        let mut later = self.keys.range::<[u8], _>((Bound::Included(key), Bound::Unbounded));
        later.next().is_some_and(|(first, _)| match range_end {
            [] => **first == *key,
            [0] => true,
            end => **first < *end,
        })
    }
}

#[expect(
    clippy::missing_errors_doc,
    reason = "each fails if the file is damaged or cannot be read"
)]
impl<R: ReadAt> EtcdFile<R> {
    /// Finds the keys at `revision`, or at the newest one if that is lower, and up to `history_bytes`
    /// of the changes before. Calls `progress` with the bytes read so far.
    pub fn scan(
        &self,
        revision: u64,
        history_bytes: u64,
        mut progress: impl FnMut(u64),
    ) -> Result<Scan, String> {
        let history_after = self.compacted.saturating_sub(1).max(1);
        let newest = self.compacted.max(1);
        let mut scan = Scan { revision: newest, history_after, history_bytes, ..Scan::default() };
        let mut read = 0;
        let mut recent_bytes = 0;
        for row in self.bolt.rows("key") {
            let row = row?;
            read += row.place.bytes as u64;
            progress(read);
            let version = decode(&row)?;
            scan.revision = scan.revision.max(version.mod_revision);
            scan.longest_key = scan.longest_key.max(version.key.len());
            scan.longest_value = scan.longest_value.max(version.value.len());
            if version.key.is_empty() || version.mod_revision > revision {
                continue;
            }
            let before = match scan.keys.get_mut(&version.key[..]) {
                _ if version.is_removal() => scan.keys.remove(&version.key[..]),
                Some(place) => Some(std::mem::replace(place, row.place)),
                None => scan.keys.insert(version.key[..].into(), row.place),
            };
            // As in etcd, the events of a compaction's revision have no previous entry.
            let before = before.filter(|_| version.mod_revision > self.compacted);
            let bytes = CHANGE_BYTES + (version.key.len() + before.map_or(0, |it| it.bytes)) as u64;
            let Row { place, .. } = row;
            scan.recent.push_back(Change { revision: version.mod_revision, place, before, bytes });
            recent_bytes += bytes;
            while let Some(oldest) = scan.recent.front()
                && (recent_bytes > history_bytes || oldest.revision <= scan.history_after)
            {
                recent_bytes -= oldest.bytes;
                scan.history_after = scan.history_after.max(oldest.revision);
                scan.recent.pop_front();
            }
        }
        Ok(scan)
    }

    /// The keys that a scan has found, in order.
    pub fn keys(&self, scan: &Scan) -> impl Iterator<Item = Result<Version, String>> {
        scan.keys.values().map(|place| self.version_at(*place))
    }

    /// One key that a scan may have found.
    pub fn key(&self, scan: &Scan, key: &[u8]) -> Result<Option<Version>, String> {
        scan.keys.get(key).map(|place| self.version_at(*place)).transpose()
    }

    /// All changes after `revision`, in order. The caller must stop at the first error.
    pub fn changes_after(&self, revision: u64) -> impl Iterator<Item = Result<Version, String>> {
        let is_wanted = move |it: &Version| it.mod_revision > revision && !it.key.is_empty();
        let all = self.bolt.rows("key").map(|row| decode(&row?));
        all.filter(move |version| version.as_ref().map_or(true, is_wanted))
    }

    /// The state that a scan of the newest revision has found. Calls `each` with every key.
    pub fn outline(&self, scan: &Scan, mut each: impl FnMut(&Version)) -> Result<Outline, String> {
        let mut assembler = Assembler::new(scan.revision, self.access.clone());
        for key in self.keys(scan) {
            let key = key?;
            each(&key);
            assembler.add_key(&key);
        }
        self.leases.iter().for_each(|(lease, ttl_ms)| assembler.add_lease(*lease, *ttl_ms));
        assembler.begin_history(scan.history_after, scan.history_bytes);
        for Change { revision, place, before, .. } in &scan.recent {
            let change = Version { mod_revision: *revision, ..self.version_at(*place)? };
            let before = before.map(|place| self.version_at(place)).transpose()?;
            assembler.add_change(&change, before.as_ref());
        }
        let outline = assembler.finish();
        if self.own.as_ref().is_some_and(|own| own.keys_hash != outline.keys_hash()) {
            return Err("the state in it does not match its header".to_owned());
        }
        Ok(outline)
    }

    fn version_at(&self, place: FileRange) -> Result<Version, String> {
        entry(self.bolt.value(place)?)
            .ok_or_else(|| "it changed while it was being read".to_owned())
    }
}

fn entry(stored: Bytes) -> Option<Version> {
    KeyValue::decode(stored).ok().map(version_of)
}

/// `etcdutl snapshot restore --bump-revision` stores an empty row, which gives a version without a key.
fn decode(row: &Row) -> Result<Version, String> {
    let (revision, is_removal) = parse_revision(&row.key).ok_or("a revision in it is damaged")?;
    let wrong = || format!("its revision {revision} is damaged");
    let version = entry(row.value.clone()).ok_or_else(wrong)?;
    if row.value.is_empty() || (is_removal && version.is_removal() && version.is_possible()) {
        return Ok(Version::removal(version.key, revision));
    }
    let is_put = !is_removal && !version.is_removal() && version.mod_revision == revision;
    if is_put && version.is_possible() { Ok(version) } else { Err(wrong()) }
}
