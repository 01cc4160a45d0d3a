//! Reads the log of a stopped etcd, to find its members and the writes that its database may lack.
//!
//! etcd acknowledges a write once it is in the log, and commits its database up to 100 ms later. The
//! log is never executed here.

mod entries;
mod no_ops;
mod records;
#[cfg(test)]
mod tests;
mod v2_store;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;

use prost::Message;
use quorate_protocol::types::{Index, Position, Term};
use serde::{Deserialize, Serialize};

use self::entries::{Change, Entry, HardState, Metadata, SnapshotMark};
use self::no_ops::Database;
use self::records::Record;
pub use self::v2_store::OldStore;
use super::{EtcdFile, ReadAt, Scan, StoredMember};
use crate::messages::{AlarmMember, AlarmType};

/// What one member's files hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// etcd's id of the cluster.
    pub cluster: u64,
    /// etcd's id of this member.
    pub member: u64,
    /// The members after the committed entries.
    pub members: Vec<StoredMember>,
    /// The log's last entry.
    pub last: Position,
    /// The entries up to here are committed, and the database reflects them.
    pub settled: Index,
    /// The last write up to which the database reflects the log, whether committed or not.
    pub covered: Position,
    /// The last entry that may be a write. Its term is 0 if the database has recorded it as applied.
    pub last_write: Position,
    /// The database's revision.
    pub revision: u64,
    /// A key of version 2 of the API, if there may be any.
    pub old_key: Option<String>,
    /// Whether a restore has written these files, and etcd has had no leader since.
    pub is_restored: bool,
    /// Whether the alarm `CORRUPT` is raised.
    pub is_corrupt: bool,
}

impl Account {
    /// Whether this member's database reflects every write in the other's log. Entries of one term
    /// come from one leader, so the later one implies the earlier (Raft §5.3).
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let Position { term, index } = other.last_write;
        index <= self.settled || term == self.covered.term && index <= self.covered.index
    }
}

/// A log whose files are being read.
#[derive(Debug, Default)]
pub struct Log {
    checksum: u32,
    has_snapshot: bool,
    owner: Option<Metadata>,
    applied: Index,
    commit: Index,
    /// The log has all entries in `(base, last]`.
    base: Index,
    last: Position,
    /// The changes of data after `applied`, and all others.
    changes: Vec<(Position, Change)>,
}

#[expect(clippy::missing_errors_doc, reason = "each fails if a file is damaged or cannot be read")]
impl Log {
    /// Begins the log that belongs to this database.
    pub fn of(file: &EtcdFile<impl ReadAt>) -> Result<Self, String> {
        let stored = file.bolt.get("meta", "consistent_index")?.unwrap_or_default();
        let applied = Index(stored[..].try_into().map_or(0, u64::from_be_bytes));
        Ok(Self { applied, commit: applied, ..Self::default() })
    }

    /// Reads the next file.
    pub fn read(&mut self, from: impl Read, is_last: bool) -> Result<(), String> {
        let mut checksum = self.checksum;
        records::read(from, is_last, &mut checksum, |record| self.add(record))?;
        self.checksum = checksum;
        Ok(())
    }

    fn add(&mut self, Record { kind, data, .. }: Record) -> Result<(), String> {
        let added = match kind {
            records::METADATA => Metadata::decode(data).map(|owner| self.owner = Some(owner)),
            records::ENTRY => Entry::decode(data).map(|entry| self.add_entry(&entry)),
            records::STATE => {
                HardState::decode(data).map(|it| self.commit = self.commit.max(Index(it.commit)))
            }
            records::SNAPSHOT => SnapshotMark::decode(data).map(|mark| self.add_snapshot(&mark)),
            records::CHECKSUM => Ok(()),
            _ => return Err(format!("it has a record of the unknown type {kind}")),
        };
        added.map_err(|error| error.to_string())
    }

    fn add_entry(&mut self, entry: &Entry) {
        let at = Position { term: Term(entry.term), index: Index(entry.index) };
        if at.index.previous() > self.last.index || at.index <= self.base {
            self.base = at.index.previous();
        }
        // A new leader's entry replaces those from its index on.
        self.changes.truncate(self.changes.partition_point(|(it, _)| it.index < at.index));
        self.last = at;
        match entry.change() {
            Some(Change::Data(_)) if at.index <= self.applied => {}
            change => self.changes.extend(change.map(|change| (at, change))),
        }
    }

    /// A snapshot from the leader replaces the log.
    fn add_snapshot(&mut self, mark: &SnapshotMark) {
        self.has_snapshot |= mark.index > 0;
        if mark.index > self.last.index.0 || mark.term > self.last.term.0 {
            self.last = Position { term: Term(mark.term), index: Index(mark.index) };
            self.base = self.last.index;
            self.changes.clear();
        }
    }

