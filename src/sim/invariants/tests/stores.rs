//! Sessions and watches of a store that was replaced: I24.

use super::*;
use quorate_core::wire::client::{ErrorCode, Events, Failure};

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
fn i24_new_sessions_and_watches_are_fine_once_the_old_ones_have_ended() {
    let mut feed = store_recreated();
    let failure = &Failure::new(ErrorCode::Compacted, "another store");
    feed.tell(&Fact::WatchEnded { client: 1, token: 3, failure }).unwrap();
    feed.tell(&Fact::WatchBegan { client: 1, token: 4, revision: 1 }).unwrap();
    deliver(&mut feed, 4).unwrap();
    posted(&mut feed, 8).unwrap();
    end(&mut feed).unwrap();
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
