//! SnapshotActor sends and receives snapshots on its own thread. Raft decides which followers get a
//! snapshot, and whether a received one is installed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::replica::Shared;
use quorate_core::wire::peer::SnapshotMessage;
use quorate_protocol::types::NodeId;
use quorate_raft as raft;
use tokio::task::JoinHandle;

use crate::background::checkpoint::CheckpointActor;
use crate::messages::{
    Capture, Install, Installed, Offered, PieceCame, Purpose, Replace, Save, Saved, SendingEnded,
    Serve, SnapshotComes, SnapshotFailed, SnapshotReceived, SnapshotSent, SnapshotStarted, Taken,
};
use crate::node_status::peer_links::PeerLinks;
use crate::node_status::scrub_handle::ScrubHandle;
use crate::node_status::shutdown_stage::ShutdownStage;
use crate::node_status::space::Space;
use crate::node_status::transfers::Transfers;
use crate::peer_actor::dial_address::Dialler;
use crate::runtime::fatal::{exit, fatal};
use crate::runtime::tasks;
use crate::state_machine_actor::StateMachineActor;

mod incoming;
pub mod sending;

use incoming::{Receiving, Whole};

/// How often to check whether a partial snapshot should be discarded.
const POLL_INTERVAL: Duration = Duration::from_secs(10);

/// The actor that transfers snapshots.
pub struct SnapshotActor {
    above: Above,
    below: Option<Below>,
    dialler: Dialler,
    parts: NodeParts,
    /// The followers that need a snapshot: the address, and the task once the state is captured.
    serving: BTreeMap<NodeId, (String, Option<JoinHandle<()>>)>,
    receiving: Option<Receiving>,
    /// A complete snapshot that awaits Raft's decision or is being installed.
    whole: Option<Whole>,
    /// The size of the last complete snapshot, if the disk had no room for it, and when that was.
    lacks_room_for: Option<(u64, std::time::Instant)>,
}

/// The parts of the node's status that SnapshotActor uses.
pub(crate) struct NodeParts {
    pub(crate) shared: Arc<Shared>,
    pub(crate) space: Arc<Space>,
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) peers: Arc<PeerLinks>,
    pub(crate) scrub: ScrubHandle,
    pub(crate) shutdown_stage: Arc<ShutdownStage>,
}

/// The recipients of a SnapshotActor's events.
#[derive(Clone)]
pub struct Above {
    /// Notified when sending begins.
    pub started: Recipient<SnapshotStarted>,
    /// Notified when a follower has the snapshot.
    pub sent: Recipient<SnapshotSent>,
    /// Notified when sending has failed.
    pub failed: Recipient<SnapshotFailed>,
    /// Notified when a piece has arrived.
    pub comes: Recipient<SnapshotComes>,
    /// Notified when a complete snapshot has arrived.
    pub received: Recipient<SnapshotReceived>,
}

/// The actors that SnapshotActor sends commands to.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Below {
    /// Captures and replaces the state.
    pub state_machine: Addr<StateMachineActor>,
    /// Saves received snapshots.
    pub checkpoint: Addr<CheckpointActor>,
}

impl SnapshotActor {
    /// Creates the actor, which connects to followers through `dialler`.
    pub(crate) fn new(above: Above, dialler: Dialler, parts: NodeParts) -> Self {
        let serving = BTreeMap::new();
        Self {
            above,
            below: None,
            dialler,
            parts,
            serving,
            receiving: None,
            whole: None,
            lacks_room_for: None,
        }
    }

    /// Asks the state machine for a copy of the state to send.
    fn capture(&self) {
        if let Some(below) = &self.below {
            below.state_machine.do_send(Capture { purpose: Purpose::Snapshot });
        }
    }

    /// Aborts the transfers to followers that are not in `wanted`.
    fn serve_only(&mut self, wanted: &BTreeMap<NodeId, String>) {
        let gone = self.serving.keys().filter(|id| !wanted.contains_key(id)).copied();
        for id in gone.collect::<Vec<_>>() {
            if let Some((_, Some(task))) = self.serving.remove(&id) {
                task.abort();
            }
            self.parts.transfers.sending.update(|all| all.remove(&id));
        }
    }
}

