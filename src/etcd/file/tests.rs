//! Files that a node has written, whole and damaged. `tests/etcd/migration/` has those of etcd
//! itself.

#![expect(clippy::indexing_slicing, reason = "tests")]

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use quorate_protocol::types::{ClusterId, Entry, Payload, Term};
use quorate_raft::Random;
use quorate_state::kv::copy::Version;
use quorate_state::kv::{Command, StateMachine, WriteOp};

use super::bolt::{self, Bolt, Rows};
use super::schema::COMPACTIONS;
use super::{EtcdFile, Frozen, ReadAt, snapshot};

pub(super) fn apply(state: &mut StateMachine, command: &Command) {
    let index = state.position().index.next();
    state.apply(&Entry { term: Term(1), index, payload: Payload::Command(command.encode()) });
}

fn below(random: &mut Random, bound: usize) -> usize {
    usize::try_from(random.below(bound as u64)).unwrap()
}

fn random_state(random: &mut Random) -> StateMachine {
    let mut state = StateMachine::new();
    apply(
        &mut state,
        &Command::KeepHistory {
            bytes: [0, 30_000, 1 << 30][below(random, 3)],
            stores_prefixes: true,
        },
    );
    for _ in 0..random.below(300) {
        let key = Bytes::from(format!("key{}", random.below(60)));
        let lease = random.below(4);
        let op = match random.below(30) {
            0 => WriteOp::Compact { revision: 1 + random.below(state.revision()) },
            1 | 2 => WriteOp::GrantLease { lease: lease + 1, ttl_ms: 1 + random.below(9_000) },
            3 => WriteOp::RevokeLease { lease },
            4..=8 => WriteOp::Delete { key, return_previous: false },
            _ => {
                let value = vec![b'v'; [0, 1, 127, 128, 5_000, 70_000][below(random, 6)]].into();
                WriteOp::Put { key, value, return_previous: false, lease }
            }
        };
        apply(&mut state, &Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op });
    }
    state
}

pub(super) fn file_of(state: &StateMachine) -> Vec<u8> {
    let (size, pieces) = snapshot(state.clone(), state.backup_head("test", ClusterId(1), "0"));
    let bytes = pieces.collect::<Vec<_>>().concat();
    assert_eq!(size, bytes.len() as u64);
    bytes
}

fn read_all(bytes: Vec<u8>) -> Result<u64, String> {
    let file = EtcdFile::open(Bytes::from(bytes), |_| ())?;
    file.changes_after(0).try_for_each(|change| change.map(drop))?;
    Ok(file.outline(&file.scan(u64::MAX, 1 << 20, |_| ())?, |_| ())?.keys_hash())
}

