//! The oracle's model of the history: every node can read all revisions from the same oldest one
//! onwards. The model does not predict exactly how many revisions fit into the size limit. It only
//! sets bounds.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, KeyValue, Op, OpResult, Success};
use quorate_state::kv::Scan;

use super::multi_key::{WHOLE, scan};
use super::queue_items::{counts, page};
use super::{Change, Oracle, refused};

/// The limits of the history.
#[derive(Clone, Debug, Default)]
pub(super) struct Kept {
    /// The size limit in bytes; 0 keeps nothing.
    pub(super) bytes: u64,
    /// Changes before this revision are no longer available.
    oldest: u64,
    /// Whether the log has turned the history off.
    is_off: bool,
    /// The size limit has evicted the changes before this revision, as far as the oracle was told.
    evicted_before: u64,
}

impl Oracle {
    /// The highest revision of a compaction; 0 before the first.
    #[must_use]
    pub fn compacted(&self) -> u64 {
        self.kept.oldest
    }

    pub(super) fn keep_history(&mut self, bytes: u64) {
        if self.kept.bytes == 0 && self.writes > 0 {
            self.kept.oldest = self.writes + 2;
        }
        self.kept.bytes = bytes;
        self.kept.is_off = bytes == 0;
    }

    /// The oldest revision that can be read.
    pub(crate) fn oldest_readable(&self) -> u64 {
        let Kept { oldest, is_off, evicted_before, .. } = self.kept;
        if is_off { self.revision() } else { oldest.max(evicted_before).min(self.revision()) }
    }

    /// Accepts the revision at which a node's history begins. The caller checks it.
    pub(crate) fn note_evicted(&mut self, oldest: u64) {
        self.kept.evicted_before = oldest;
        self.note_oldest(oldest);
    }

    pub(super) fn compact(&mut self, revision: u64, index: u64) -> OpResult {
        if self.kept.bytes == 0 {
            return refused(ErrorCode::Unsupported);
        }
        let now = self.writes + 1;
        if revision > now {
            return refused(ErrorCode::BadRequest);
        }
        self.kept.oldest = self.kept.oldest.max(revision);
        Ok(Success::Compact { revision: now, index, oldest: self.kept.oldest.max(1) })
    }

    /// The correct answer to a read. If the read names no revision, the revision of the actual
    /// answer is used.
    #[must_use]
    pub fn read_at(&self, op: &Op, reported: &Success) -> Option<Success> {
        let (revision, index) = reported.place()?;
        let then = |asked| if asked == 0 { revision } else { asked };
        let read = match op {
            Op::Get(get) => {
                let entry = self.data_at(then(get.revision)).remove(&get.key);
                Success::Get { revision, index, entry }
            }
            Op::Range(range) => {
                let mut found =
                    scan(&self.data_at(then(range.revision)), &Scan::from(range), WHOLE, index);
                if let Success::Range { revision: at, .. } = &mut found {
                    *at = revision;
                }
                found
            }
            Op::Queues(asked) => {
                let mut queues = counts(&self.data_at(revision), asked);
                // These times are approximate.
                if let Success::Queues { queues: reported, .. } = reported {
                    for (queue, reported) in
                        queues.iter_mut().zip(reported).filter(|it| it.0.ready > 0)
                    {
                        queue.ready_since_ms = reported.ready_since_ms;
                    }
                }
                Success::Queues { revision, index, queues, more: false }
            }
            Op::QueueItems(asked) => {
                let (items, more) = page(&self.data_at(revision), asked);
                Success::QueueItems { revision, index, items, more }
            }
            _ => return None,
        };
        Some(read)
    }

    /// The data as they were at a revision.
    pub(super) fn data_at(&self, revision: u64) -> BTreeMap<Bytes, KeyValue> {
        if revision >= self.revision() {
            return self.data.clone();
        }
        let mut data = BTreeMap::new();
        for change in self.changes.iter().take_while(|change| change.revision <= revision) {
            change.make(&mut data);
        }
        data
    }

    /// Whether a node may have dropped all revisions before `oldest`, either by compaction or
    /// because one more chunk would exceed the size limit. A chunk is a small fraction of the
    /// limit, or a single change. Revision 2 is always allowed: no changes precede it, and clients
    /// of a replaced store are sent there. I47 checks the evictions under a retention.
    #[must_use]
    pub fn may_begin_at(&self, oldest: u64) -> bool {
        let bytes_from = |from: u64| -> u64 {
            let changes = self.changes.iter().rev().take_while(|it| it.revision >= from);
            changes.map(Change::bytes).sum()
        };
        let bytes = bytes_from(oldest.saturating_sub(1));
        oldest <= self.kept.oldest.max(self.retained.oldest).max(2)
            || bytes + self.kept.bytes / 16 >= self.kept.bytes
    }
}
