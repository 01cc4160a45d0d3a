//! I36: a progress report for a whole connection is final. After the report, none of the
//! connection's watches gets an event up to its revision. Before the report, none has got an event
//! of a later revision.
//!
//! With I23, which rules out lost events, this means that the watches were complete at the report.

use std::collections::BTreeMap;

use bytes::BytesMut;
use quorate_protocol::wire::client::{Events, Replies, Success, decode_event, encode_reply};
use quorate_state::watch::{Notice, StreamNotice};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// By connection and watch, the revision up to which the node has declared the watch complete.
#[derive(Debug, Default)]
pub(super) struct ProgressOnDemand(BTreeMap<u64, BTreeMap<u64, u64>>);

impl Invariant for ProgressOnDemand {
    fn id(&self) -> &'static str {
        "I36"
    }

    fn claim(&self) -> &'static str {
        "after a requested progress report, no event up to its revision follows"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Noticed { connection, id, notice, .. } = fact else { return Ok(()) };
        let watches = self.0.entry(*connection).or_default();
        match notice {
            Notice::Answer(Ok(Success::Watch { .. })) => drop(watches.insert(*id, 0)),
            Notice::Stream(StreamNotice::AllProgress(revision)) => {
                if let Some(later) = watches.values().find(|complete| *complete > revision) {
                    return Err(format!("progress {revision} follows revision {later}"));
                }
                watches.values_mut().for_each(|complete| *complete = *revision);
            }
            Notice::Event(event) => {
                let Events { revision, events } = decode(event).ok_or("an event is malformed")?;
                let complete = watches.insert(*id, revision).unwrap_or(0);
                if revision <= complete && !events.is_empty() {
                    return Err(format!(
                        "watch {id} of connection {connection} gets revision {revision} after it \
                         was complete up to {complete}"
                    ));
                }
            }
            Notice::Answer(_)
            | Notice::End(_)
            | Notice::Report
            | Notice::Stream(_)
            | Notice::Wait(_) => {}
        }
        Ok(())
    }
}

fn decode(event: &[u8]) -> Option<Events> {
    let mut frame = BytesMut::new();
    encode_reply(&mut frame, 1, event);
    let reply = Replies::new(&frame.freeze()).next()?.ok()?;
    decode_event(&reply.result.ok()?).ok()
}
