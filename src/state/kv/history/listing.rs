//! Lists the changes of some keys in the order of their revisions, with their times and authors.
//!
//! A node answers in pages, each bounded in bytes and in the changes that it visits. The replay of an
//! archive uses the same code after each entry, so both give the same list.

use std::fmt;

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{ErrorCode, EventKind, Failure, KeyRange, QueueKey};

use super::timestamps::Stamp;
use super::{History, KeyChange};
use crate::kv::access::Access;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::read_budget::Allowance;
use crate::kv::value::Lost;
use crate::kv::value::encoding::Form;

/// A page ends after it has visited this many changes, even if it lists none.
const PAGE_STEPS: u64 = 200_000;
/// A page ends once its keys and values have this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// Which changes to list, and what to say about them.
#[derive(Clone, Debug)]
pub struct ChangeQuery {
    /// The keys.
    pub keys: KeyRange,
    /// The first revision.
    pub since: u64,
    /// The last revision.
    pub until: u64,
    /// Lists only the changes of the token or user with this name.
    pub by: Option<String>,
    /// Whether puts have their values.
    pub with_values: bool,
    /// Gives this author's changes their [previous](PastChange::previous) entries.
    pub previous_of: Option<String>,
}

impl ChangeQuery {
    /// All changes of these keys, without values.
    #[must_use]
    pub fn of(keys: KeyRange) -> Self {
        Self { keys, since: 1, until: u64::MAX, by: None, with_values: false, previous_of: None }
    }

    /// The author that the query names.
    #[must_use]
    pub fn author(&self) -> Option<&str> {
        self.by.as_deref().or(self.previous_of.as_deref())
    }
}

/// A place among the changes. It is the same on all nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeCursor {
    /// The revision of the next change.
    pub revision: u64,
    /// How many changes of that revision come before it.
    skip: usize,
}

impl ChangeCursor {
    /// The place before the first change of a revision.
    #[must_use]
    pub fn at(revision: u64) -> Self {
        Self { revision, skip: 0 }
    }

    /// Reads the form in which a cursor is displayed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (revision, skip) = text.split_once('-')?;
        Some(Self { revision: revision.parse().ok()?, skip: skip.parse().ok()? })
    }
}

impl fmt::Display for ChangeCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.revision, self.skip)
    }
}

/// A change in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastChange {
    /// Its revision.
    pub revision: u64,
    /// Its key.
    pub key: Bytes,
    /// Whether the key was written or deleted.
    pub kind: EventKind,
    /// Whether it has created the key.
    pub is_new: bool,
    /// Its time and author, if they were recorded.
    pub stamp: Option<Stamp>,
    /// The lease whose end removed the key.
    pub ended_lease: Option<u64>,
    /// The value that a put has written, if the query asks for it.
    pub value: Option<Bytes>,
    /// What the key held before, if the query asks for it. It is left out if the same author wrote
    /// that within the query's period, except in a queue, whose items move between keys.
    pub previous: Option<PastEntry>,
}

/// What a key held before a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastEntry {
    /// The value.
    pub value: Bytes,
    /// The lease; 0 for none.
    pub lease: u64,
    /// The revision that had created the key.
    pub create_revision: u64,
}

/// One page of a list.
#[derive(Debug)]
pub struct ChangePage {
    /// The oldest revision that this node can list. The page leaves out all earlier changes.
    pub oldest: u64,
    /// The changes, each with its place.
    pub changes: Vec<(ChangeCursor, PastChange)>,
    /// Where the next page begins, unless this is the last.
    pub next: Option<ChangeCursor>,
}

/// Answers a [`ChangeQuery`] from one state, and leaves out the keys that the caller may not read.
pub struct ChangeLister<'a> {
    pub(in crate::kv) history: &'a History,
    pub(in crate::kv) items: &'a KeyMap<Item>,
    pub(in crate::kv) access: &'a Access,
    pub(in crate::kv) query: &'a ChangeQuery,
    pub(in crate::kv) rights: &'a Rights,
}

