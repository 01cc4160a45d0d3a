//! RaftActor's handlers for what peers, the other actors and the node report. Each turns its message
//! into an input for the core.

use actix::prelude::*;
use quorate_core::raft::Input;
use quorate_core::types::Position;

use super::{RaftActor, Waiting};
use crate::messages::reply::Reply;
use crate::messages::{
    Applied, BytesArrived, Captured, Committed, Connected, CountWaiting, Disconnected, Drain,
    Expedite, Fetched, HandOver, Installed, Introduced, Persisted, Received, Silenced,
    SnapshotComes, SnapshotFailed, SnapshotReceived, SnapshotSent, SnapshotStarted, Stop, Tick,
};

impl Handler<Drain> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        if self.upkeep.should_tick(&self.view.clock) {
            self.tick(ctx);
        } else if !self.upkeep.renewals.is_empty() || self.doubts.needs_round() {
            self.propose_clock(ctx);
        }
        self.absorbed = 0;
        self.act(ctx);
    }
}

impl Handler<Tick> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: Tick, ctx: &mut Self::Context) {
        self.upkeep.pace.taken();
        self.tick(ctx);
    }
}

impl Handler<Received> for RaftActor {
    type Result = ();
    fn handle(&mut self, Received { from, messages }: Received, ctx: &mut Self::Context) {
        self.witness.received(from, &messages);
        for message in messages {
            self.absorb(Input::Received { from, message }, ctx);
        }
    }
}

impl Handler<BytesArrived> for RaftActor {
    type Result = ();
    fn handle(&mut self, BytesArrived(from): BytesArrived, ctx: &mut Self::Context) {
        self.absorb(Input::Arriving { from }, ctx);
    }
}

impl Handler<Expedite> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: Expedite, ctx: &mut Self::Context) {
        self.absorb(Input::Expedite, ctx);
    }
}

impl Handler<Committed> for RaftActor {
    type Result = ();
    fn handle(&mut self, Committed(position): Committed, ctx: &mut Self::Context) {
        self.absorb(Input::Committed(position), ctx);
    }
}

impl Handler<Persisted> for RaftActor {
    type Result = ();
    fn handle(&mut self, Persisted { seq }: Persisted, ctx: &mut Self::Context) {
        self.absorb(Input::Persisted { seq }, ctx);
    }
}

impl Handler<Fetched> for RaftActor {
    type Result = ();
    fn handle(&mut self, fetched: Fetched, ctx: &mut Self::Context) {
        let Fetched { peer, after, found } = fetched;
        self.absorb(Input::Fetched { peer, after, found }, ctx);
    }
}

impl Handler<Applied> for RaftActor {
    type Result = ();
    fn handle(&mut self, applied: Applied, ctx: &mut Self::Context) {
        self.upkeep.timed = applied.timed;
        let Position { term, index } = applied.position;
        if applied.clock {
            self.upkeep.pacemaker.applied_clock(self.view.clock.now(), term);
        }
        self.absorb(Input::Applied { index }, ctx);
    }
}

impl Handler<Connected> for RaftActor {
    type Result = ();
    fn handle(&mut self, Connected { peer }: Connected, ctx: &mut Self::Context) {
        self.absorb(Input::Connected { peer }, ctx);
    }
}

impl Handler<Disconnected> for RaftActor {
    type Result = ();
    fn handle(&mut self, Disconnected { peer }: Disconnected, ctx: &mut Self::Context) {
        self.absorb(Input::Disconnected { peer }, ctx);
    }
}

impl Handler<Stop> for RaftActor {
    type Result = ();
    fn handle(&mut self, Stop { now }: Stop, ctx: &mut Self::Context) {
        self.stopping = true;
        self.report_surroundings(true, ctx);
        if now {
            self.absorb(Input::StepDown, ctx);
            self.act(ctx);
        }
    }
}

impl Handler<CountWaiting> for RaftActor {
    type Result = usize;
    fn handle(&mut self, _: CountWaiting, _: &mut Self::Context) -> usize {
        self.tickets.len() + self.doubts.len()
    }
}

impl Handler<Introduced> for RaftActor {
    type Result = ();
    fn handle(&mut self, Introduced { peer, address }: Introduced, _: &mut Self::Context) {
        self.below.peers.introduced(peer, &address);
    }
}

impl Handler<HandOver> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: HandOver, ctx: &mut Self::Context) {
        self.report_surroundings(true, ctx);
        let ticket = self.tickets.add(Waiting::Write(Reply::nobody(), None));
        self.absorb(Input::TransferLeadership { ticket, to: None }, ctx);
    }
}

impl Handler<Captured> for RaftActor {
    type Result = ();
    fn handle(&mut self, captured: Captured, ctx: &mut Self::Context) {
        let Captured { position, rest, state_bytes } = captured;
        self.answer_checkpoints();
        self.absorb(Input::Captured { position, rest, state_bytes }, ctx);
    }
}

impl Handler<SnapshotStarted> for RaftActor {
    type Result = ();
    fn handle(&mut self, started: SnapshotStarted, ctx: &mut Self::Context) {
        let SnapshotStarted { peer, index } = started;
        self.absorb(Input::SnapshotStarted { peer, index }, ctx);
    }
}

impl Handler<SnapshotSent> for RaftActor {
    type Result = ();
    fn handle(&mut self, SnapshotSent { peer, index }: SnapshotSent, ctx: &mut Self::Context) {
        self.absorb(Input::SnapshotSent { peer, index }, ctx);
    }
}

impl Handler<SnapshotFailed> for RaftActor {
    type Result = ();
    fn handle(&mut self, SnapshotFailed { peer }: SnapshotFailed, ctx: &mut Self::Context) {
        self.absorb(Input::SnapshotFailed { peer }, ctx);
    }
}

impl Handler<SnapshotComes> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: SnapshotComes, ctx: &mut Self::Context) {
        self.absorb(Input::SnapshotComes, ctx);
    }
}

impl Handler<SnapshotReceived> for RaftActor {
    type Result = ();
    fn handle(&mut self, received: SnapshotReceived, ctx: &mut Self::Context) {
        let SnapshotReceived { position, membership } = received;
        self.absorb(Input::SnapshotReceived { position, membership }, ctx);
    }
}

impl Handler<Installed> for RaftActor {
    type Result = ();
    fn handle(&mut self, installed: Installed, ctx: &mut Self::Context) {
        self.upkeep.timed = installed.timed;
        // The snapshot's clock already includes time that this node has not counted.
        self.upkeep.pacemaker.applied_clock(self.view.clock.now(), installed.position.term);
        // An installed snapshot also counts as a checkpoint.
        self.answer_checkpoints();
        let Installed { position, rest, .. } = installed;
        self.absorb(Input::Installed { position, rest }, ctx);
    }
}

impl Handler<Silenced> for RaftActor {
    type Result = ();
    fn handle(&mut self, Silenced { peer }: Silenced, ctx: &mut Self::Context) {
        self.below.peers.silenced(peer);
        self.witness.lost(peer);
        self.absorb(Input::Silenced { peer }, ctx);
    }
}
