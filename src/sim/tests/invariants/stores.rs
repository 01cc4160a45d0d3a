//! A store that was replaced: I24 and I45.

use super::*;
use quorate_protocol::wire::client::{Events, Success};

/// A client has a session and a watch, and then the store is recreated.
fn store_recreated() -> Feed {
    let mut feed = Feed::of("I24");
    posted(&mut feed, 7).unwrap();
    feed.tell(&Fact::WatchBegan { client: 1, token: 3, revision: 5 }).unwrap();
    deliver(&mut feed, 3).unwrap();
    feed.tell(&Fact::StoreRecreated).unwrap();
    feed
}

fn posted(feed: &mut Feed, session: u64) -> Result<(), String> {
    feed.tell(&Fact::Posted { client: 1, call: 5, session, id: 1, acked: 0, message: 1 })
}

fn deliver(feed: &mut Feed, token: u64) -> Result<(), String> {
    feed.tell(&Fact::WatchDelivered {
        client: 1,
        token,
        events: &Events { revision: 6, events: vec![] },
    })
}

fn end(feed: &mut Feed) -> Result<(), String> {
    feed.claim.at_end(&feed.known, &[])
}

#[test]
fn i24_a_request_in_a_session_of_the_old_store_is_noticed() {
    posted(&mut store_recreated(), 7).unwrap_err();
}

#[test]
fn i24_a_watch_that_goes_on_or_waits_for_ever_is_noticed() {
    deliver(&mut store_recreated(), 3).unwrap_err();
    end(&mut store_recreated()).unwrap_err();
}

/// A store reaches revision 9, and is then replaced with a backup.
fn store_restored() -> Feed {
    let mut feed = Feed::of("I45");
    put_at(&mut feed, 9).unwrap();
    restore(&mut feed);
    feed
}

fn restore(feed: &mut Feed) {
    feed.tell(&Fact::StoreRecreated).unwrap();
    feed.tell(&Fact::StoreRestored { index: Index(1) }).unwrap();
}

fn put_at(feed: &mut Feed, revision: u64) -> Result<(), String> {
    let result = Ok(Success::Put { revision, index: 1, previous: None });
    feed.apply(1, &first()[0], None, Some(&result), 0)
}

#[test]
fn i45_a_revision_of_the_lost_store_or_an_inexact_one_is_noticed() {
    put_at(&mut store_restored(), 10).unwrap();
    assert!(put_at(&mut store_restored(), 9).unwrap_err().contains("gives revision 9"));
    assert!(put_at(&mut store_restored(), 1 << 53).unwrap_err().contains("gives revision 900"));
    assert!(deliver(&mut store_restored(), 3).unwrap_err().contains("gives revision 6"));
}

#[test]
fn i45_a_revision_of_an_earlier_restore_is_noticed() {
    let mut feed = store_restored();
    put_at(&mut feed, 100).unwrap();
    restore(&mut feed);
    assert!(put_at(&mut feed, 100).unwrap_err().contains("others reached 100"));
}