impl Actor for SnapshotActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.run_interval(POLL_INTERVAL, |actor, _| actor.discard_stale());
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.parts.shutdown_stage.is_stopping() {
            fatal(exit::INTERNAL, "SnapshotActor ended, so this node stops");
        }
    }
}

impl Handler<Below> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, below: Below, _: &mut Self::Context) {
        self.below = Some(below);
    }
}

impl Handler<Serve> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, Serve(followers): Serve, _: &mut Self::Context) {
        let wanted: BTreeMap<NodeId, String> = followers.into_iter().collect();
        self.serve_only(&wanted);
        let served = self.serving.len();
        for (id, address) in wanted {
            self.serving.entry(id).or_insert((address, None));
        }
        if self.serving.len() > served {
            self.capture();
        }
    }
}

impl Handler<Taken> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, Taken(state): Taken, ctx: &mut Self::Context) {
        let state = Arc::new(state);
        let waiting = self.serving.iter_mut().filter(|(_, (_, task))| task.is_none());
        for (id, (address, task)) in waiting {
            let dial = self.dialler.snapshot(*id, address.clone());
            let recipients = sending::Recipients {
                started: self.above.started.clone(),
                sent: self.above.sent.clone(),
                failed: self.above.failed.clone(),
                ended: ctx.address().recipient(),
                transfers: Arc::clone(&self.parts.transfers),
                scrub: self.parts.scrub.clone(),
            };
            let sending = sending::send(dial, Arc::clone(&state), recipients);
            *task = Some(tasks::spawn(sending));
        }
    }
}

/// A failed transfer is started again with a newer state.
impl Handler<SendingEnded> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, ended: SendingEnded, _: &mut Self::Context) {
        let SendingEnded { peer, sent } = ended;
        self.parts.transfers.sending.update(|all| all.remove(&peer));
        if sent {
            self.serving.remove(&peer);
        }
        let Some((_, task)) = self.serving.get_mut(&peer) else { return };
        *task = None;
        self.capture();
    }
}

impl Handler<Offered> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, offer: Offered, _: &mut Self::Context) {
        let answer = self.answer_offer(&offer);
        drop(offer.reply.send(answer));
    }
}

impl Handler<PieceCame> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, piece: PieceCame, _: &mut Self::Context) {
        let PieceCame { from, lane, bytes, reply } = piece;
        if !self.comes_over(from, lane) {
            let why = "a piece of a snapshot that was not offered".to_owned();
            return drop(reply.send(SnapshotMessage::Refused(why)));
        }
        match self.take_piece(&bytes) {
            Ok(Some(last)) => {
                self.above.comes.do_send(SnapshotComes);
                drop(reply.send(SnapshotMessage::Next(last)));
            }
            Ok(None) => self.whole(reply),
            Err(error) => {
                self.forget();
                drop(reply.send(SnapshotMessage::Refused(error)));
            }
        }
    }
}

impl Handler<Install> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, Install(decision): Install, _: &mut Self::Context) {
        let raft::Install { position, accept } = decision;
        let Some(Whole { state: Some(state), .. }) = &self.whole else { return };
        assert!(state.position() == position, "the verdict is about another snapshot");
        if accept && let Some(below) = &self.below {
            let state = state.point_in_time();
            below.checkpoint.do_send(Save { state, changes: None, install: true });
        } else if let Some(whole) = self.whole.take() {
            // Either this node already has these entries, or it is campaigning and needs them
            // later.
            let has = position.index < self.parts.shared.status().snapshot_floor;
            let why = || SnapshotMessage::Refused("not now: this node is campaigning".to_owned());
            drop(whole.reply.send(if has { SnapshotMessage::Done } else { why() }));
        }
    }
}

impl Handler<Saved> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, Saved { rest }: Saved, _: &mut Self::Context) {
        let state = self.whole.as_mut().and_then(|whole| whole.state.take());
        if let (Some(state), Some(below)) = (state, &self.below) {
            below.state_machine.do_send(Replace { state, rest });
        }
    }
}

impl Handler<Installed> for SnapshotActor {
    type Result = ();
    fn handle(&mut self, _: Installed, _: &mut Self::Context) {
        if let Some(whole) = self.whole.take() {
            drop(whole.reply.send(SnapshotMessage::Done));
        }
    }
}
