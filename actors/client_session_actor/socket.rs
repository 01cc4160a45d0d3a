//! The reading and writing tasks of a client's socket. They do all the waiting, so the session's
//! actor never has to.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use actix::Addr;
use actix_ws::{
    AggregatedMessage, AggregatedMessageStream, CloseCode, CloseReason, Closed, Session,
};
use bytes::Bytes;
use futures_util::StreamExt;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;

use super::ClientSessionActor;
use super::unsent_bytes::{LONG_BYTES, UnsentBytes};
use crate::gateway::answer::ChargedAnswer;
use crate::messages::{Frame, PartArrived, SocketClosed, Written};
use crate::runtime::sockets::websocket_limits::FrameLimit;

/// Controls whether the socket is read. The gate closes while the session is at a limit, and TCP
/// back-pressure then slows the client. It stays open once the session has ended.
#[derive(Clone, Debug, Default)]
pub struct ReadGate(Rc<GateState>);

#[derive(Debug, Default)]
struct GateState {
    shut: Cell<bool>,
    ended: Cell<bool>,
    changed: Notify,
}

impl ReadGate {
    /// Opens or closes the gate.
    pub fn set(&self, open: bool) {
        self.0.shut.set(!open);
        if open {
            self.0.changed.notify_one();
        }
    }

    /// Opens the gate permanently, because the session has ended.
    pub fn end(&self) {
        self.0.ended.set(true);
        self.set(true);
    }

    async fn open(&self) {
        while self.0.shut.get() {
            self.0.changed.notified().await;
        }
    }

    async fn ended(&self) {
        while !self.0.ended.get() {
            self.0.changed.notified().await;
        }
    }
}

/// A message for the socket.
pub enum Outgoing {
    /// A binary message.
    Replies(ChargedAnswer),
    /// A ping to the client.
    Ping,
    /// The answer to a ping.
    Pong(Bytes),
    /// A close frame with its code and reason. Without a code, the reason is not sent.
    Close(Option<u16>, String),
}

/// How many answers to pings may wait for the socket.
pub const PONGS: usize = 4;
/// A client that sends no byte for this long, not even a pong, is disconnected.
const SILENCE: Duration = Duration::from_secs(45);
/// How long the socket stays open after the session ends, so the client can read the close frame.
const LINGER: Duration = Duration::from_secs(3);

/// Reads until the socket closes, then reports the reason to the session.
pub async fn read(
    mut stream: AggregatedMessageStream,
    gate: ReadGate,
    limit: FrameLimit,
    pongs: mpsc::Sender<Bytes>,
    session: Addr<ClientSessionActor>,
) {
    // The latest ping that found the queue full. It must be answered (RFC 6455 §5.5.3).
    let mut unanswered: Option<Bytes> = None;
    let closed = loop {
        gate.open().await;
        let message = std::future::poll_fn(|context| {
            let before = limit.partial_chunks();
            let polled = stream.poll_next_unpin(context);
            if polled.is_pending() && limit.partial_chunks() != before {
                session.do_send(PartArrived);
            }
            polled
        });
        let next = tokio::select! {
            next = limit.unless_silent(SILENCE, message) => next,
            Ok(room) = pongs.reserve(), if unanswered.is_some() => {
                room.send(unanswered.take().unwrap_or_default());
                continue;
            }
            () = gate.ended() => return linger(stream).await,
        };
        let Some(next) = next else {
            let text = "the client sent nothing, not even a pong";
            break SocketClosed::Refused(1001, text.to_owned());
        };
        match next {
            Some(Ok(AggregatedMessage::Binary(frame))) => session.do_send(Frame(frame)),
            // A client that pings and does not read gets no more than a few answers.
            Some(Ok(AggregatedMessage::Ping(bytes))) => {
                unanswered = pongs.try_send(bytes).err().map(|full| full.into_inner());
            }
            Some(Ok(AggregatedMessage::Pong(_))) => {}
            Some(Ok(AggregatedMessage::Text(_))) => {
                let text = "text messages are not accepted: send MessagePack in binary messages";
                break SocketClosed::Refused(1003, text.to_owned());
            }
            Some(Ok(AggregatedMessage::Close(reason))) => {
                break SocketClosed::Goodbye(reason.map(|reason| answered(reason.code.into())));
            }
            Some(Err(error)) => break SocketClosed::Refused(1002, error.to_string()),
            None => break oversized(&limit),
        }
    };
    session.do_send(closed);
}

