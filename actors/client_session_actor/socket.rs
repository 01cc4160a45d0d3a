//! Reads and writes a client's socket. This does all the waiting, so the session's actor never has to.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use actix::Addr;
use bytes::Bytes;
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;

use super::ClientSessionActor;
use crate::gateway::answer::ChargedAnswer;
use crate::messages::{Frame, PartArrived, SocketClosed, Written};
use crate::runtime::sockets::websocket::{Ended, Incoming, SILENCE, Sender, WebSocket};

/// Controls whether the socket is read. The gate closes while the session is at a limit, and TCP
/// back-pressure then slows the client. It stays open once the session has ended.
#[derive(Clone, Debug, Default)]
pub struct ReadGate(Rc<GateState>);

#[derive(Debug, Default)]
struct GateState {
    shut: Cell<bool>,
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
        self.set(true);
    }

    async fn open(&self) {
        while self.0.shut.get() {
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
const PONGS: usize = 4;
/// A longer message is encoded piece by piece, as the socket takes it.
const PIECE_BYTES: usize = 64 << 10;

/// What connects a socket to its actor. The actor stops when this is dropped.
pub struct Link {
    /// The actor.
    pub session: Addr<ClientSessionActor>,
    /// Whether the actor takes input.
    pub gate: ReadGate,
    /// What the actor sends.
    pub outgoing: mpsc::UnboundedReceiver<Outgoing>,
    /// How long the client may read nothing.
    pub max_wait: Duration,
}

impl Link {
    /// Serves the socket until the session ends, or the client stops reading.
    pub async fn serve(mut self, socket: WebSocket) {
        let Self { session, gate, outgoing, max_wait } = &mut self;
        let (pongs, pong_queue) = mpsc::channel(PONGS);
        let writer = Writer { sender: socket.sender.clone(), max_wait: *max_wait };
        let reading = async {
            session.do_send(match read(socket, gate, pongs, session).await {
                Ended::Gone => SocketClosed::Gone,
                Ended::Closed(code) => SocketClosed::Goodbye(code),
                Ended::Refused(code, reason) => SocketClosed::Refused(code, reason),
            });
            // The actor still sends its last answers, and the close frame.
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = reading => {}
            _ = writer.run(outgoing, pong_queue, session) => {}
        }
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.session.do_send(SocketClosed::Gone);
    }
}

async fn read(
    mut socket: WebSocket,
    gate: &ReadGate,
    pongs: mpsc::Sender<Bytes>,
    session: &Addr<ClientSessionActor>,
) -> Ended {
    // The latest ping that found the queue full. It must be answered (RFC 6455 §5.5.3).
    let mut unanswered: Option<Bytes> = None;
    loop {
        gate.open().await;
        let next = tokio::select! {
            biased;
            Ok(room) = pongs.reserve(), if unanswered.is_some() => {
                room.send(unanswered.take().unwrap_or_default());
                continue;
            }
            next = timeout(SILENCE, socket.next()) => next,
        };
        let Ok(next) = next else {
            return Ended::Refused(1001, "the client sent nothing, not even a pong".to_owned());
        };
        match next {
            Ok(Incoming::Binary(frame)) => session.do_send(Frame(frame)),
            Ok(Incoming::Part) => session.do_send(PartArrived),
            // A client that pings and does not read gets no more than a few answers.
            Ok(Incoming::Ping(bytes)) => {
                unanswered = pongs.try_send(bytes).err().map(|full| full.into_inner());
            }
            Ok(Incoming::Pong) => {}
            Ok(Incoming::Text(_)) => {
                let text = "text messages are not accepted: send MessagePack in binary messages";
                return Ended::Refused(1003, text.to_owned());
            }
            Err(ended) => return ended,
        }
    }
}

/// Each method returns `None` if the connection has ended, or takes nothing for `max_wait`.
struct Writer {
    sender: Sender,
    max_wait: Duration,
}

impl Writer {
    /// Writes until the session ends. Messages that wait together take one system call.
    async fn run(
        &self,
        outgoing: &mut mpsc::UnboundedReceiver<Outgoing>,
        mut pongs: mpsc::Receiver<Bytes>,
        session: &Addr<ClientSessionActor>,
    ) -> Option<()> {
        let mut bytes = 0;
        loop {
            let next = tokio::select! {
                next = outgoing.recv() => next?,
                Some(payload) = pongs.recv() => Outgoing::Pong(payload),
            };
            match next {
                Outgoing::Replies(replies) => bytes += self.feed(replies).await?,
                Outgoing::Ping => self.in_time(self.sender.ping()).await?,
                Outgoing::Pong(payload) => self.in_time(self.sender.pong(&payload)).await?,
                Outgoing::Close(code, reason) => {
                    self.in_time(self.sender.flush()).await?;
                    self.sender.close(code, &reason).await;
                    return None;
                }
            }
            if outgoing.is_empty() {
                self.in_time(self.sender.flush()).await?;
                session.do_send(Written(std::mem::take(&mut bytes)));
            }
        }
    }

    /// Returns the message's length. It stays charged until its last piece is taken.
    async fn feed(&self, mut message: ChargedAnswer) -> Option<usize> {
        let length = message.length();
        self.sender.begin(Data::Binary, true, length);
        let most = if length <= 2 * PIECE_BYTES { length } else { PIECE_BYTES };
        while message.length() > 0 {
            let piece = message.piece(most).await.ok()?;
            self.in_time(self.sender.feed(&piece)).await?;
            if message.length() > 0 {
                // The thread looks at its other sockets after each piece.
                tokio::task::yield_now().await;
            }
        }
        Some(length)
    }

    async fn in_time(&self, write: impl Future<Output = std::io::Result<()>>) -> Option<()> {
        timeout(self.max_wait, write).await.ok()?.ok()
    }
}
