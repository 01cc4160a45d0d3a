//! Keeps a node out of Raft while its data directory is lost, since it could keep no promise. To the
//! core this is a cut network and a disk that hangs, both of which may end at any time.

use actix::Context;
use quorate_core::raft::{Effects, Input, Persist};

use super::RaftActor;
use crate::messages;

/// The writes that wait for the directory; `None` while the node takes part.
#[derive(Default)]
pub(super) struct Seclusion(Option<Vec<Persist>>);

impl Seclusion {
    /// Whether an input comes from another node, and must be dropped.
    pub(super) fn blocks(&self, input: &Input) -> bool {
        self.0.is_some() && matches!(input, Input::Received { .. } | Input::Arriving { .. })
    }

    /// Drops the messages among the effects, and holds their write back.
    pub(super) fn hold(&mut self, effects: &mut Effects) {
        if let Some(held) = &mut self.0 {
            effects.messages.clear();
            held.extend(effects.persist.take());
        }
    }
}

impl RaftActor {
    /// Begins or ends the seclusion.
    pub(super) fn follow_directory(&mut self, ctx: &mut Context<Self>) {
        if !self.view.findings.is_directory_lost() {
            for persist in self.seclusion.0.take().into_iter().flatten() {
                self.below.log_store.do_send(messages::Persist(persist));
            }
        } else if self.seclusion.0.is_none() {
            self.seclusion.0 = Some(Vec::new());
            self.absorb(Input::StepDown, ctx);
        }
    }
}
