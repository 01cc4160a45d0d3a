//! Does the state machine's part of a [pass](crate::background::repack_memory).

use std::time::Duration;

use actix::prelude::*;
use quorate_state::kv::{Repack, StateMachine};

use super::{NodeParts, StateMachineActor};
use crate::messages::RepackSome;
use crate::runtime::time_slice::Slice;

/// Shorter than other slices, because it stops readers as well as writers for work that nobody awaits.
const PAUSE: Duration = Duration::from_millis(1);

impl Handler<RepackSome> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, RepackSome { mut pass, back }: RepackSome, _: &mut Self::Context) {
        let NodeParts { clock, space, shared, .. } = &self.parts;
        let started = clock.now();
        let slice = Slice::of(PAUSE);
        // Recently replaced values are scattered over many pages, and cannot move while they are listed.
        let room = space.room_to_spill();
        let may_write = room > 0 && !shared.is_directory_lost();
        let mut spill = self.spill.borrow_mut();
        if may_write && pass.sheds(&spill) {
            self.count_spilled(spill.shed(room));
        } else {
            move_some(&mut pass, &mut self.state.write(), slice);
        }
        let took = clock.now().since(started);
        self.metrics.repack_seconds.observe(took.as_secs_f64());
        // The thread is gone only if the node stops.
        let _ = back.send((pass, took));
    }
}

/// Takes one step, and more while there is time.
fn move_some(pass: &mut Repack, state: &mut StateMachine, slice: Slice) {
    pass.step(state);
    while slice.has_time() && !pass.is_done() {
        pass.step(state);
    }
}
