//! I23: a watch delivers every event of its keys in order, exactly once and in whole revisions,
//! across reconnections and restarts. It may end only if the revisions that it needs have been
//! compacted or evicted. With a retention, it must continue past evicted revisions that did not
//! change its keys.
//!
//! This catches a node that resends events after a restart or skips those covered by a snapshot, a
//! client that reconnects with the wrong revision, and events dropped for a slow client.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::{ErrorCode, Event, Events, Failure, Watch};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A client and its id for a watch.
type Name = (u64, u64);

/// All watches, each with the revision up to which it has received all events.
#[derive(Debug, Default)]
pub(super) struct WatchDelivery(BTreeMap<Name, (Watch, Option<u64>)>);

impl WatchDelivery {
    fn check_events(
        &mut self,
        known: &GlobalState,
        name: Name,
        events: &Events,
    ) -> Result<(), String> {
        let (client, token) = name;
        let Some((watch, reported)) = self.0.get_mut(&name) else {
            return Err(format!("client {client} gets events of watch {token}, which has ended"));
        };
        let Some(before) = *reported else {
            return Err(format!("watch {token} of client {client} delivers before it has begun"));
        };
        let at = events.revision;
        if at < before || (at == before && !events.events.is_empty()) {
            return Err(format!(
                "watch {token} of client {client} delivers revision {at} after {before}"
            ));
        }
        if events.events.is_empty() && watch.progress_ms == 0 {
            return Err(format!(
                "watch {token} of client {client} reports progress that was not requested"
            ));
        }
        let missing = known.oracle.to_tell(watch, before).take_while(|it| it.revision <= at);
        let missing: Vec<_> = missing.collect();
        if let Some(earlier) = missing.iter().find(|change| change.revision < at) {
            let skipped = earlier.revision;
            return Err(format!(
                "watch {token} of client {client} delivers revision {at} but skipped {skipped}"
            ));
        }
        let mut seen: Vec<&Event> = events.events.iter().collect();
        seen.sort_by(|one, other| one.entry.key.cmp(&other.entry.key));
        let wanted: Vec<Event> = missing.iter().map(|it| it.event(watch.return_previous)).collect();
        if !wanted.iter().eq(seen) {
            return Err(format!(
                "watch {token} of client {client} delivers, for revision {at}, {:?} instead of {wanted:?}",
                events.events
            ));
        }
        *reported = Some(at);
        Ok(())
    }
}

/// Whether a watch that ends could have continued, because the lost revisions did not change its
/// keys.
fn could_go_on(
    known: &GlobalState,
    watch: &Watch,
    reported: Option<u64>,
    failure: &Failure,
) -> bool {
    let from = reported.map_or(watch.from_revision, |reported| reported + 1);
    !failure.message.contains("another store") && known.oracle.is_provably_quiet(watch, from)
}

impl Invariant for WatchDelivery {
    fn id(&self) -> &'static str {
        "I23"
    }

    fn claim(&self) -> &'static str {
        "a watch delivers every change to its keys, in order and exactly once"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Watched { client, token, watch } => {
                self.0.insert((*client, *token), ((*watch).clone(), None));
            }
            Fact::WatchBegan { client, token, revision } => {
                if let Some((watch, reported)) = self.0.get_mut(&(*client, *token)) {
                    let from = watch.from_revision;
                    *reported = Some(if from == 0 { *revision } else { from - 1 });
                }
            }
            Fact::WatchDelivered { client, token, events } => {
                return self.check_events(known, (*client, *token), events);
            }
            Fact::WatchEnded { client, token, failure } => {
                let watch = self.0.remove(&(*client, *token));
                if watch
                    .as_ref()
                    .is_some_and(|(watch, reported)| could_go_on(known, watch, *reported, failure))
                {
                    return Err(format!(
                        "quiet watch {token} of client {client} ends: {failure:?}"
                    ));
                }
                let reported = watch.and_then(|(_, reported)| reported);
                let is_behind = failure.revision.is_some_and(|oldest| reported < Some(oldest));
                let may_be_gone = |oldest| known.oracle.may_begin_at(oldest);
                let is_behind = is_behind && failure.revision.is_some_and(may_be_gone);
                if failure.code != ErrorCode::Compacted || !is_behind {
                    return Err(format!("watch {token} of client {client} ends: {failure:?}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
