//! A state on its way out: as a backup, as an outline, and as versions for etcd.

use std::io::Read;

use quorate_protocol::types::{ClusterId, Membership};
use quorate_protocol::wire::client::{AccessOp, Grant, Token};

use super::*;
use crate::kv::backup::{Reader, Writer};
use crate::kv::copy::Version;
use crate::kv::{Assembler, Builder, Jump, Outline, Record, Versions};

/// A state at revision 6 with each kind of record.
fn filled() -> StateMachine {
    let token = Token { name: "ci".into(), grant: Grant::all(), ends_at: 0 };
    let mut replica = Replica::after([
        WriteOp::Access(Box::new(AccessOp::Create { token, hash: [1; 32] })),
        WriteOp::SetQuota { prefix: bytes("q"), bytes: 9_000 },
        WriteOp::GrantLease { lease: 7, ttl_ms: 100 },
        lend("c", 7),
        put("a", "old"),
        if_a_exists(vec![put("b", "new"), put("d", "new")], vec![]),
        put("a", "new"),
    ]);
    let session = replica.open(1_000, 8);
    replica.write_as(session, 1, 0, delete("b")).unwrap();
    replica.state
}

fn source(mut file: &[u8]) -> impl FnMut(&mut [u8]) -> Result<(), String> {
    move |into| file.read_exact(into).map_err(|error| error.to_string())
}

#[test]
fn a_backup_is_read_as_a_state_or_as_an_outline_and_its_keys() {
    let state = filled();
    let mut file: Vec<u8> = Writer::base(state.clone(), "c", ClusterId(1), "v").flatten().collect();
    let reader = || Reader::new(source(&file)).unwrap();
    let mut count = 0;
    assert_eq!(reader().state(|read| count = read).unwrap().summary(), state.summary());
    let keys: Vec<Record> = reader().keys().flat_map(Result::unwrap).collect();
    assert_eq!(keys, state.key_records().collect::<Vec<_>>());
    let records: Vec<Record> = reader().outline(drop).unwrap().records(keys.into_iter()).collect();
    assert_eq!(records, state.records(&Bytes::new()).collect::<Vec<_>>());
    assert_eq!([count, reader().head.records], [records.len() as u64; 2]);
    for (number, record) in (1..).zip(&records) {
        assert_eq!(state.records_until(&record.name), number);
    }
    *file.last_mut().unwrap() ^= 1;
    let refusal =
        |file: &[u8]| Reader::new(source(file)).and_then(|it| it.state(drop)).unwrap_err();
    assert_eq!(refusal(&file), "its checksum is wrong");
    let end = file.len() - 12;
    assert_eq!(refusal(&[&file[..end], &[1, 0, 0, 16]].concat()), "a length in it is damaged");
    assert_eq!(refusal(b"QRTE-BKP\x01\0\x01\0"), "its head is damaged");
}

#[test]
fn an_outline_knows_all_that_a_restore_asks_of_the_state() {
    let state = filled();
    let outline = || Outline::of(&state).unwrap();
    assert_eq!((outline().summary(), outline().position()), (state.summary(), state.position()));
    assert_eq!(Ok(outline().keys_hash()), state.keys_hash(0));
    let facts = |it: Outline| {
        (
            it.oldest_revision(),
            it.awaits_revision(),
            it.access().tokens().count(),
            it.membership().is_some(),
        )
    };
    assert_eq!(facts(outline().without_tokens()), (1, false, 0, false));
    assert_eq!(facts(outline().continued(Membership::default())), (1, false, 1, true));
    assert_eq!(facts(outline().restored(Membership::default(), Jump::ToClock)), (6, true, 1, true));
    assert_eq!(state.restored_history(), None);
    assert!(Replica::after([]).state.restored_history().is_some());
}