/// The code for the reply to a close frame: the client's own code (RFC 6455 §5.5.1), unless that
/// code must not be sent (§7.4).
fn answered(code: u16) -> u16 {
    match code {
        1000..=1003 | 1007..=1014 | 3000..=4999 => code,
        _ => 1002,
    }
}

/// Reads and discards input for a moment. Closing a socket with unread bytes resets the connection,
/// and the client would lose the close frame.
async fn linger(mut stream: AggregatedMessageStream) {
    let rest = async { while let Some(Ok(_)) = stream.next().await {} };
    drop(timeout(LINGER, rest).await);
}

/// Explains a stream that ended without a close frame: it exceeded a limit, or the client is gone.
fn oversized(limit: &FrameLimit) -> SocketClosed {
    if limit.crowded() {
        let text =
            "too many unfinished messages are arriving here (limits.arriving_bytes): try again";
        return SocketClosed::Refused(1013, text.to_owned());
    }
    let Some(bytes) = limit.exceeded() else { return SocketClosed::Gone };
    let most = limit.bytes();
    SocketClosed::Refused(1009, format!("a message of {bytes} bytes; the limit is {most}"))
}

/// Writes until the session ends, or the client reads nothing for `max_wait`.
pub async fn write(
    mut socket: Session,
    mut outgoing: mpsc::UnboundedReceiver<Outgoing>,
    mut pongs: mpsc::Receiver<Bytes>,
    outbox: UnsentBytes,
    max_wait: Duration,
    session: Addr<ClientSessionActor>,
) {
    loop {
        let next = tokio::select! {
            next = outgoing.recv() => next,
            Some(bytes) = pongs.recv() => Some(Outgoing::Pong(bytes)),
            () = outbox.stalled(max_wait) => break,
        };
        let Some(next) = next else { return };
        let written = match next {
            Outgoing::Replies(long) if long.length() > LONG_BYTES => {
                let bytes = long.length();
                outbox.send_long(long, max_wait).await.map(|()| bytes)
            }
            next => {
                let handing_over = timeout(max_wait, hand_over(&mut socket, next, &outbox));
                handing_over.await.unwrap_or(Err(Closed))
            }
        };
        let Ok(bytes) = written else { break };
        session.do_send(Written(bytes));
    }
    session.do_send(SocketClosed::Gone);
}

/// Writes one message once the outbox has room. Returns how many bytes of replies it contained.
async fn hand_over(
    socket: &mut Session,
    next: Outgoing,
    outbox: &UnsentBytes,
) -> Result<usize, Closed> {
    outbox.room().await;
    let bytes = match next {
        Outgoing::Replies(mut replies) => {
            let bytes = replies.length();
            socket.binary(replies.piece(bytes).await.map_err(|_| Closed)?).await?;
            bytes
        }
        Outgoing::Ping => socket.ping(b"").await.map(|()| 0)?,
        Outgoing::Pong(bytes) => socket.pong(&bytes).await.map(|()| 0)?,
        Outgoing::Close(code, reason) => {
            let reason = code.map(|code| CloseReason {
                code: CloseCode::from(code),
                description: Some(reason).filter(|reason| !reason.is_empty()),
            });
            socket.clone().close(reason).await.map(|()| 0)?
        }
    };
    outbox.put(bytes.max(1));
    Ok(bytes)
}