#[test]
fn a_snapshot_has_the_keys_of_every_revision_since_its_compaction() {
    for seed in 0..40 {
        let mut random = Random::new(seed);
        let state = random_state(&mut random);
        let file = EtcdFile::open(Bytes::from(file_of(&state)), |_| ()).unwrap();
        assert!(file.leases.clone().into_iter().eq(state.lease_times()), "seed {seed}");
        assert_eq!(file.compacted.max(1), state.history().oldest().min(state.revision()));
        for revision in (file.compacted.max(1)..=state.revision()).rev().step_by(17) {
            let scan = file.scan(revision, 0, |_| ()).unwrap();
            let hashes = file.keys(&scan).map(|key| Version::hash(&key.unwrap()));
            let found = (scan.revision, hashes.fold(0, u64::wrapping_add));
            assert_eq!(
                found,
                (state.revision(), state.keys_hash(revision).unwrap()),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let mut random = Random::new(52);
    for _ in 0..30 {
        let mut bytes = file_of(&random_state(&mut random));
        let place = below(&mut random, bytes.len() - 32);
        assert!(read_all(bytes[..place].to_vec()).is_err(), "cut at {place}");
        bytes[place] ^= 1 << random.below(8);
        assert!(read_all(bytes).is_err(), "changed at {place}");
    }
}

#[test]
fn damage_to_the_structure_of_a_file_without_a_checksum_gives_no_other_keys() {
    let mut random = Random::new(52);
    let mut refused = 0;
    for _ in 0..10 {
        let state = random_state(&mut random);
        let mut whole = file_of(&state);
        whole.truncate(whole.len() - 32);
        for _ in 0..30 {
            let mut bytes = whole.clone();
            let place = below(&mut random, bytes.len() / 4_096) * 4_096 + below(&mut random, 48);
            bytes[place] = [0, 1, 2, 3, 0x7f, 0xff][below(&mut random, 6)];
            match read_all(bytes) {
                Ok(hash) => assert_eq!(hash, state.keys_hash(0).unwrap(), "changed at {place}"),
                Err(_) => refused += 1,
            }
        }
    }
    assert!(refused > 10, "{refused}");
}

fn one_bucket(count: u32, value_bytes: usize) -> Vec<u8> {
    let value = Bytes::from(vec![7; value_bytes]);
    let rows = (0..count).map(|row| (Bytes::from(row.to_be_bytes().to_vec()), value.clone()));
    let rows: Box<dyn Rows> = Box::new(rows.collect::<Vec<_>>());
    bolt::write(vec![("key", rows)], 1).1.collect::<Vec<_>>().concat()
}

#[test]
fn a_tree_with_two_levels_of_branches_is_read_in_order() {
    let bolt = Bolt::open(Bytes::from(one_bucket(101, 40_000))).unwrap();
    let keys = bolt.rows("key").map(|row| row.unwrap().key.to_vec());
    assert!(keys.eq((0..101_u32).map(|row| row.to_be_bytes().to_vec())));
}

#[test]
fn a_branch_that_points_to_itself_is_refused() {
    let mut bytes = one_bucket(3, 40_000);
    let branch = bytes.len() - 2 * 4_096;
    bytes.copy_within(branch..branch + 8, branch + 24);
    let bolt = Bolt::open(Bytes::from(bytes)).unwrap();
    assert!(bolt.rows("key").next().unwrap().unwrap_err().contains("is damaged"));
}

/// A file that a test replaces while it is read.
#[derive(Default)]
struct Changing {
    now: RefCell<Bytes>,
    /// Takes the place of `now` after the first read beyond the meta pages.
    next: Cell<Option<Bytes>>,
}

impl ReadAt for &Changing {
    fn size(&self) -> u64 {
        self.now.borrow().size()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<(), String> {
        let read = self.now.borrow().read_at(buffer, offset);
        if offset >= 2 * 4_096
            && let Some(next) = self.next.take()
        {
            self.now.replace(next);
        }
        read
    }
}

/// Each row of `key` fills a leaf, so a further row takes the pages of the branches and of `meta`.
fn database(transaction: u64, rows: u32, compactions: [u8; 2]) -> Bytes {
    let value = Bytes::from(vec![7; 40_000]);
    let keys = (0..rows).map(|row| (Bytes::from(row.to_be_bytes().to_vec()), value.clone()));
    let meta = COMPACTIONS.into_iter().zip(compactions);
    let mut meta: Vec<_> = meta.map(|(name, at)| (Bytes::from(name), vec![at].into())).collect();
    meta.sort();
    let [keys, meta] =
        [keys.collect::<Vec<(Bytes, Bytes)>>(), meta].map(|rows| Box::new(rows) as Box<dyn Rows>);
    let (_, pieces) = bolt::write(vec![("key", keys), ("meta", meta)], transaction);
    pieces.collect::<Vec<_>>().concat().into()
}

fn count_rows(from: impl ReadAt) -> Result<usize, String> {
    Bolt::open(from)?.rows("key").try_fold(0, |count, row| row.map(|_| count + 1))
}

#[test]
fn a_frozen_file_shows_one_transaction_although_later_ones_reuse_its_pages() {
    let file = Changing::default();
    file.now.replace(database(10, 100, [1, 1]));
    file.next.set(Some(database(20, 150, [1, 1])));
    let frozen = Frozen::of(&file).unwrap().unwrap();
    let mut later = database(30, 200, [1, 1]).to_vec();
    // An append also frees the last leaf, which has ten pages.
    let last_leaf = (3 + 149 * 10) * 4_096;
    later[last_leaf..last_leaf + 4_096].fill(0);
    file.now.replace(later.into());
    assert!(count_rows(&file).is_err() && frozen.is_whole());
    assert_eq!(count_rows(frozen), Ok(150));
}

#[test]
fn a_frozen_file_is_not_whole_once_a_compaction_may_have_freed_its_leaves() {
    for (before, after, is_whole) in [
        ([1, 1], (20, [1, 1]), true),
        ([1, 1], (20, [1, 2]), false),
        ([1, 1], (20, [2, 2]), false),
        ([1, 2], (20, [1, 2]), false),
        ([1, 2], (10, [1, 2]), true),
    ] {
        let file = Changing::default();
        file.now.replace(database(10, 3, before));
        let frozen = Frozen::of(&file).unwrap().unwrap();
        file.now.replace(database(after.0, 3, after.1));
        assert_eq!(frozen.is_whole(), is_whole, "{before:?} {after:?}");
    }
}
