//! What clients have of a store that is no more: I24.

use super::*;
use quorate_core::wire::client::{ErrorCode, Events, Failure};

/// A client has a session and a watch, and the store is made anew.
fn made_anew() -> Feed {
    let mut feed = Feed::of("I24");
    posted(&mut feed, 7).unwrap();
    feed.tell(&Fact::WatchBegan { client: 1, token: 3, revision: 5 }).unwrap();
    told(&mut feed, 3).unwrap();
    feed.tell(&Fact::MadeAnew).unwrap();
    feed
}

fn posted(feed: &mut Feed, session: u64) -> Result<(), String> {
    feed.tell(&Fact::Posted { client: 1, call: 5, session, id: 1, acked: 0, message: 1 })
}

fn told(feed: &mut Feed, token: u64) -> Result<(), String> {
    feed.tell(&Fact::Told { client: 1, token, events: &Events { revision: 6, events: vec![] } })
}

fn end(feed: &mut Feed) -> Result<(), String> {
    feed.claim.at_end(&feed.known, &[])
}

#[test]
fn i24_new_sessions_and_watches_are_fine_once_the_old_ones_have_ended() {
    let mut feed = made_anew();
    let failure = &Failure::new(ErrorCode::Compacted, "another store");
    feed.tell(&Fact::WatchEnded { client: 1, token: 3, failure }).unwrap();
    feed.tell(&Fact::WatchBegan { client: 1, token: 4, revision: 1 }).unwrap();
    told(&mut feed, 4).unwrap();
    posted(&mut feed, 8).unwrap();
    end(&mut feed).unwrap();
}

#[test]
fn i24_a_request_in_a_session_of_the_old_store_is_noticed() {
    posted(&mut made_anew(), 7).unwrap_err();
}

#[test]
fn i24_a_watch_that_goes_on_or_waits_for_ever_is_noticed() {
    told(&mut made_anew(), 3).unwrap_err();
    end(&mut made_anew()).unwrap_err();
}
