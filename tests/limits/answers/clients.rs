//! A client for each protocol, which sends many requests at once, and reads their answers or not.

use std::any::Any;
use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{SinkExt, StreamExt};
use h2::client::{ResponseFuture, SendRequest};
use quorate_etcd::messages::{Empty, Session};
use quorate_harness::grpc::{Call, Grpc, Pause};
use quorate_harness::raw::{Socket, encoded};
use quorate_protocol::wire::client::{
    ErrorCode, Failure, Hello, Op, RawReply, Relay, Replies, decode_event, decode_success,
};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

use super::case::Reading;
use super::requests::{
    Encoded, EtcdCall, Failed, Request, Wire, entries_of, pairs, parse_json, with_retries,
};
use super::rows::{Protocol, Row};
use super::store::Entries;

/// The window of each stream of HTTP/2.
const WINDOW_BYTES: u32 = 128 << 10;

pub(super) type Outcome = Result<(), Failed>;

/// What carries JSON and Quorate's own paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Carrier {
    /// A connection for each request.
    Http1,
    Http2,
    /// A connection for each request. Only for JSON.
    Websocket,
}

enum Link {
    Native(Box<Socket>),
    Grpc { node: Grpc, pause: Pause, session: Option<u64> },
    Http2(SendRequest<Bytes>),
    Http1(String),
    Websocket(String),
}

/// A request that was sent, by any protocol but the native one.
enum Sent {
    Grpc(Box<Call>),
    Http2(ResponseFuture),
    Http1(TcpStream),
    Websocket(Box<WebSocketStream<MaybeTlsStream<TcpStream>>>),
}

pub(super) struct Connection {
    link: Link,
    last_id: u64,
    /// A websocket's further writes are refused until those with these ids are sent again.
    refused_ids: Vec<u64>,
    unread: Vec<Box<dyn Any>>,
}

impl Connection {
    /// With `has_session`, writes are sent in a session if their protocol and their size allow it.
    pub(super) async fn open(
        address: &str,
        row: Row,
        carrier: Carrier,
        has_session: bool,
    ) -> Result<Self, Failed> {
        let link = match (row.protocol, carrier) {
            (Protocol::Native, _) => native(address, has_session).await?,
            (Protocol::Grpc, _) => grpc(address, has_session && row.call.can_be_kept()).await?,
            (_, Carrier::Http2) => http2(address).await?,
            (Protocol::Json, Carrier::Websocket) => Link::Websocket(address.to_owned()),
            _ => Link::Http1(address.to_owned()),
        };
        Ok(Self { link, last_id: 0, refused_ids: Vec::new(), unread: Vec::new() })
    }

    /// Lets a gRPC client's socket fill up, as if its process were stopped.
    pub(super) fn pause(&self) {
        if let Link::Grpc { pause, .. } = &self.link {
            pause.set(true);
        }
    }

    /// Sends all requests before it reads. Returns their outcomes in order, or none if it does not read.
    pub(super) async fn exchange(
        &mut self,
        requests: &[&Request],
        reading: Reading,
    ) -> Result<Vec<Outcome>, Failed> {
        let ids = std::mem::take(&mut self.refused_ids).into_iter().chain(self.last_id + 1..);
        let numbered: BTreeMap<u64, &Request> = ids.zip(requests.iter().copied()).collect();
        self.last_id += requests.len() as u64;
        if let Link::Native(socket) = &mut self.link {
            let ops: Vec<_> = numbered.iter().map(|(id, it)| (*id, op_of(it).clone())).collect();
            socket.inner.send(Message::Binary(encoded(&ops))).await.map_err(Failed::wrong)?;
            if reading == Reading::Nothing {
                return Ok(Vec::new());
            }
            let outcomes = read_native(socket, &numbered).await?;
            let refused = outcomes.iter().filter(|(_, it)| matches!(it, Err(Failed::Refused(_))));
            self.refused_ids = refused.map(|(id, _)| *id).collect();
            return Ok(outcomes.into_values().collect());
        }
        let mut all = Vec::new();
        for (id, request) in numbered {
            all.push(self.link.send(id, request).await?);
        }
        if reading == Reading::Nothing {
            self.unread.push(Box::new(all));
            return Ok(Vec::new());
        }
        Ok(join_all(all.into_iter().zip(requests).map(|(sent, it)| sent.read(it))).await)
    }
}

async fn native(address: &str, has_session: bool) -> Result<Link, Failed> {
    let mut socket = Socket::connect(address).await.map_err(|(_, text)| Failed::Wrong(text))?;
    let session = (!has_session).then_some(0);
    let hello = Hello { session, relay: Some(Relay::Always), ..Hello::default() };
    socket.ask(0, Op::Hello(hello)).await.map_err(failed)?;
    Ok(Link::Native(Box::new(socket)))
}

