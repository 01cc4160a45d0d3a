//! Logs that a test has written. `tests/etcd/migration/takeover.rs` has those of etcd itself.

#![expect(clippy::indexing_slicing, reason = "tests")]

use std::assert_matches;

use bytes::Bytes;
use quorate_state::kv::{Command, StateMachine, WriteOp};
use serde_json::json;

use super::entries::{MemberChange, OldRequest, Request};
use super::*;
use crate::file::tests::{apply, file_of};
use crate::messages::{LeaseGrantRequest, LeaseRevokeRequest};

/// A request that puts a key.
const PUT: &[u8] = b"\x22\x03\x0a\x01k";

#[derive(Default)]
struct Writer {
    bytes: Vec<u8>,
    checksum: u32,
}

impl Writer {
    /// A log with these committed entries, each with its kind.
    fn of(entries: &[(i32, &[u8])]) -> Self {
        let mut log = Self::default();
        log.add(records::METADATA, &Metadata { member: 1, cluster: 2 });
        log.add(records::STATE, &HardState { commit: entries.len() as u64 });
        for (&(kind, data), index) in entries.iter().zip(1..) {
            log.add(records::ENTRY, &Entry { kind, term: 2, index, data: data.to_vec().into() });
        }
        log
    }

    fn add(&mut self, kind: i64, message: &impl Message) {
        let data = Bytes::from(message.encode_to_vec());
        self.checksum = crc32c::crc32c_append(self.checksum, &data);
        let record = Record { kind, checksum: self.checksum, data }.encode_to_vec();
        self.bytes.extend((record.len() as u64).to_le_bytes().into_iter().chain(record));
    }

    /// The database has the key `k` and the lease 7. No entry counts as applied.
    fn account(&self) -> Result<Account, String> {
        let mut state = StateMachine::new();
        let put =
            WriteOp::Put { key: "k".into(), value: "v".into(), return_previous: false, lease: 0 };
        for op in [put, WriteOp::GrantLease { lease: 7, ttl_ms: 9_000 }] {
            apply(&mut state, &Command::Write { session: 0, id: 0, acked: 0, value_bytes: 0, op });
        }
        let file = EtcdFile::open(Bytes::from(file_of(&state)), |_| ())?;
        let mut log = Log::default();
        log.read(&self.bytes[..], true)?;
        log.account(&file, &file.scan(u64::MAX, 0, |_| ())?, std::iter::empty())
    }

    fn is_whole(&self) -> bool {
        self.account().map(|it| it.covers(&it)).unwrap()
    }
}

#[test]
fn a_database_covers_only_the_requests_that_would_not_change_it() {
    let none = Request::default;
    let grant = |id| Request { grant: Some(LeaseGrantRequest { id, ttl: 9 }), ..none() };
    let revoke = |id| Request { revoke: Some(LeaseRevokeRequest { id }), ..none() };
    let txn = |txn| Request { txn: serde_json::from_value(txn).unwrap(), ..none() };
    let delete = |key, end| {
        txn(json!({"success": [{"request_delete_range": {"key": key, "range_end": end}}]}))
    };
    let create = |key, branch: &str| {
        txn(
            json!({"compare": [{"key": key, "target": "CREATE"}], branch: [{"request_put": {"key": key}}]}),
        )
    };
    let [a, k] = ["YQ==", "aw=="];
    for (requests, is_whole) in [
        (vec![grant(7), grant(8), revoke(8), create(k, "success"), create(a, "failure")], true),
        (vec![delete(a, ""), delete(a, k)], true),
        (vec![revoke(8), grant(8)], false),
        (vec![revoke(7), grant(7)], false),
        (vec![create(a, "success")], false),
        (vec![create(k, "failure")], false),
        (vec![delete(k, "")], false),
        (vec![delete(a, "AA==")], false),
        (vec![Request { enable_logins: Some(Bytes::new()), ..none() }], false),
    ] {
        let encoded: Vec<_> = requests.iter().map(Message::encode_to_vec).collect();
        let entries: Vec<_> = encoded.iter().map(|it| (0, &it[..])).collect();
        assert_eq!(Writer::of(&entries).is_whole(), is_whole, "{requests:?}");
    }
    for unknown in [PUT, b"\x62\x00", b"\xff"] {
        assert!(!Writer::of(&[(0, unknown), (0, b"")]).is_whole(), "{unknown:?}");
    }
}

