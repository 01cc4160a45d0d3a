//! Encodes `wait`, its result and its notices.

use bytes::BytesMut;

use super::{binary, count, text, uint, uint_unless_0};
use crate::wire::client::{Wait, WaitState};
use crate::wire::pack;

pub(super) fn put_wait(out: &mut BytesMut, wait: &Wait) {
    match wait {
        Wait::Item { queue } => {
            pack::map(out, 1);
            text(out, "queue", queue);
        }
        Wait::Turn { place, fence, slots } => {
            pack::map(out, 2 + count([*slots != 0]));
            binary(out, "place", place);
            uint(out, "fence", *fence);
            uint_unless_0(out, "slots", *slots);
        }
    }
}

pub(super) fn put_state(out: &mut BytesMut, state: WaitState) {
    pack::map(out, 1);
    text(out, "state", state.as_str());
}

/// Appends the notice `[id, {event: {state}}]` for the wait with this id.
pub fn encode_notice(out: &mut BytesMut, id: u64, state: WaitState) {
    pack::array(out, 2);
    pack::uint(out, id);
    pack::map(out, 1);
    pack::text(out, "event");
    put_state(out, state);
}
