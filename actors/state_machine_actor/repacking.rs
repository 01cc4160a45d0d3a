//! Does the state machine's part of a [pass](crate::background::repack_memory).

use std::time::Duration;

use actix::prelude::*;

use super::StateMachineActor;
use crate::messages::RepackSome;
use crate::runtime::time_slice::Slice;

/// Shorter than other slices, because it stops readers as well as writers for work that nobody awaits.
const PAUSE: Duration = Duration::from_millis(1);

impl Handler<RepackSome> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, RepackSome { mut pass, back }: RepackSome, _: &mut Self::Context) {
        let started = self.node_status.clock.now();
        let slice = Slice::of(PAUSE);
        // Recently replaced values are scattered over many pages, and cannot move while they are listed.
        let may_write =
            self.node_status.space.has_room_for(0) && !self.node_status.shared.is_directory_lost();
        let mut spill = self.spill.borrow_mut();
        if may_write && pass.sheds(&spill) {
            self.count_spilled(spill.shed());
        } else {
            let mut state = self.state.write();
            pass.step(&mut state);
            while slice.has_time() && !pass.is_done() {
                pass.step(&mut state);
            }
        }
        let took = self.node_status.clock.now().since(started);
        self.metrics.repack_seconds.observe(took.as_secs_f64());
        // The thread is gone only if the node stops.
        let _ = back.send((pass, took));
    }
}
