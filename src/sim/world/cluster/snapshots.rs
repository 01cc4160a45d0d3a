//! Sends snapshots from a leader to a follower in pieces, over a separate channel as in the
//! product. Pieces can be lost, duplicated or delayed like any message. The receiver answers each
//! piece with its progress.

use bytes::Bytes;
use quorate_protocol::types::{Index, NodeId, Position};
use quorate_raft::{Follower, Input, ProgressState};
use quorate_state::kv::{Builder, StateMachine};

use super::Cluster;
use super::damage::Flip;
use super::process::Process;
use crate::coverage::Sometimes;
use crate::world::queue::{Event, Parcel, Piece};

/// A snapshot on its way out.
pub(crate) struct Sending {
    state: StateMachine,
    error: u64,
    flip: Option<Flip>,
    /// The name of the last record that is known to have arrived.
    after: Bytes,
    /// The number of the last piece sent. Numbering continues across transfers.
    number: u64,
    /// The newest piece that was answered. Late and duplicate answers are ignored. Otherwise each
    /// would trigger another piece, and the pieces would multiply.
    answered: u64,
}

/// A snapshot that is coming in.
pub(crate) struct Incoming {
    position: Position,
    builder: Builder,
    from: NodeId,
}

impl Cluster {
    /// Starts transfers to followers that need a snapshot, and cancels those no longer needed.
    pub(crate) fn send_snapshots(&mut self, id: NodeId) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let targets = process.targets.clone();
        process.sending.retain(|peer, _| targets.contains(peer));
        let position = process.state.position();
        for peer in targets {
            let Some(process) = &mut self.machine_mut(id).process else { return };
            if process.sending.contains_key(&peer) || position.index.0 == 0 {
                continue;
            }
            let state = process.state.point_in_time();
            let number = process.pieces;
            let error = process.error;
            let flip = process.damage.flip.clone();
            let sending =
                Sending { state, error, flip, after: Bytes::new(), number, answered: number };
            process.sending.insert(peer, sending);
            let status = process.replica.node().status();
            let holds = |it: &Follower| {
                it.id == peer
                    && it.state == ProgressState::Snapshot
                    && it.match_index >= status.first_index
            };
            let had_choice = status.followers.iter().any(holds);
            self.read_snapshot_back(id);
            self.feed(id, Input::SnapshotStarted { peer, index: position.index });
            self.send_piece(id, peer);
            if had_choice {
                self.observer.sometimes(Sometimes::StateInsteadOfLog);
            }
        }
    }

    fn send_piece(&mut self, id: NodeId, peer: NodeId) {
        let upkeep = self.plan.upkeep.clone();
        let machine = self.machine_mut(id);
        let epoch = machine.epoch;
        let Some(process) = &mut machine.process else { return };
        let Some(sending) = process.sending.get_mut(&peer) else { return };
        process.pieces += 1;
        let number = process.pieces;
        sending.number = number;
        let chunk = sending.state.chunk(&sending.after, upkeep.piece_bytes);
        let position = sending.state.position();
        let after = sending.after.clone();
        let bytes = chunk.bytes;
        let done = chunk.done;
        let piece = Piece::Records { position, number, after, bytes, done, error: sending.error };
        let flip = sending.flip.as_ref().filter(|_| done);
        if let Some(damaged) = flip.and_then(|flip| flip.applied_to(&sending.state)) {
            process.sending.remove(&peer);
            return self.check_last_piece(id, peer, &damaged);
        }
        self.transmit(id, peer, &piece);
        let again = self.now + upkeep.resend_ms * 1_000;
        self.queue.push(again, Event::Resend { node: id, epoch, peer, number });
    }

    fn check_last_piece(&mut self, id: NodeId, peer: NodeId, damaged: &StateMachine) {
        let Err(cause) = damaged.verify() else {
            return self.observer.violated("I56", format!("node {id} sends a flipped bit"));
        };
        self.observer.sometimes(Sometimes::SnapshotMetABit);
        self.note_damage(id, cause);
        self.feed(id, Input::SnapshotFailed { peer });
    }

    /// A piece was not answered in time.
    pub(crate) fn resend(&mut self, id: NodeId, epoch: u64, peer: NodeId, number: u64) {
        if !self.runs(id, epoch, || Event::Resend { node: id, epoch, peer, number }) {
            return;
        }
        let Some(process) = &self.machine(id).process else { return };
        if process.sending.get(&peer).is_some_and(|sending| sending.number == number) {
            self.observer.sometimes(Sometimes::PieceRepeated);
            self.send_piece(id, peer);
        }
    }

    fn transmit(&mut self, from: NodeId, to: NodeId, piece: &Piece) {
        let (arrivals, connection) = self.arrivals(from, to);
        let disks = self.disks(from, to);
        for at in arrivals {
            let parcel = Parcel { from, to, connection, disks, piece: piece.clone() };
            self.queue.push(at, Event::Parcel(parcel));
        }
    }

    /// A piece arrives.
    pub(crate) fn parcel(&mut self, parcel: &Parcel) {
        let from = parcel.from;
        let to = parcel.to;
        let connection = parcel.connection;
        if self.network.is_cut(from, to) || !self.is_way(from, to, connection, parcel.disks) {
            return;
        }
        if self.requeue_if_paused(to, || Event::Parcel(parcel.clone())) {
            return;
        }
        match parcel.piece.clone() {
            piece @ Piece::Records { .. } => {
                if let Some(answer) = self.take_records(to, from, &piece) {
                    self.transmit(to, from, &answer);
                }
            }
            Piece::Has { number, last } => self.has(to, from, number, last),
            Piece::Holds { number } => {
                if let Some(index) = self.ends_sending(to, from, number) {
                    self.feed(to, Input::SnapshotSent { peer: from, index });
                }
            }
            Piece::TooOld { number } => {
                if self.ends_sending(to, from, number).is_some() {
                    self.observer.sometimes(Sometimes::SnapshotTooOld);
                    self.feed(to, Input::SnapshotFailed { peer: from });
                }
            }
        }
    }

    /// The transfer that an answer belongs to, unless the answer is outdated.
    pub(crate) fn answered(
        &mut self,
        id: NodeId,
        peer: NodeId,
        number: u64,
    ) -> Option<&mut Sending> {
        let sending = self.machine_mut(id).process.as_mut()?.sending.get_mut(&peer)?;
        let is_news = number > sending.answered;
        sending.answered = sending.answered.max(number);
        is_news.then_some(sending)
    }

    /// Ends the piece's transfer if it is still running. Returns the snapshot's last index.
    fn ends_sending(&mut self, id: NodeId, peer: NodeId, number: u64) -> Option<Index> {
        let index = self.answered(id, peer, number)?.state.applied();
        self.machine_mut(id).process.as_mut()?.sending.remove(&peer);
        Some(index)
    }

    fn has(&mut self, id: NodeId, peer: NodeId, number: u64, last: Bytes) {
        let Some(sending) = self.answered(id, peer, number) else { return };
        if sending.after != last {
            let restarts = last.is_empty();
            sending.after = last;
            if restarts {
                self.observer.sometimes(Sometimes::SnapshotRestarted);
            }
            self.send_piece(id, peer);
        }
    }

    fn take_records(&mut self, id: NodeId, from: NodeId, piece: &Piece) -> Option<Piece> {
        let Piece::Records { position, number, after, bytes, done, error } = piece else {
            return None;
        };
        let position = *position;
        let number = *number;
        let Self { machines, observer, .. } = self;
        let machine = machines.get_mut(&id)?;
        let process = machine.process.as_mut()?;
        if process.received.is_some() || process.installs {
            return None;
        }
        let status = process.replica.node().status();
        // The log may also overtake a snapshot after this check. To test that, runs with gateways
        // sometimes skip the check.
        let is_checked = process.mailbox.is_none() || machine.chance.percent(50);
        if position.index < status.snapshot_floor && is_checked {
            let holds = !status.lacks_state;
            return Some(if holds { Piece::Holds { number } } else { Piece::TooOld { number } });
        }
        if process.incoming.as_ref().is_none_or(|incoming| incoming.position != position) {
            let builder = Builder::of_snapshot(machine.files.clone());
            process.incoming = Some(Incoming { position, builder, from });
        }
        let incoming = process.incoming.as_mut()?;
        if incoming.builder.last() != after {
            let last = Bytes::copy_from_slice(incoming.builder.last());
            let resumes = !last.is_empty() && incoming.from != from;
            incoming.from = from;
            if resumes {
                observer.sometimes(Sometimes::SnapshotResumed);
            }
            return Some(Piece::Has { number, last });
        }
        incoming.builder.add_chunk(bytes).expect("pieces arrive as they were sent");
        let last = Bytes::copy_from_slice(incoming.builder.last());
        if !*done {
            // The node applies nothing for an election timeout, by a clock that may be slow.
            self.wellness.disturb_until(self.now + self.plan.knobs.election_timeout_ms * 2_000);
            self.feed(id, Input::SnapshotComes);
            return Some(Piece::Has { number, last });
        }
        let state = process.incoming.take()?.builder.finish();
        let state = state.expect("a snapshot that came in whole is whole");
        assert!(state.position() == position, "the snapshot is not the announced one");
        self.receive_snapshot(id, state, *error);
        None
    }

    fn receive_snapshot(&mut self, id: NodeId, state: StateMachine, error: u64) {
        let Some(process) = &mut self.machine_mut(id).process else { return };
        let (position, membership) = (state.position(), state.membership().cloned());
        process.received = Some((state, error));
        let membership = membership.unwrap_or_default();
        self.feed(id, Input::SnapshotReceived { position, membership });
    }

    /// Delivers one of the node's earlier states as a snapshot, as if its transfer had been
    /// delayed. Real transfers are seldom overtaken by the log.
    pub(crate) fn deliver_late_snapshot(&mut self, id: NodeId, state: StateMachine, error: u64) {
        let is_idle = |it: &Process| it.received.is_none() && !it.installs;
        if self.is_late(id) && self.machine(id).process.as_ref().is_some_and(is_idle) {
            self.receive_snapshot(id, state, error);
        }
    }
}
