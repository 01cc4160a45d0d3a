//! Sends a snapshot over a separate connection. A few pieces are sent ahead of the
//! acknowledgements, which keeps the link busy with little memory.

use std::sync::Arc;
use std::time::Duration;

use actix::Recipient;
use futures_util::{SinkExt, StreamExt};
use quorate_core::wire::peer::{SnapshotMessage, decode_snapshot, encode_snapshot};
use quorate_protocol::types::NodeId;
use quorate_state::kv::StateMachine;
use tokio::time::{sleep, timeout};
use tokio_tungstenite::tungstenite;

use crate::messages::{SendingEnded, SnapshotFailed, SnapshotSent, SnapshotStarted};
use crate::node_status::scrub_handle::ScrubHandle;
use crate::node_status::transfers::Transfers;
use crate::peer_actor::dial_address::{Dial, Socket};
use crate::peer_actor::link::{LONGEST_HANDSHAKE, connect};

/// The approximate size of a piece.
pub const PIECE_BYTES: usize = 256 << 10;
/// The most unacknowledged pieces.
const AHEAD: usize = 4;
/// The timeout for an answer, after which the transfer resumes on a new connection. To allow for
/// slow links, it doubles after each attempt that makes no progress, except the first.
const ANSWER_TIME: Duration = Duration::from_millis(500);
const PAUSE: Duration = Duration::from_millis(200);
/// After this many attempts without progress, the transfer restarts with a newer state.
const ATTEMPTS: u32 = 8;

/// The recipients of a sending task's events.
pub struct Recipients {
    /// Notified when the transfer begins.
    pub started: Recipient<SnapshotStarted>,
    /// Notified when the follower has the snapshot.
    pub sent: Recipient<SnapshotSent>,
    /// Notified when the task gives up.
    pub failed: Recipient<SnapshotFailed>,
    /// Notified when the task ends, in either case.
    pub ended: Recipient<SendingEnded>,
    /// Publishes the transfer's progress.
    pub transfers: Arc<Transfers>,
    /// Checks the copy before its last piece is sent.
    pub scrub: ScrubHandle,
}

impl Recipients {
    fn show(&self, peer: NodeId, percent: u64) {
        self.transfers.sending.update(|all| all.insert(peer, percent.min(100)));
    }
}

/// Sends a snapshot to a follower, reconnecting if an attempt fails.
pub async fn send(mut dial: Dial, state: Arc<StateMachine>, recipients: Recipients) {
    let peer = dial.peer;
    let index = state.applied();
    recipients.started.do_send(SnapshotStarted { peer, index });
    let mut failed = 0_u32;
    let mut said = String::new();
    while failed < ATTEMPTS {
        dial.follow_address();
        let max_wait = ANSWER_TIME * (1 << failed.saturating_sub(1));
        match attempt(&mut dial, &state, &recipients, max_wait).await {
            Ok(()) => {
                // Notify SnapshotActor first, so that it is ready if Raft asks for another
                // snapshot.
                recipients.ended.do_send(SendingEnded { peer, sent: true });
                return recipients.sent.do_send(SnapshotSent { peer, index });
            }
            Err(Broken { why, progressed, is_final }) => {
                // Log each reason once: during an installation it repeats five times a second.
                if why != said {
                    log::info!("snapshot: sending to node {peer} was interrupted: {why}");
                    said = why;
                }
                if is_final {
                    break;
                }
                failed = if progressed { 0 } else { failed + 1 };
            }
        }
        sleep(PAUSE).await;
    }
    recipients.failed.do_send(SnapshotFailed { peer });
    recipients.ended.do_send(SendingEnded { peer, sent: false });
}

/// Why an attempt ended, and whether the follower accepted any piece.
struct Broken {
    why: String,
    progressed: bool,
    /// Whether this copy of the state must not be sent again.
    is_final: bool,
}

