//! Receives a snapshot piece by piece. Only one is received at a time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_core::wire::peer::SnapshotMessage;
use quorate_protocol::types::{NodeId, Position};
use quorate_state::kv::{Builder, StateMachine};
use tokio::sync::oneshot;

use super::SnapshotActor;
use crate::messages::{Offered, SnapshotReceived, Tidy};

pub(super) struct Receiving {
    from: NodeId,
    lane: u64,
    /// When the last piece arrived.
    touched: Instant,
    position: Position,
    records: u64,
    builder: Builder,
    /// The size of the pieces so far.
    bytes: u64,
}

/// The disk space that a checkpoint needs in addition to the state's size.
const ROUNDED: u64 = 16 << 20;
const NO_ROOM: &str = "too little space on the disk for the state, or too few inodes";

/// How long a snapshot that did not fit is a reason to refuse others. The state may have shrunk.
const REFUSAL_TIME: Duration = Duration::from_secs(60);

/// A partial snapshot is discarded after this long without a new piece.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) struct Whole {
    /// The received state, until it is installed. This is the original, because a point-in-time
    /// copy would block the node while it rebuilds its index.
    pub(super) state: Option<StateMachine>,
    /// Answered once the snapshot is installed.
    pub(super) reply: oneshot::Sender<SnapshotMessage>,
}

impl SnapshotActor {
    pub(super) fn forget(&mut self) {
        self.receiving = None;
        self.parts.transfers.receiving.set(None);
        self.tidy();
    }

    /// Frees the files of the snapshots that were given up.
    fn tidy(&self) {
        self.below.iter().for_each(|below| below.checkpoint.do_send(Tidy));
    }

    /// Discards a partial snapshot that is obsolete or has stalled.
    pub(super) fn discard_stale(&mut self) {
        let floor = self.parts.shared.status().snapshot_floor;
        let late =
            |it: &Receiving| it.position.index < floor || it.touched.elapsed() > IDLE_TIMEOUT;
        if self.receiving.as_ref().is_some_and(late) {
            self.forget();
        }
    }

    pub(super) fn answer_offer(&mut self, offer: &Offered) -> SnapshotMessage {
        let Offered { from, position, records, lane, .. } = *offer;
        self.parts.transfers.offered.fetch_max(position.index.0, Ordering::Relaxed);
        let floor = self.parts.shared.status().snapshot_floor;
        if position.index < floor {
            return SnapshotMessage::Done;
        }
        // A leader keeps its copy of the state for as long as the answer is `Installing`.
        if self.parts.space.snapshot_awaits_room.load(Ordering::Relaxed) {
            return SnapshotMessage::Refused(NO_ROOM.to_owned());
        }
        if self.whole.is_some() {
            return SnapshotMessage::Installing;
        }
        let refused = self.lacks_room_for.filter(|(_, at)| at.elapsed() < REFUSAL_TIME);
        if refused.is_some_and(|(bytes, _)| !self.may_store(bytes)) {
            return SnapshotMessage::Refused(NO_ROOM.to_owned());
        }
        let (builder, bytes) = match self.receiving.take() {
            Some(known) if known.position == position && known.from == from => {
                log::info!("snapshot: resuming {position} from node {from}");
                (known.builder, known.bytes)
            }
            _ => {
                log::info!(
                    "snapshot: receiving {position} with {records} records from node {from}"
                );
                (Builder::of_snapshot(Arc::clone(&self.parts.space.values)), 0)
            }
        };
        self.tidy();
        let last = Bytes::copy_from_slice(builder.last());
        let touched = Instant::now();
        self.receiving = Some(Receiving { from, lane, touched, position, records, builder, bytes });
        SnapshotMessage::Next(last)
    }

    /// Whether the current snapshot arrives on this connection. A late piece from another
    /// connection must not be mixed in.
    pub(super) fn comes_over(&self, from: NodeId, lane: u64) -> bool {
        self.receiving.as_ref().is_some_and(|it| it.from == from && it.lane == lane)
    }

    /// Adds a piece. Returns the last key received, or `None` if the snapshot is complete.
    pub(super) fn take_piece(&mut self, bytes: &Bytes) -> Result<Option<Bytes>, String> {
        let out_of_turn = || "a piece of a snapshot that was not offered".to_owned();
        let receiving = self.receiving.as_mut().ok_or_else(out_of_turn)?;
        receiving.bytes += bytes.len() as u64;
        if receiving.builder.writes_files() && !self.parts.space.has_room_for(ROUNDED) {
            self.lacks_room_for = Some((receiving.bytes, Instant::now()));
            log::warn!("snapshot: refused, as there is {NO_ROOM}");
            return Err(NO_ROOM.to_owned());
        }
        let written = receiving.builder.written_bytes();
        receiving.builder.add_chunk(bytes).map_err(|error| error.to_string())?;
        self.parts.space.spend(receiving.builder.written_bytes().saturating_sub(written));
        if receiving.builder.position() != Some(receiving.position) {
            return Err("the snapshot differs from the one that was offered".to_owned());
        }
        receiving.touched = Instant::now();
        let done = receiving.builder.count();
        let all = receiving.records;
        let percent = done * 100 / all.max(1);
        self.parts.transfers.receiving.set(Some(percent.min(100)));
        Ok((done < all).then(|| Bytes::copy_from_slice(receiving.builder.last())))
    }

    /// Whether a state of this size may be saved as the checkpoint now. If there is no room,
    /// refusing is better than waiting, which would block log replication: the node may still catch
    /// up from the log, and a later snapshot may be smaller.
    fn may_store(&self, bytes: u64) -> bool {
        self.parts.space.measure_now();
        self.parts.space.has_room_for(bytes + ROUNDED)
    }

    pub(super) fn whole(&mut self, reply: oneshot::Sender<SnapshotMessage>) {
        let Some(receiving) = self.receiving.take() else { return };
        let written = receiving.builder.written_bytes();
        let own = self.parts.shared.store_number();
        match receiving.builder.finish() {
            Ok(state) if own.is_other(state.store()) => {
                let why = format!("it is of store {:x}, not {:x}", state.store(), own.number());
                log::warn!("snapshot: refused the one from node {}: {why}", receiving.from);
                self.parts.peers.conflicts.other_cluster(receiving.from, "", state.store());
                drop(reply.send(SnapshotMessage::Refused(why)));
            }
            Ok(_) if !self.may_store(receiving.bytes.saturating_sub(written)) => {
                self.lacks_room_for = Some((receiving.bytes, Instant::now()));
                log::warn!("snapshot: refused, as there is {NO_ROOM}");
                drop(reply.send(SnapshotMessage::Refused(NO_ROOM.to_owned())));
            }
            Ok(state) => {
                self.lacks_room_for = None;
                let position = state.position();
                let membership = state.membership().cloned().unwrap_or_default();
                self.whole = Some(Whole { state: Some(state), reply });
                self.above.received.do_send(SnapshotReceived { position, membership });
            }
            Err(error) => {
                log::warn!("snapshot: refused the one from node {}: {error}", receiving.from);
                drop(reply.send(SnapshotMessage::Refused(error.to_string())));
            }
        }
        self.forget();
    }
}