type Stamped<'a> = (&'a KeyChange, Option<&'a Stamp>);

impl ChangeLister<'_> {
    /// Lists up to `most` changes from a place on. This may read values from files.
    ///
    /// # Errors
    /// If the store keeps no history, or its memory is damaged.
    pub fn page(&self, from: ChangeCursor, most: usize) -> Result<ChangePage, Failure> {
        let history = self.history;
        if !history.is_kept() {
            return Err(Failure::new(ErrorCode::Unsupported, "this cluster keeps no history"));
        }
        let oldest =
            history.oldest().max(history.oldest_here()).max(history.lost_before().unwrap_or(0));
        let from = if from.revision < oldest { ChangeCursor::at(oldest) } else { from };
        let page = self.fill(ChangePage { oldest, changes: Vec::new(), next: None }, from, most);
        if history.damage().is_some() {
            let text = "this node has found damage in its history: try again";
            return Err(Failure::new(ErrorCode::Overloaded, text));
        }
        Ok(page)
    }

    fn fill(&self, mut page: ChangePage, from: ChangeCursor, most: usize) -> ChangePage {
        let allowance = Allowance::of(PAGE_STEPS);
        let is_selected = self.selection();
        let mut bytes = 0;
        for (place, stamped) in self.visit(from) {
            if page.changes.len() == most || bytes >= PAGE_BYTES || allowance.is_spent() {
                return ChangePage { next: Some(place), ..page };
            }
            allowance.spend(1);
            if !is_selected(stamped) {
                continue;
            }
            let Ok(change) = self.describe(stamped, &allowance) else {
                // This node's history now begins after all that it has lost.
                let oldest = self.history.verify_from(place.revision).max(place.revision + 1);
                let next = Some(ChangeCursor::at(oldest));
                return ChangePage { oldest, changes: Vec::new(), next };
            };
            let previous = change.previous.as_ref().map_or(0, |it| it.value.len());
            bytes += change.key.len() + change.value.as_ref().map_or(0, Bytes::len) + previous;
            page.changes.push((place, change));
        }
        page
    }

    /// Lists the changes from a revision on, also those that are evicted and still in memory. A
    /// replay calls this after each entry, so no limit of the history hides a change from it.
    pub fn in_memory(&self, revision: u64) -> impl Iterator<Item = Result<PastChange, Lost>> {
        let is_selected = self.selection();
        let visited = self.visit(ChangeCursor::at(revision.max(self.history.oldest_here())));
        let selected = visited.filter(move |(_, stamped)| is_selected(*stamped));
        selected.map(|(_, stamped)| self.describe(stamped, &Allowance::unlimited()))
    }

    /// Whether the caller can know a token or user of this name: it has only keys that the caller
    /// may read, or it has changed such a key. The history keeps the name after a revocation.
    #[must_use]
    pub fn knows_author(&self, name: &str) -> bool {
        let is_within_rights = |number| match self.access.rights(number) {
            Some(Rights::Grant(other)) if !other.prefixes.is_empty() => {
                matches!(self.rights, Rights::Grant(own) if !own.prefixes.is_empty() && own.has_keys_of(other))
            }
            Some(_) | None => false,
        };
        let reads_all = self.rights.meets(&Need::Read(KeyRange::all()));
        if self.access.number(name).is_some_and(|number| reads_all || is_within_rights(number)) {
            return true;
        }
        let is_own = |stamp: &Stamp| *stamp.by == *name;
        let mut chunks = self.history.chunks.iter().filter(|it| it.stamps.iter().any(is_own));
        chunks.any(|chunk| {
            let mut own = chunk.changes.iter().filter(|it| chunk.stamp_of(it).is_some_and(is_own));
            own.any(|change| self.rights.may_read(change.key()))
        })
    }

    /// All changes from a place to the query's last revision. It ends early if there is damage.
    fn visit(&self, from: ChangeCursor) -> impl Iterator<Item = (ChangeCursor, Stamped<'_>)> {
        let history = self.history;
        // This also checks the binary search that is repeated below.
        let has_any = history.from(from.revision).next().is_some();
        let mut chunks = history.chunks.range(history.chunk_with(from.revision)..).peekable();
        let is_before = move |change: &KeyChange| change.is_before(from.revision);
        let earlier = chunks.peek().map_or(0, |chunk| chunk.changes.partition_point(is_before));
        // One revision may have millions of changes, so whole chunks are skipped.
        let mut ahead = earlier.saturating_add(from.skip);
        while let Some(chunk) = chunks.next_if(|chunk| chunk.changes.len() <= ahead) {
            ahead -= chunk.changes.len();
        }
        let all = chunks.flat_map(|chunk| chunk.changes.iter().map(|it| (it, chunk.stamp_of(it))));
        let until = self.query.until;
        let asked = all.skip(ahead).take_while(move |(change, _)| {
            has_any && history.check(change) && change.revision <= until
        });
        asked.scan(from, |next, stamped| {
            if next.revision != stamped.0.revision {
                *next = ChangeCursor::at(stamped.0.revision);
            }
            let place = *next;
            next.skip += 1;
            Some((place, stamped))
        })
    }

    fn selection(&self) -> impl Fn(Stamped<'_>) -> bool {
        let ChangeQuery { keys, by, .. } = self.query;
        let end = keys.end();
        move |(change, stamp)| {
            let key = change.key();
            key >= &keys.start()[..]
                && end.as_deref().is_none_or(|end| key < end)
                && by.as_deref().is_none_or(|name| is_by(stamp, name))
                && self.rights.may_read(key)
        }
    }

    fn describe(
        &self,
        (change, stamp): Stamped<'_>,
        allowance: &Allowance,
    ) -> Result<PastChange, Lost> {
        let has_value = self.query.with_values && change.kind == EventKind::Put;
        Ok(PastChange {
            revision: change.revision,
            key: change.key.bytes(),
            kind: change.kind,
            is_new: change.kind == EventKind::Put && change.before().is_none(),
            stamp: stamp.cloned(),
            ended_lease: change.ended.map(LeaseId::get),
            value: has_value.then(|| self.value(change, allowance)).transpose()?,
            previous: self.previous((change, stamp))?,
        })
    }

    fn value(&self, change: &KeyChange, allowance: &Allowance) -> Result<Bytes, Lost> {
        let key = change.key();
        let item = self.history.item_at(key, self.items.get(key), change.revision, allowance);
        item.ok_or(Lost)?.value.read()
    }

    fn previous(&self, (change, stamp): Stamped<'_>) -> Result<Option<PastEntry>, Lost> {
        let author = self.query.previous_of.as_deref().filter(|name| is_by(stamp, name));
        let Some((name, item)) = author.zip(change.before()) else { return Ok(None) };
        // Otherwise a thousand appends to one key would send its value a thousand times.
        if item.mod_revision >= self.query.since
            && is_by(self.history.stamp(item.mod_revision), name)
            && QueueKey::parse(change.key()).is_none()
        {
            return Ok(None);
        }
        if !self.history.require(item.verify(change.key(), Some(Form::Whole)).is_ok()) {
            return Err(Lost);
        }
        Ok(Some(PastEntry {
            value: item.value.read()?,
            lease: LeaseId::or_zero(item.lease),
            create_revision: item.create_revision,
        }))
    }
}

impl History {
    /// The token or user of the last command that was applied. It is empty if there was none.
    #[must_use]
    pub fn last_author(&self) -> Option<&str> {
        self.author.as_deref()
    }
}

fn is_by(stamp: Option<&Stamp>, name: &str) -> bool {
    stamp.is_some_and(|stamp| *stamp.by == *name)
}