#[test]
fn etcd_gets_the_newest_changes_that_fit_and_the_versions_that_they_replaced() {
    let listed = |state, history_bytes| {
        let versions = Versions::of(state, history_bytes);
        let shown = (0..versions.count()).map(|position| {
            let (version, value) = versions.get(position);
            let (revision, place) = versions.revision(position);
            assert_eq!((version.mod_revision, version.is_removal()), (revision, value.is_none()));
            format!("{revision}.{place}")
        });
        (shown.collect::<Vec<_>>().join(" "), versions.compacted())
    };
    // Each of the last two changes counts as 260 bytes.
    for (history_bytes, shown, compacted) in [
        (9_000, "2.0 3.0 4.0 4.1 5.0 6.0", 1),
        (520, "2.0 3.0 4.0 4.1 5.0 6.0", 5),
        (519, "2.0 4.0 4.1 5.0 6.0", 6),
        (259, "2.0 4.0 5.0", 6),
    ] {
        assert_eq!(listed(filled(), history_bytes), (shown.to_owned(), compacted));
    }
    assert_eq!(listed(filled().nameless(), 9_000), ("2.0 4.0 5.0".to_owned(), 6));
}

#[test]
fn versions_copy_no_long_key_of_the_history() {
    let key = "k".repeat(1_000);
    let state = Replica::after([put(&key, "old"), put(&key, "new"), delete(&key)]).state;
    let kept: Vec<_> = state.history().from(1).map(|change| change.key().as_ptr()).collect();
    let versions = Versions::of(state.clone(), 9_000);
    assert_eq!(versions.count(), 3);
    assert!((0..3).all(|position| kept.contains(&versions.get(position).0.key.as_ptr())));
}

#[test]
fn a_state_that_is_assembled_from_etcds_versions_has_their_keys_leases_and_history() {
    let version = |mod_revision| Version {
        key: bytes("a"),
        value: bytes("v"),
        create_revision: 2,
        mod_revision,
        version: 3,
        lease: 7,
    };
    let assembled = |before| {
        let mut assembler = Assembler::new(9, Default::default());
        assembler.add_key(&version(9));
        assembler.add_lease(7, 100);
        assembler.begin_history(8, 1 << 20);
        assembler.add_change(&version(9), Some(&version(before)));
        let mut builder = Builder::new();
        for record in assembler.finish().records([version(9).record()].into_iter()) {
            builder.add(&record.name, &record.value).unwrap();
        }
        Replica { state: builder.finish().unwrap() }
    };
    let replica = assembled(5);
    assert_eq!(replica.entry("a").unwrap(), version(9).record().entry().unwrap());
    assert_eq!(replica.state.lease_times().collect::<Vec<_>>(), [(7, 100)]);
    assert_ne!(replica.state.restored_history(), assembled(6).state.restored_history());
}

#[test]
fn a_builder_reports_its_progress_and_each_record_is_found_by_its_name() {
    let state = filled();
    let mut builder = Builder::new();
    for record in state.records(&Bytes::new()) {
        builder.add(&record.name, &record.value).unwrap();
        assert_eq!(
            (builder.last(), builder.position()),
            (&record.name[..], Some(state.position()))
        );
        assert_eq!(state.record(&record.name), Some(record));
    }
    assert_eq!((builder.records(), builder.writes_files()), (Some(builder.count()), false));
    let whole = state.chunk(&Bytes::new(), usize::MAX).bytes.len();
    let counts = [whole, whole - 1, 0].map(|most| state.chunk(&Bytes::new(), most).records);
    assert_eq!(counts, [builder.count(), builder.count() - 1, 1]);
}

#[test]
fn the_next_checkpoint_counts_each_changed_record_once() {
    let mut replica = Replica { state: filled() };
    let session = replica.state.holders(1)[0].session;
    replica.state.take_changes();
    replica.write_all([put("a", "1"), put("a", "2"), put("e", ""), delete("d")]);
    replica.write_all([WriteOp::GrantLease { lease: 8, ttl_ms: 100 }]);
    for id in [2, 3] {
        replica.write_as(session, id, id - 1, put("a", "3")).unwrap();
    }
    let changes = replica.state.take_changes();
    assert_eq!(changes.noted(), 7, "three keys, a lease, a session, and its old and new reply");
    assert_eq!(changes.history_bytes(&replica.state), replica.state.history().bytes());
}