async fn grpc(address: &str, has_session: bool) -> Result<Link, Failed> {
    let (node, pause) = Grpc::pausable(address, WINDOW_BYTES).await.map_err(Failed::of_etcd)?;
    let mut session = None;
    if has_session {
        let mut open =
            node.try_start("/quorate.Session/Open", &Empty {}).map_err(Failed::of_etcd)?;
        session = Some(open.try_next::<Session>().await.map_err(Failed::of_etcd)?.id);
    }
    Ok(Link::Grpc { node, pause, session })
}

async fn http2(address: &str) -> Result<Link, Failed> {
    let socket = TcpStream::connect(address).await.map_err(Failed::wrong)?;
    socket.set_nodelay(true).map_err(Failed::wrong)?;
    let mut builder = h2::client::Builder::new();
    builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(1 << 30);
    let (sender, connection) = builder.handshake(socket).await.map_err(Failed::wrong)?;
    tokio::spawn(connection);
    Ok(Link::Http2(sender))
}

fn op_of(request: &Request) -> &Op {
    let Wire::Native(op) = &request.wire else { panic!("not a native request") };
    op
}

fn etcd_of(request: &Request) -> &EtcdCall {
    let Wire::Etcd(call) = &request.wire else { panic!("not a call of etcd's") };
    call
}

fn failed(Failure { code, message, .. }: Failure) -> Failed {
    match code {
        _ if code.is_refusal() => Failed::Refused(message),
        ErrorCode::Timeout | ErrorCode::UnknownOutcome => Failed::Unknown(message),
        _ => Failed::Wrong(format!("{code:?}: {message}")),
    }
}

async fn read_native(
    socket: &mut Socket,
    requests: &BTreeMap<u64, &Request>,
) -> Result<BTreeMap<u64, Outcome>, Failed> {
    let (mut outcomes, mut events) = (BTreeMap::new(), BTreeMap::<u64, Entries>::new());
    while outcomes.len() < requests.len() {
        let message = socket.inner.next().await.ok_or_else(|| Failed::wrong("closed"))?;
        let Message::Binary(frame) = message.map_err(Failed::wrong)? else { continue };
        for reply in Replies::new(&frame) {
            let RawReply { id, result, event } = reply.unwrap();
            // Other replies are keepalives, and further events.
            let Some(request) = requests.get(&id).filter(|_| !outcomes.contains_key(&id)) else {
                continue;
            };
            let outcome = match (result, op_of(request)) {
                (Err(failure), _) => Some(Err(failed(failure))),
                (Ok(ok), _) if event => {
                    let found = events.entry(id).or_default();
                    let new = decode_event(&ok).map_err(Failed::Wrong)?.events;
                    found.extend(pairs(new.into_iter().map(|it| it.entry)));
                    request.has_enough(found).then(|| request.check(std::mem::take(found)))
                }
                (Ok(_), Op::Watch(_)) => None,
                (Ok(ok), op) => {
                    Some(request.check(entries_of(decode_success(op, &ok).map_err(Failed::Wrong)?)))
                }
            };
            outcomes.extend(outcome.map(|outcome| (id, outcome)));
        }
    }
    Ok(outcomes)
}

impl Link {
    async fn send(&self, id: u64, request: &Request) -> Result<Sent, Failed> {
        let (method, path, body) = match &request.wire {
            Wire::Http(path) => ("GET", path.clone(), ""),
            _ => ("POST", format!("/v3{}", etcd_of(request).json_path), &*etcd_of(request).json),
        };
        match self {
            Self::Native(_) => panic!("native requests are sent together"),
            Self::Grpc { node, session, .. } => {
                let EtcdCall { start, grpc_path, .. } = etcd_of(request);
                let started = match session {
                    None => start(node, grpc_path),
                    Some(session) => {
                        let node = node.with("idempotency-key", &format!("{session}/{id}"));
                        start(&node, &with_retries(grpc_path))
                    }
                };
                started.map(|call| Sent::Grpc(Box::new(call))).map_err(Failed::of_etcd)
            }
            Self::Http2(sender) => {
                let head = http::Request::builder().method(method);
                let head = head.uri(format!("http://localhost{path}")).body(()).unwrap();
                let sent = sender.clone().send_request(head, body.is_empty());
                let (response, mut stream) = sent.map_err(Failed::wrong)?;
                if !body.is_empty() {
                    // If this fails, the response says why.
                    drop(stream.send_data(body.to_owned().into(), true));
                }
                Ok(Sent::Http2(response))
            }
            Self::Http1(address) => {
                let mut socket = TcpStream::connect(address).await.map_err(Failed::wrong)?;
                let text = format!(
                    "{method} {path} HTTP/1.1\r\nhost: localhost\r\n\
                     content-length: {}\r\n\r\n{body}",
                    body.len()
                );
                socket.write_all(text.as_bytes()).await.map_err(Failed::wrong)?;
                Ok(Sent::Http1(socket))
            }
            Self::Websocket(address) => {
                let connected = connect_async(format!("ws://{address}{path}")).await;
                let (mut socket, _) = connected.map_err(Failed::wrong)?;
                socket.send(Message::text(body)).await.map_err(Failed::wrong)?;
                Ok(Sent::Websocket(Box::new(socket)))
            }
        }
    }
}

