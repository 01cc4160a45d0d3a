//! The clients of a step. They send all their requests at once, and understand no answer.

use std::error::Error;
use std::future::{pending, poll_fn};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_harness::grpc::framed;
use quorate_sync::Mutex;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufWriter};
use tokio::net::{TcpSocket, TcpStream};
use tokio::task::JoinSet;

use crate::grammar::Protocol;
use crate::plan::{Damage, Step};
use crate::term::{Field, Term};

/// The node may close a connection at any time, which ends its client.
type Outcome = Result<(), Box<dyn Error + Send + Sync>>;

/// The method and the path, which only HTTP/1.1 uses, and the encoded body.
type Request = (Arc<str>, Bytes);

/// Numbers the writes of sessions.
static NEXT_ID: AtomicUsize = AtomicUsize::new(1);

/// What a call must know about its node.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    pub(crate) address: SocketAddr,
    pub(crate) store: u64,
    pub(crate) session: u64,
}

pub(crate) struct Clients {
    step: Step,
    target: Target,
    /// The calls take these in turn.
    requests: Vec<Request>,
    /// Grows whenever a client sends or receives.
    pub(crate) progress: AtomicUsize,
    received_bytes: AtomicUsize,
    /// The start of one of the last answers, which shows whether the node refused the calls.
    pub(crate) answer: Mutex<String>,
}

impl Clients {
    /// Encodes the requests, which must not happen while the node is measured.
    pub(crate) fn of(step: &Step, target: Target) -> Arc<Self> {
        let varies = |it: &Term| {
            usize::from(matches!(it, Term::Counter(2..) | Term::Name(_) | Term::Key(_, 2..)))
        };
        let affordable = (30_000 / step.request.sum(|_| 1)).min((16 << 20) / step.request.bytes());
        let affordable = (affordable / step.messages).clamp(1, step.count);
        let distinct = if step.request.sum(varies) == 0 { 1 } else { affordable };
        Arc::new(Self {
            step: step.clone(),
            target,
            requests: (0..distinct).map(|turn| encode(step, target, turn)).collect(),
            progress: AtomicUsize::new(0),
            received_bytes: AtomicUsize::new(0),
            answer: Mutex::new(String::new()),
        })
    }

    pub(crate) fn start(self: &Arc<Self>, tasks: &mut JoinSet<()>) {
        for connection in 0..self.step.connections {
            let clients = Arc::clone(self);
            tasks.spawn(async move { drop(clients.run(connection).await) });
        }
    }

    async fn run(&self, connection: usize) -> Outcome {
        let socket = TcpSocket::new_v4()?;
        if !self.step.is_grpc() {
            socket.set_recv_buffer_size(64 << 10)?;
        }
        let socket = socket.connect(self.target.address).await?;
        socket.set_nodelay(true)?;
        let turns = (connection..self.step.count).step_by(self.step.connections);
        let requests: Vec<_> =
            turns.map(|it| self.requests[it % self.requests.len()].clone()).collect();
        if self.step.is_grpc() {
            self.grpc(socket, &requests).await
        } else {
            self.pipeline(socket, &requests).await
        }
    }

    fn is_unfinished(&self) -> bool {
        self.step.damage == Some(Damage::Unfinished)
    }

    /// What is sent of a request's body.
    fn sent(&self, body: &Bytes) -> Bytes {
        body.slice(..body.len().saturating_sub(usize::from(self.is_unfinished())))
    }

    fn idempotency_key(&self) -> Option<String> {
        let key = || format!("{}/{}", self.target.session, NEXT_ID.fetch_add(1, Relaxed));
        self.step.has_session.then(key)
    }

    /// Sends requests one after the other, by HTTP/1.1 or on a websocket.
    async fn pipeline(&self, mut socket: TcpStream, requests: &[Request]) -> Outcome {
        let (is_native, host) = (self.step.call.protocol == Protocol::Native, self.target.address);
        if is_native {
            self.say_hello(&mut socket).await?;
        }
        let (mut reader, writer) = socket.split();
        let mut writer = BufWriter::with_capacity(64 << 10, writer);
        let writing = async {
            for ((line, body), id) in requests.iter().zip(1..) {
                let key = self.idempotency_key().map(|it| format!("idempotency-key: {it}\r\n"));
                let (key, length) = (key.unwrap_or_default(), body.len());
                let head = if is_native {
                    frame_head(id, length)
                } else {
                    format!(
                        "{line} HTTP/1.1\r\nhost: {host}\r\n{key}content-length: {length}\r\n\r\n"
                    )
                    .into()
                };
                writer.write_all(&head).await?;
                for piece in self.sent(body).chunks(64 << 10) {
                    writer.write_all(piece).await?;
                    self.progress.fetch_add(1, Relaxed);
                }
                if self.is_unfinished() {
                    break;
                }
            }
            writer.flush().await
        };
        let reading = async {
            let mut buffer = vec![0; 64 << 10];
            loop {
                self.wait_to_read().await;
                let Ok(length @ 1..) = reader.read(&mut buffer).await else { return };
                self.receive(&buffer[..length]);
            }
        };
        Ok(tokio::join!(writing, reading).0?)
    }

