//! Gives the core what it needs to choose a successor.

use actix::prelude::*;
use quorate_core::levels::V0_3;
use quorate_core::raft::{Input, Surroundings};

use super::RaftActor;

impl RaftActor {
    pub(super) fn report_surroundings(&mut self, is_stopping: bool, ctx: &mut Context<Self>) {
        let surroundings = Surroundings {
            allows_priorities: self.view.levels.reach(V0_3, &self.members),
            is_stopping,
            round_trips: self.view.round_trips.all().into_iter().collect(),
        };
        self.absorb(Input::Surroundings(surroundings), ctx);
    }
}