async fn attempt(
    dial: &mut Dial,
    state: &StateMachine,
    recipients: &Recipients,
    max_wait: Duration,
) -> Result<(), Broken> {
    let broken = |why| Broken { why, progressed: false, is_final: false };
    let socket = connect(dial, max_wait.min(LONGEST_HANDSHAKE)).await;
    let socket = socket.map_err(|error| broken(error.why))?;
    let mut lane = Lane { socket, max_wait, progressed: false, is_damaged: false };
    let sent = transfer(&mut lane, dial.peer, state, recipients).await;
    sent.map_err(|why| Broken { why, progressed: lane.progressed, is_final: lane.is_damaged })
}

/// A snapshot connection, and whether it has made progress.
struct Lane {
    socket: Socket,
    max_wait: Duration,
    progressed: bool,
    /// Whether the state has failed its check.
    is_damaged: bool,
}

async fn transfer(
    lane: &mut Lane,
    peer: NodeId,
    state: &StateMachine,
    recipients: &Recipients,
) -> Result<(), String> {
    let position = state.position();
    let records = state.record_count();
    lane.say(&SnapshotMessage::Offer { position, records }).await?;
    let mut after = match lane.hear().await? {
        SnapshotMessage::Next(after) => after,
        SnapshotMessage::Done => return Ok(()),
        other => {
            return Err(lane.refused(other));
        }
    };
    let mut ahead = 0_usize;
    let mut done = false;
    let mut sent_records = if after.is_empty() { 0 } else { state.records_until(&after) };
    loop {
        while ahead < AHEAD && !done {
            let chunk = state.chunk(&after, PIECE_BYTES);
            after = chunk.last;
            done = chunk.done;
            sent_records += chunk.records;
            if done && let Err(failure) = recipients.scrub.verify(state.point_in_time()).await {
                lane.is_damaged = true;
                return Err(failure.message);
            }
            lane.say(&SnapshotMessage::Piece(chunk.bytes)).await?;
            ahead += 1;
        }
        recipients.show(peer, sent_records * 100 / records.max(1));
        match lane.hear().await? {
            SnapshotMessage::Next(_) => {
                lane.progressed = true;
                ahead = ahead.checked_sub(1).ok_or("an unexpected answer")?;
            }
            SnapshotMessage::Done => return Ok(()),
            other => return Err(lane.refused(other)),
        }
    }
}

impl Lane {
    /// Describes an answer that ends this attempt.
    fn refused(&mut self, answer: SnapshotMessage) -> String {
        // An installation may take longer than all attempts together, so it counts as progress. A
        // refusal does not, because it may be permanent.
        self.progressed = answer == SnapshotMessage::Installing;
        match answer {
            SnapshotMessage::Refused(why) => why,
            SnapshotMessage::Installing => "the follower is installing a snapshot".to_owned(),
            _ => "an unexpected answer".to_owned(),
        }
    }

    async fn say(&mut self, message: &SnapshotMessage) -> Result<(), String> {
        let sent = self.socket.send(tungstenite::Message::Binary(encode_snapshot(message)));
        match timeout(self.max_wait, sent).await {
            Ok(sent) => sent.map_err(|error| error.to_string()),
            Err(_) => Err("the connection accepts no more data".to_owned()),
        }
    }

    async fn hear(&mut self) -> Result<SnapshotMessage, String> {
        loop {
            let heard = timeout(self.max_wait, self.socket.next()).await;
            match heard.map_err(|_| "no answer".to_owned())? {
                Some(Ok(tungstenite::Message::Binary(bytes))) => {
                    return decode_snapshot(&bytes).map_err(|error| error.to_string());
                }
                Some(Ok(tungstenite::Message::Close(frame))) => {
                    return Err(frame.map_or("closed".to_owned(), |frame| frame.reason.to_string()));
                }
                Some(Ok(_)) => {}
                Some(Err(error)) => return Err(error.to_string()),
                None => return Err("closed".to_owned()),
            }
        }
    }
}