impl Sent {
    async fn read(self, request: &Request) -> Outcome {
        let mut answer = Answer { request, status: 200, unread: Vec::new(), found: Vec::new() };
        match self {
            Self::Grpc(mut call) => {
                while !answer.has_enough() {
                    let message = match call.message().await {
                        Err((0, _)) => break,
                        message => Encoded::Protobuf(message.map_err(Failed::of_etcd)?),
                    };
                    answer.found.extend((etcd_of(request).decode)(message)?);
                }
            }
            Self::Http2(response) => {
                let response = response.await.map_err(|error| match error.reason() {
                    Some(h2::Reason::REFUSED_STREAM) => Failed::Refused(error.to_string()),
                    _ => Failed::wrong(error),
                })?;
                answer.status = response.status().as_u16();
                let mut body = response.into_body();
                while !answer.has_enough()
                    && let Some(piece) = body.data().await.transpose().map_err(Failed::wrong)?
                {
                    body.flow_control().release_capacity(piece.len()).map_err(Failed::wrong)?;
                    answer.add(&piece)?;
                }
            }
            Self::Http1(socket) => read_http1(BufReader::new(socket), &mut answer).await?,
            Self::Websocket(mut socket) => {
                while !answer.has_enough()
                    && let Some(message) = socket.next().await.transpose().map_err(Failed::wrong)?
                    && !message.is_close()
                {
                    if let Message::Text(text) = message {
                        answer.add_json(&text)?;
                    }
                }
            }
        }
        answer.finish()
    }
}

async fn read_http1(mut socket: BufReader<TcpStream>, answer: &mut Answer<'_>) -> Outcome {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head += &line(&mut socket).await?.to_lowercase();
    }
    answer.status = head.split(' ').nth(1).unwrap().parse().unwrap();
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    while !answer.has_enough() {
        let bytes = match length {
            Some(bytes) => bytes,
            None => usize::from_str_radix(line(&mut socket).await?.trim(), 16).unwrap(),
        };
        let mut piece = vec![0; bytes];
        socket.read_exact(&mut piece).await.map_err(Failed::wrong)?;
        answer.add(&piece)?;
        if length.is_some() || bytes == 0 {
            break;
        }
        line(&mut socket).await?;
    }
    Ok(())
}

async fn line(socket: &mut BufReader<TcpStream>) -> Result<String, Failed> {
    let mut line = String::new();
    socket.read_line(&mut line).await.map_err(Failed::wrong)?;
    if line.ends_with('\n') { Ok(line) } else { Err(Failed::wrong("the connection was closed")) }
}

/// An answer that is arriving.
struct Answer<'a> {
    request: &'a Request,
    status: u16,
    unread: Vec<u8>,
    found: Entries,
}

impl Answer<'_> {
    fn has_enough(&self) -> bool {
        self.request.has_enough(&self.found)
    }

    /// Takes a piece of a body. A stream in JSON has a message on each line.
    fn add(&mut self, piece: &[u8]) -> Outcome {
        self.unread.extend_from_slice(piece);
        match &self.request.wire {
            Wire::Etcd(_) if piece.ends_with(b"\n") => self.take_lines(),
            _ => Ok(()),
        }
    }

    fn take_lines(&mut self) -> Outcome {
        let text = String::from_utf8(std::mem::take(&mut self.unread)).map_err(Failed::wrong)?;
        text.lines().try_for_each(|line| self.add_json(line))
    }

    fn add_json(&mut self, text: &str) -> Outcome {
        let mut value = parse_json(text)?;
        let error = if value["error"].is_object() { &value["error"] } else { &value };
        if let Some(code) = error["code"].as_u64().or(error["grpc_code"].as_u64()) {
            return Err(Failed::of_etcd((code.try_into().unwrap(), error["message"].to_string())));
        }
        let result = value.get_mut("result").map(serde_json::Value::take);
        let decode = &etcd_of(self.request).decode;
        self.found.extend(decode(Encoded::Json(result.unwrap_or(value)))?);
        Ok(())
    }

    fn finish(mut self) -> Outcome {
        let text = || String::from_utf8_lossy(&self.unread).into_owned();
        match (&self.request.wire, self.status) {
            (Wire::Http(_), 200) => self.found = self.request.entries_by_http(self.unread)?,
            (Wire::Http(_), 503) => return Err(Failed::Refused(text())),
            (Wire::Http(_), 504) => return Err(Failed::Unknown(text())),
            (Wire::Http(_), status) => return Err(Failed::Wrong(format!("{status}: {}", text()))),
            _ => self.take_lines()?,
        }
        self.request.check(self.found)
    }
}
