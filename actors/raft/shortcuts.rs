//! Decides when followers save a round trip by counting a majority themselves.

use actix::prelude::*;
use quorate_core::levels::V0_3;
use quorate_core::raft::Input;

use super::RaftActor;
use crate::messages::Expedite;

impl RaftActor {
    /// Switches the shortcuts on while a peer is distant and all members understand them.
    pub(super) fn choose_shortcuts(&mut self, ctx: &mut Context<Self>) {
        let is_spread = self.members.ids().any(|peer| self.view.round_trips.is_distant(peer));
        let is_on = is_spread && self.view.levels.reach(V0_3, &self.members);
        self.absorb(Input::Shortcuts(is_on), ctx);
    }
}

impl Handler<Expedite> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: Expedite, ctx: &mut Self::Context) {
        self.absorb(Input::Expedite, ctx);
    }
}