    async fn say_hello(&self, socket: &mut TcpStream) -> Outcome {
        let upgrade = format!(
            "GET /v1/session HTTP/1.1\r\nhost: {}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
             sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
            self.target.address
        );
        let hello: &[u8] = if self.step.has_session {
            b"\x81\xa5hello\x80"
        } else {
            b"\x81\xa5hello\x81\xa7session\0"
        };
        for message in [upgrade.into_bytes(), [&frame_head(0, hello.len())[..], hello].concat()] {
            socket.write_all(&message).await?;
            if socket.read(&mut [0; 2_048]).await? == 0 {
                return Err("the node closed the connection".into());
            }
        }
        Ok(())
    }

    /// Opens all calls at once. A stream of requests stays open.
    async fn grpc(&self, socket: TcpStream, requests: &[Request]) -> Outcome {
        let window = if self.step.read_bytes > 0 { 256 << 10 } else { 1 << 10 };
        let mut builder = h2::client::Builder::new();
        builder.data_frame_budget(64 << 20).initial_window_size(window);
        let handshake =
            builder.initial_connection_window_size(1 << 30).handshake::<_, Bytes>(socket);
        let (sender, mut connection) = handshake.await?;
        let driving = poll_fn(|context| {
            self.progress.fetch_add(1, Relaxed);
            Pin::new(&mut connection).poll(context)
        });
        let calls: Vec<_> =
            requests.iter().map(|it| self.call(sender.clone(), it.1.clone())).collect();
        Ok(tokio::join!(driving, join_all(calls)).0?)
    }

    async fn call(&self, mut sender: h2::client::SendRequest<Bytes>, body: Bytes) -> Outcome {
        let mut head = http::Request::post(format!("http://etcd{}", self.step.call.name));
        if let Some(key) = self.idempotency_key() {
            head = head.header("idempotency-key", key);
        }
        let head = head.header("content-type", "application/grpc").body(())?;
        let (response, mut requests) = sender.send_request(head, false)?;
        let stays_open = self.is_unfinished() || self.step.call.rule.ends_with('*');
        requests.send_data(self.sent(&body), !stays_open)?;
        let (head, mut answers) = response.await?.into_parts();
        self.receive(head.headers.get("grpc-message").map_or(&b"ok"[..], |it| it.as_bytes()));
        loop {
            self.wait_to_read().await;
            let Some(data) = answers.data().await.transpose()? else { return Ok(()) };
            self.received_bytes.fetch_add(data.len(), Relaxed);
            answers.flow_control().release_capacity(data.len())?;
        }
    }

    pub(crate) fn have_stopped_reading(&self) -> bool {
        self.received_bytes.load(Relaxed) >= self.step.read_bytes
    }

    async fn wait_to_read(&self) {
        if self.have_stopped_reading() {
            pending::<()>().await;
        }
    }

    fn receive(&self, bytes: &[u8]) {
        self.progress.fetch_add(1, Relaxed);
        self.received_bytes.fetch_add(bytes.len(), Relaxed);
        let start = String::from_utf8_lossy(&bytes[..bytes.len().min(600)]);
        let text = start.split_once("\r\n\r\n").map_or(&*start, |(_, body)| body);
        *self.answer.lock() = text.chars().filter(|it| matches!(it, ' '..='~')).take(120).collect();
    }
}

fn encode(step: &Step, target: Target, call: usize) -> Request {
    let (name, request) = (step.call.name, &step.request);
    let (mut line, mut body) = (format!("POST /v3{name}"), Vec::new());
    for turn in call * step.messages..(call + 1) * step.messages {
        match step.call.protocol {
            Protocol::Native => {
                let op = Field { name: name.to_owned(), tag: 0, term: request.clone() };
                Term::Map(vec![op]).msgpack(turn, &mut body);
            }
            Protocol::Grpc => {
                let mut message = Vec::new();
                request.protobuf(turn, &mut message);
                body.extend(framed(&message));
            }
            Protocol::Json => request.json(turn, &mut body),
            Protocol::Http(method) => {
                let (path, text) = request.http(name, turn);
                let path = path.replace("%7Bstore%7D", &target.store.to_string());
                (line, body) = (format!("{method} {path}"), text.into_bytes());
            }
        }
    }
    (line.into(), body.into())
}

/// A websocket's frame up to the operation of its request. Its mask is 0, which changes no byte.
fn frame_head(id: u32, op_bytes: usize) -> Vec<u8> {
    let length = (op_bytes as u64 + 6).to_be_bytes();
    let length = match op_bytes + 6 {
        ..126 => vec![0x80 | length[7]],
        126..65_536 => [&[0xfe][..], &length[6..]].concat(),
        _ => [&[0xff][..], &length[..]].concat(),
    };
    [&[0x82][..], &length[..], &[0, 0, 0, 0, 0x92, 0xce][..], &id.to_be_bytes()[..]].concat()
}
