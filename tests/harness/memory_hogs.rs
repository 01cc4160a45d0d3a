//! Clients that each make a node hold memory in another way. They take what they get: a refusal or a
//! closed connection is not an error. All their watches are of the key [`WATCHED`].

use std::any::Any;
use std::time::Duration;

use base64::Engine;
use bytes::Bytes;
use futures_util::SinkExt;
use futures_util::future::join_all;
use prost::Message;
use quorate_etcd::messages::{RangeRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use quorate_protocol::wire::client::{Hello, KeyRange, Op, Range, Watch, WatchOp, Watched};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite;

use crate::grpc::{Call, Grpc, PUT, Pause, RANGE, WATCH, entry, framed};
use crate::raw::{Socket, encoded};

/// The key that hogs watch.
pub const WATCHED: &str = "hog/watched";
/// How long a hog waits for an answer before it goes on without.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// How many streams a hog opens on each connection.
const STREAMS: usize = 500;

/// A way to hold memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hog {
    /// Watch streams that are read, and never closed.
    LeakedStreams,
    /// Watch streams of a process that has stopped.
    PausedStreams,
    /// Watch streams that nobody reads, on connections that work.
    UnreadStreams,
    /// Watches of long keys.
    LongWatches,
    /// Watchers by JSON that do not read.
    StalledJson,
    /// Watchers on websockets that do not read.
    StalledWebsockets,
    /// Connections that make no call.
    IdleConnections,
    /// Lists of all keys that nobody reads.
    UnreadLists,
    /// Pages of keys that nobody reads, on websockets.
    UnreadPages,
    /// Pages of keys that nobody reads, by HTTP.
    UnreadHttpPages,
    /// Large puts that wait for their turn.
    LargePuts,
    /// Requests on streams that cannot answer, and so do not read them.
    UnreadRequests,
}

/// What a hog holds until this is dropped.
pub type Hoard = Vec<Box<dyn Any>>;

impl Hog {
    /// Each hog, and how many connections it opens to fill a node of 256 MiB or reach a limit of it.
    pub const ALL: [(Self, usize); 12] = [
        (Self::LeakedStreams, 26),
        (Self::PausedStreams, 26),
        (Self::UnreadStreams, 26),
        (Self::LongWatches, 26),
        (Self::StalledJson, 500),
        (Self::StalledWebsockets, 200),
        (Self::IdleConnections, 500),
        (Self::UnreadLists, 30),
        (Self::UnreadPages, 200),
        (Self::UnreadHttpPages, 300),
        (Self::LargePuts, 20),
        (Self::UnreadRequests, 120),
    ];

    /// Opens connections, with a token unless that is empty.
    pub async fn hoard(self, address: &str, token: &str, connections: usize) -> Hoard {
        let mut hoard = Hoard::new();
        for _ in 0..connections {
            hoard
                .extend(timeout(ANSWER_TIMEOUT, self.connect(address, token)).await.ok().flatten());
        }
        hoard
    }

    async fn connect(self, address: &str, token: &str) -> Option<Box<dyn Any>> {
        let grpc = async |window| {
            let (node, pause) = Grpc::pausable(address, window).await.ok()?;
            Some((if token.is_empty() { node } else { node.with("token", token) }, pause))
        };
        Some(match self {
            Self::StalledJson => Box::new(json_watcher(address, token).await?),
            Self::StalledWebsockets => {
                let watch = Watch::of(Watched::Key(WATCHED.into()));
                Box::new(
                    websocket(address, token, &Op::Watch(WatchOp::Begin(watch.into())), 1).await?,
                )
            }
            Self::UnreadPages => Box::new(
                websocket(address, token, &Op::Range(Range::of(KeyRange::all())), 20).await?,
            ),
            Self::UnreadHttpPages => {
                Box::new(unread_get(address, token, "/v1/kv?prefix=k/").await?)
            }
            Self::PausedStreams => self.calls(grpc(4 << 20).await?).await,
            Self::UnreadRequests => self.calls(grpc(0).await?).await,
            _ => self.calls(grpc(64 << 10).await?).await,
        })
    }