#[test]
fn a_replaced_entry_does_not_count_and_a_snapshot_that_is_not_installed_does() {
    let mut log = Writer::of(&[(0, b""), (0, PUT), (0, PUT)]);
    log.add(records::ENTRY, &Entry { term: 3, index: 2, ..Entry::default() });
    assert!(log.is_whole());
    log.add(records::SNAPSHOT, &SnapshotMark { term: 3, index: 9 });
    assert!(!log.is_whole());
}

#[test]
fn a_torn_tail_is_cut_but_a_damaged_record_is_refused() {
    let mut log = Writer::of(&[(0, &[1; 2_000])]);
    log.bytes[700] = 0;
    assert!(log.account().unwrap_err().contains("is damaged"));
    log.bytes[512..1_024].fill(0);
    assert!(log.is_whole());
    assert!(Log::default().read(&log.bytes[..], false).is_err());
}

#[test]
fn changes_that_etcd_has_rejected_add_no_member() {
    let change = |kind, member, url: &str| {
        let json = json!({"id": member, "peerURLs": [url], "isLearner": kind == 3});
        MemberChange { kind, member, json: json.to_string().into() }.encode_to_vec()
    };
    let all =
        [(0, 1, "a"), (0, 2, "b"), (0, 3, "a"), (3, 4, "c"), (2, 5, "d"), (1, 2, ""), (2, 1, "b")];
    let all = all.map(|(kind, member, url)| change(kind, member, url));
    let members = Writer::of(&all.each_ref().map(|it| (1, &it[..]))).account().unwrap().members;
    assert_matches!(&members[..], [only] if only.id == 1 && only.peers() == ["b"], "{members:?}");
}

#[test]
fn a_learner_that_was_removed_has_kept_its_address_and_its_id_from_others() {
    let change = |(kind, member, url): (i32, u64, &str)| {
        let json = json!({"id": member, "peerURLs": [url], "isLearner": kind == 3});
        MemberChange { kind, member, json: json.to_string().into() }.encode_to_vec()
    };
    let all = [(0, 1, "a"), (3, 2, "b"), (0, 3, "b"), (1, 2, ""), (0, 2, "b"), (0, 4, "b")];
    let all = all.map(change);
    let members = Writer::of(&all.each_ref().map(|it| (1, &it[..]))).account().unwrap().members;
    assert_eq!(members.iter().map(|it| it.id).collect::<Vec<_>>(), [1, 4]);
}

#[test]
fn keys_of_version_2_are_noticed_until_they_are_deleted() {
    let [put, delete] = [("PUT", "/1/a/b"), ("DELETE", "/1/a")].map(|(method, path)| {
        OldRequest { method: method.into(), path: path.into(), is_folder: false }.encode_to_vec()
    });
    assert_eq!(Writer::of(&[(0, &put)]).account().unwrap().old_key.unwrap(), "a/b");
    assert_eq!(Writer::of(&[(0, &put), (0, &delete)]).account().unwrap().old_key, None);
}

#[test]
fn a_change_of_members_is_applied_unless_another_member_has_one_of_its_urls() {
    const ADD: i32 = 0;
    const UPDATE: i32 = 2;
    let change = |kind, member, urls: &[&str]| {
        let json = json!({"id": member, "peerURLs": urls}).to_string().into();
        MemberChange { kind, member, json }
    };
    let lists: [&[&str]; 6] = [&["a"], &["a", "c"], &["c"], &["b"], &["c", "b"], &["bb"]];
    for (kind, member) in [(UPDATE, 1), (UPDATE, 3), (ADD, 1), (ADD, 3)] {
        for urls in lists {
            let mut store = v2_store::OldStore::default();
            for it in [change(ADD, 1, &["a"]), change(ADD, 2, &["b"]), change(kind, member, urls)] {
                store.change(&it, &BTreeSet::new());
            }
            let mut wanted = BTreeMap::from([(1, vec!["a"]), (2, vec!["b"])]);
            let is_taken = wanted.iter().any(|(id, it)| *id != member && urls.contains(&it[0]));
            if !is_taken && wanted.contains_key(&member) == (kind == UPDATE) {
                wanted.insert(member, urls.to_vec());
            }
            let found = store.members.iter().map(|(id, it)| (*id, it.peers().to_vec()));
            assert_eq!(
                json!(BTreeMap::from_iter(found)),
                json!(wanted),
                "{kind} {member} {urls:?}"
            );
        }
    }
}