    /// Compares the whole log with the database. `snapshots` has the member's `.snap` files.
    pub fn account<R: ReadAt>(
        &self,
        file: &EtcdFile<R>,
        scan: &Scan,
        snapshots: impl Iterator<Item = OldStore>,
    ) -> Result<Account, String> {
        let &Metadata { member, cluster } = self.owner.as_ref().ok_or("its log is empty")?;
        let (covered, first_lacking) = self.coverage(&Database { file, scan });
        let last_write = self.writes().last().map(|(at, _)| *at);
        let store = self.old_store(&file.stored_members(), snapshots);
        let mut alarms = file.bolt.rows("alarm").map_while(Result::ok);
        let is_corrupt = |alarm: AlarmMember| alarm.alarm() == AlarmType::Corrupt;
        Ok(Account {
            cluster,
            member,
            members: store.members.into_values().collect(),
            last: self.last,
            settled: first_lacking.map_or(self.commit, |it| self.commit.min(Index(it.0 - 1))),
            covered,
            last_write: last_write
                .unwrap_or(Position { term: Term(0), index: self.applied.max(self.base) }),
            revision: scan.revision,
            old_key: store.keys.into_iter().next(),
            is_restored: self.has_snapshot && self.last.term == Term(1),
            is_corrupt: alarms.any(|row| AlarmMember::decode(&row.key[..]).is_ok_and(is_corrupt)),
        })
    }

    /// The changes of data and of members that the database has not recorded as applied.
    fn writes(&self) -> impl Iterator<Item = &(Position, Change)> {
        let later = self.changes.iter().filter(|(at, _)| at.index > self.applied.max(self.base));
        later.filter(|(_, change)| !matches!(change, Change::Old(_)))
    }

    /// Returns [`Account::covered`], and the first entry that the database may lack.
    fn coverage(&self, database: &Database<'_, impl ReadAt>) -> (Position, Option<Index>) {
        let mut covered = Position::default();
        if self.base > self.applied {
            return (covered, Some(self.applied.next()));
        }
        let revocations = self.writes().filter_map(|(at, change)| match change {
            Change::Data(request) => Some((request.revoke.as_ref()?.id, at.index)),
            Change::Members(_) | Change::Old(_) => None,
        });
        let revoked: BTreeMap<i64, Index> = revocations.collect();
        for (at, change) in self.writes() {
            let is_reflected = match change {
                Change::Data(it) => database.reflects(it, |id| revoked.get(&id) > Some(&at.index)),
                Change::Members(_) | Change::Old(_) => at.index <= self.commit,
            };
            if !is_reflected {
                return (covered, Some(at.index));
            }
            covered = *at;
        }
        (covered, None)
    }

    /// The members that etcd is known to have accepted: those in its database, and those that a
    /// later entry changes. A client never learns the id of a member that was rejected.
    fn accepted(&self, stored: &[StoredMember]) -> BTreeSet<u64> {
        let changed = self.changes.iter().filter_map(|(_, change)| match change {
            Change::Members(change) => change.needs_member().then_some(change.member),
            Change::Data(_) | Change::Old(_) => None,
        });
        stored.iter().map(|it| it.id).chain(changed).collect()
    }

    /// Applies the committed entries to the earliest store that the log continues.
    fn old_store(
        &self,
        stored: &[StoredMember],
        snapshots: impl Iterator<Item = OldStore>,
    ) -> OldStore {
        let mut starts = std::iter::once(OldStore::default()).chain(snapshots);
        let start = starts.find(|it| (self.base..=self.commit).contains(&Index(it.index)));
        let mut store = start.unwrap_or_else(|| OldStore {
            index: self.applied.0,
            members: stored.iter().map(|it| (it.id, it.clone())).collect(),
            ..OldStore::default()
        });
        let start = Index(store.index);
        let accepted = self.accepted(stored);
        for (at, change) in self.changes.iter().filter(|(at, _)| at.index > start) {
            match change {
                Change::Members(it) if at.index <= self.commit => store.change(it, &accepted),
                Change::Old(request) => store.write(request),
                Change::Members(_) | Change::Data(_) => {}
            }
        }
        // Until a restored member has run, the rows may be those of the old cluster.
        for row in stored.iter().filter(|row| self.last.term > Term(1) && !row.name.is_empty()) {
            if let Some(member) = store.members.get_mut(&row.id) {
                member.name.clone_from(&row.name);
                member.client_urls.clone_from(&row.client_urls);
            }
        }
        store
    }
}