    async fn calls(self, (node, pause): (Grpc, Pause)) -> Box<dyn Any> {
        let many = |count, method, body: Vec<u8>| {
            let body = Bytes::from(body);
            let open = |_| Some(node.try_open(method).ok()?.offering(body.clone()));
            (0..count).filter_map(open).collect::<Vec<_>>()
        };
        let calls = match self {
            Self::LeakedStreams | Self::PausedStreams | Self::UnreadStreams => {
                answered(many(STREAMS, WATCH, creation(WATCHED))).await
            }
            Self::LongWatches => many(1, WATCH, creation(&"k".repeat(4_000)).repeat(STREAMS)),
            Self::UnreadLists => {
                let all =
                    RangeRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
                (0..20).filter_map(|_| node.try_start(RANGE, &all).ok()).collect()
            }
            Self::LargePuts => many(
                200,
                PUT,
                framed(&entry("hog/large", 1 << 20).encode_to_vec())[..1 << 20].to_vec(),
            ),
            Self::UnreadRequests => many(8, WATCH, creation(&"k".repeat(1_000)).repeat(250)),
            _ => Vec::new(),
        };
        pause.set(self == Self::PausedStreams);
        if matches!(self, Self::LeakedStreams | Self::LongWatches) {
            return Box::new((node, pause, calls.into_iter().map(read).collect::<JoinSet<()>>()));
        }
        Box::new((node, pause, calls))
    }
}

/// The request that creates a watch of one key.
#[must_use]
pub fn creation(key: &str) -> Vec<u8> {
    let create = WatchCreateRequest { key: key.to_owned().into(), ..Default::default() };
    framed(&WatchRequest { create_request: Some(create), ..Default::default() }.encode_to_vec())
}

/// The streams whose watch was created.
pub async fn answered(calls: Vec<Call>) -> Vec<Call> {
    let answer = async |mut call: Call| {
        call.try_next::<WatchResponse>().await.is_ok_and(|it| !it.canceled).then_some(call)
    };
    join_all(calls.into_iter().map(answer)).await.into_iter().flatten().collect()
}

async fn read(mut call: Call) {
    while call.try_next::<()>().await.is_ok() {}
}

async fn json_watcher(address: &str, token: &str) -> Option<TcpStream> {
    let key = base64::engine::general_purpose::STANDARD.encode(WATCHED);
    let body = format!(r#"{{"create_request":{{"key":"{key}"}}}}"#);
    let login =
        if token.is_empty() { String::new() } else { format!("authorization: {token}\r\n") };
    let request = format!(
        "POST /v3/watch HTTP/1.1\r\nhost: localhost\r\n{login}content-length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut socket = TcpStream::connect(address).await.ok()?;
    socket.write_all(request.as_bytes()).await.ok()?;
    socket.readable().await.ok()?;
    Some(socket)
}

/// Asks for a path by HTTP so often that the answers fill the socket, and reads nothing.
pub async fn unread_get(address: &str, token: &str, path: &str) -> Option<TcpStream> {
    let login =
        if token.is_empty() { String::new() } else { format!("authorization: Bearer {token}\r\n") };
    let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{login}\r\n");
    let mut socket = TcpStream::connect(address).await.ok()?;
    socket.write_all(request.repeat(8).as_bytes()).await.ok()?;
    Some(socket)
}

/// Sends a request `count` times, and reads nothing.
pub async fn websocket(address: &str, token: &str, op: &Op, count: u64) -> Option<Socket> {
    let token = (!token.is_empty()).then(|| token.to_owned());
    let mut requests = vec![(0, Op::Hello(Hello { session: Some(0), token, ..Hello::default() }))];
    requests.extend((1..=count).map(|id| (id, op.clone())));
    let mut socket = Socket::connect(address).await.ok()?;
    socket.inner.send(tungstenite::Message::Binary(encoded(&requests))).await.ok()?;
    Some(socket)
}
