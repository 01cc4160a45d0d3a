//! RaftActor's handlers. Each turns its message into an input for the replica.

use actix::prelude::*;
use quorate_raft as raft;

use super::{Input, RaftActor};
use crate::messages::{
    Applied, BytesArrived, CaptureFailed, Captured, Command, Committed, Connected, CountWaiting,
    Disconnected, Drain, Expedite, Fetched, HandOver, Installed, Introduced, LookedUp, Persisted,
    Postponed, Propose, ProposeAgain, Read, Received, Renew, Silenced, SnapshotComes,
    SnapshotFailed, SnapshotReceived, SnapshotSent, SnapshotStarted, Stop, Tick,
};

/// Generates the handler of each message that only has to be turned into an input.
macro_rules! inputs {
    ($($message:ident $fields:tt => $input:expr,)*) => {$(
        impl Handler<$message> for RaftActor {
            type Result = ();
            fn handle(&mut self, $message $fields: $message, ctx: &mut Self::Context) {
                self.absorb($input.into(), ctx);
            }
        }
    )*};
}

inputs! {
    Propose(proposals) => Input::Propose(proposals),
    ProposeAgain(repeats) => Input::ProposeAgain(repeats),
    LookedUp(outcomes) => Input::LookedUp(outcomes),
    Read { questions, may_use_lease } => Input::Read { questions, may_use_lease },
    Renew(renewals) => Input::Renew(renewals),
    Command { what, reply } => Input::Operate(what, reply),
    HandOver {} => Input::HandOver,
    Postponed(position) => Input::CheckpointPostponed(position),
    Applied(applied) => Input::Applied(applied),
    Installed { position, timed, rest } => Input::Installed { position, timed, rest },
    BytesArrived(from) => raft::Input::Arriving { from },
    Expedite {} => raft::Input::Expedite,
    Fetched { peer, after, found } => raft::Input::Fetched { peer, after, found },
    Connected { peer } => raft::Input::Connected { peer },
    Disconnected { peer } => raft::Input::Disconnected { peer },
    Captured { position, rest, state_bytes } => raft::Input::Captured { position, rest, state_bytes },
    CaptureFailed {} => raft::Input::CaptureFailed,
    SnapshotStarted { peer, index } => raft::Input::SnapshotStarted { peer, index },
    SnapshotSent { peer, index } => raft::Input::SnapshotSent { peer, index },
    SnapshotFailed { peer } => raft::Input::SnapshotFailed { peer },
    SnapshotComes {} => raft::Input::SnapshotComes,
    SnapshotReceived { position, membership } => raft::Input::SnapshotReceived { position, membership },
}

impl Handler<Drain> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.absorbed = 0;
        if self.act(ctx) {
            self.tick(ctx);
        }
    }
}

impl Handler<Tick> for RaftActor {
    type Result = ();
    fn handle(&mut self, _: Tick, ctx: &mut Self::Context) {
        self.idle_ticks.ticks.taken();
        self.tick(ctx);
    }
}

impl Handler<Persisted> for RaftActor {
    type Result = ();
    fn handle(&mut self, Persisted { seq, then }: Persisted, ctx: &mut Self::Context) {
        self.below.peers.transmit(then);
        self.absorb(raft::Input::Persisted { seq }.into(), ctx);
    }
}

impl Handler<Committed> for RaftActor {
    type Result = ();
    fn handle(&mut self, Committed { position, questions }: Committed, ctx: &mut Self::Context) {
        self.after_entries.extend(questions);
        self.absorb(raft::Input::Committed(position).into(), ctx);
    }
}

impl Handler<Received> for RaftActor {
    type Result = ();
    fn handle(&mut self, Received { from, messages }: Received, ctx: &mut Self::Context) {
        self.recorder.received(from, &messages);
        for message in messages {
            self.metrics.elections.hear(&message);
            self.absorb(raft::Input::Received { from, message }.into(), ctx);
        }
    }
}

impl Handler<Stop> for RaftActor {
    type Result = ();
    fn handle(&mut self, Stop { now }: Stop, ctx: &mut Self::Context) {
        self.absorb(Input::Stop { steps_down: now }, ctx);
        if now {
            self.act(ctx);
        }
    }
}

impl Handler<CountWaiting> for RaftActor {
    type Result = usize;
    fn handle(&mut self, _: CountWaiting, _: &mut Self::Context) -> usize {
        self.replica.waiting()
    }
}

impl Handler<Introduced> for RaftActor {
    type Result = ();
    fn handle(&mut self, Introduced { peer, address }: Introduced, ctx: &mut Self::Context) {
        self.below.peers.introduced(peer, &address);
        self.absorb(raft::Input::Advertised { node: peer, address }.into(), ctx);
    }
}

impl Handler<Silenced> for RaftActor {
    type Result = ();
    fn handle(&mut self, Silenced { peer }: Silenced, ctx: &mut Self::Context) {
        self.below.peers.silenced(peer);
        self.recorder.lost(peer);
        self.absorb(raft::Input::Silenced { peer }.into(), ctx);
    }
}
