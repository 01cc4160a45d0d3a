//! The excerpts of the log that a node serves to an archive.

use std::assert_matches;

use quorate_protocol::types::{Position, StoreId};

use super::*;
use crate::log_feed::{self, Excerpt, ExcerptError, Found, Head, fingerprint};

fn excerpt(format: u64, after: u64) -> Excerpt {
    let head = Head {
        format,
        store: StoreId(7),
        after: Index(after),
        after_fingerprint: 9,
        marks: vec![],
    };
    Excerpt { head, entries: vec![entry(4, 1, 0), entry(5, 2, 30)] }
}

#[test]
fn an_excerpt_is_read_back_only_whole_in_order_and_in_a_known_format() {
    let decoded = |bytes: &[u8]| Excerpt::decode(&Bytes::copy_from_slice(bytes));
    let bytes = excerpt(1, 3).encode();
    assert_eq!(decoded(&bytes), Ok(excerpt(1, 3)));
    for place in 0..bytes.len() {
        let mut flipped = bytes.clone();
        flipped[place] ^= 1;
        assert!(decoded(&flipped).is_err() && decoded(&bytes[..place]).is_err(), "{place}");
    }
    assert_eq!(decoded(&excerpt(2, 3).encode()), Err(ExcerptError::OtherFormat(2)));
    assert_eq!(decoded(&excerpt(1, 2).encode()), Err(ExcerptError::UnreadableEntry(Index(3))));
}

#[test]
fn the_feed_has_only_applied_entries_and_identifies_the_one_before_them() {
    let (mut wal, _) = open(&MemoryFs::default(), 1 << 20).unwrap();
    let entries = [1, 2, 3, 4].map(|index| entry(index, 1, 10));
    wal.append(&entries).unwrap();
    wal.sync().unwrap();
    let mut read = |term, index| {
        log_feed::read(&mut wal, Index(1), Position { term: Term(term), index: Index(index) })
            .unwrap()
    };
    for (applied, expected) in [(3, &entries[1..3]), (4, &entries[1..])] {
        let Found::Entries(before, found) = read(1, applied) else { panic!("no entries") };
        assert_eq!((before, &found[..]), (fingerprint(&entries[0]), expected));
    }
    assert_matches!([read(1, 5), read(2, 4)], [Found::NotYet, Found::NotYet]);
    assert_ne!(fingerprint(&entry(1, 1, 10)), fingerprint(&entry(1, 2, 10)));
}
