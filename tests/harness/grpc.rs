//! A gRPC client of etcd's API that can also send requests that no real client would.
//!
//! The methods that begin with `try_` report a broken connection as [`BROKEN`]. The others panic.

#![expect(clippy::missing_errors_doc, reason = "every error is the status of the call")]

use bytes::{Buf, Bytes, BytesMut};
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use prost::Message;
use quorate_etcd::messages::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use quorate_net::tls::{Security, dial};
use tokio::sync::watch;
use tokio::time::timeout;

pub use crate::wait::TIMEOUT;

/// The path of `Put`.
pub const PUT: &str = "/etcdserverpb.KV/Put";
/// The path of `Range`.
pub const RANGE: &str = "/etcdserverpb.KV/Range";
/// The path of `Watch`.
pub const WATCH: &str = "/etcdserverpb.Watch/Watch";
/// The code for a failed connection. No node sends it.
pub const BROKEN: u32 = u32::MAX;

/// The code and the text of a failed call.
pub type Status = (u32, String);

/// A connection, and the metadata to send on it.
#[derive(Clone, Debug)]
pub struct Grpc {
    sender: SendRequest<Bytes>,
    metadata: HeaderMap,
}

/// A call in progress. Dropping it cancels it.
pub struct Call {
    requests: SendStream<Bytes>,
    /// The head of the response.
    pub head: ResponseFuture,
    body: Option<RecvStream>,
    unread: BytesMut,
}

impl Grpc {
    /// Connects without TLS.
    pub async fn at(address: &str) -> Self {
        Self::secured(address, &Security::Clear).await
    }

    /// Connects with these TLS settings.
    pub async fn secured(address: &str, security: &Security) -> Self {
        Self::try_connect(address, security).await.expect("a connection")
    }

    /// Connects to a node that may be down.
    pub async fn try_connect(address: &str, security: &Security) -> Result<Self, Status> {
        Self::connect(address, security, &mut Builder::new()).await
    }

    /// Connects with a flow control window of 0, so that the node cannot send any response data.
    pub async fn deaf(address: &str) -> Self {
        let mut builder = Builder::new();
        let connecting = Self::connect(address, &Security::Clear, builder.initial_window_size(0));
        connecting.await.expect("a connection")
    }

    /// Connects with this window for each stream and 64 times as much in all. The result includes a
    /// switch that stops the connection, as if its process were paused.
    pub async fn pausable(address: &str, window: u32) -> Result<(Self, Pause), Status> {
        let socket = dial(address, 0, &Security::Clear).await.map_err(broken)?;
        let mut builder = Builder::new();
        builder
            // By default, about a hundred short frames that are not read yet end the connection
            // (`h2:src/proto/streams/counts.rs`). A test may open more streams at once.
            .data_frame_budget(64 << 20)
            .initial_window_size(window)
            .initial_connection_window_size(64 * window.max(1 << 10));
        let (sender, mut connection) = builder.handshake(socket).await.map_err(broken)?;
        let (pause, mut is_paused) = watch::channel(false);
        tokio::spawn(async move {
            while is_paused.wait_for(|it| !it).await.is_ok() {
                tokio::select! {
                    _ = &mut connection => return,
                    _ = is_paused.changed() => {}
                }
            }
        });
        Ok((Self::of(sender), Pause(pause)))
    }

    fn of(sender: SendRequest<Bytes>) -> Self {
        Self { sender, metadata: HeaderMap::new() }.with("content-type", "application/grpc")
    }

    async fn connect(
        address: &str,
        security: &Security,
        builder: &mut Builder,
    ) -> Result<Self, Status> {
        let socket = dial(address, 0, security).await.map_err(broken)?;
        // As in Go's client, an unread stream does not hold up the others.
        let handshake = builder.initial_connection_window_size(1 << 30).handshake(socket);
        let (sender, connection) = handshake.await.map_err(broken)?;
        tokio::spawn(connection);
        Ok(Self::of(sender))
    }

    /// A client on the same connection that also sends this metadata.
    #[must_use]
    pub fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.metadata.insert(name, value.parse().expect("valid metadata"));
        client
    }

    /// A client whose calls fail if they wait for the 30 s after which a node drops unread responses.
    #[must_use]
    pub fn unhindered(&self) -> Self {
        self.with("grpc-timeout", "20S")
    }

    /// Starts a call without a request.
    #[must_use]
    pub fn open(&self, method: &str) -> Call {
        self.try_open(method).expect("the connection is open")
    }

    /// Like [`Self::open`], on a connection that may have broken.
    pub fn try_open(&self, method: &str) -> Result<Call, Status> {
        let mut request = Request::post(format!("http://etcd{method}")).body(()).map_err(broken)?;
        *request.headers_mut() = self.metadata.clone();
        let (head, requests) = self.sender.clone().send_request(request, false).map_err(broken)?;
        Ok(Call { requests, head, body: None, unread: BytesMut::new() })
    }

    /// Starts a call with its only request.
    pub fn start(&self, method: &str, request: &impl Message) -> Call {
        self.try_start(method, request).expect("the connection is open")
    }

    /// Like [`Self::start`], on a connection that may have broken.
    pub fn try_start(&self, method: &str, request: &impl Message) -> Result<Call, Status> {
        let mut call = self.try_open(method)?;
        // If the node has refused the headers already, or the connection broke, the response says so.
        drop(call.requests.send_data(framed(&request.encode_to_vec()).into(), true));
        Ok(call)
    }

    /// Sets a key to a value of this size.
    pub async fn put(&self, key: &str, bytes: usize) -> Result<PutResponse, Status> {
        self.start(PUT, &entry(key, bytes)).only().await
    }

    /// Reads all keys.
    pub async fn everything(&self) -> Result<RangeResponse, Status> {
        self.start(RANGE, &all_keys()).only().await
    }

    /// Opens a stream with a watch of one key.
    pub async fn watch(&self, key: &'static str) -> Result<Call, Status> {
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let request = WatchRequest { create_request: Some(create), ..Default::default() };
        let mut call = self.start(WATCH, &request);
        assert!(call.next::<WatchResponse>().await?.created);
        Ok(call)
    }
}

/// Stops and resumes a connection, and closes it when it is dropped.
#[derive(Debug)]
pub struct Pause(watch::Sender<bool>);

impl Pause {
    /// Whether the connection neither reads nor writes.
    pub fn set(&self, is_paused: bool) {
        self.0.send_replace(is_paused);
    }
}

impl Call {
    /// Sends bytes of the request's body, unless the node has ended the call.
    #[must_use]
    pub fn offering(mut self, bytes: Bytes) -> Self {
        drop(self.requests.send_data(bytes, false));
        self
    }

    /// Sends bytes of the request's body.
    #[must_use]
    pub fn sending(mut self, bytes: Vec<u8>, is_last: bool) -> Self {
        self.requests.send_data(bytes.into(), is_last).expect("the stream is open");
        self
    }

    /// The next response, or the status, which has code 0 after a success.
    pub async fn next<T: Message + Default>(&mut self) -> Result<T, Status> {
        let next = timeout(TIMEOUT, self.try_next()).await.expect("a response in time");
        next.inspect_err(|(code, text)| assert!(*code != BROKEN, "{text}"))
    }

    /// Like [`Self::next`], without a time limit, on a connection that may break.
    pub async fn try_next<T: Message + Default>(&mut self) -> Result<T, Status> {
        Ok(T::decode(self.message().await?).expect("a message of the call's type"))
    }

    /// Reads the single response of a unary call.
    pub async fn only<T: Message + Default>(mut self) -> Result<T, Status> {
        let response = self.next().await?;
        assert_eq!(self.status().await.0, 0);
        Ok(response)
    }

    /// Reads the final status of a call that has no more responses.
    pub async fn status(mut self) -> Status {
        self.next::<()>().await.expect_err("no more responses")
    }

    /// Like [`Self::try_next`], without decoding the response.
    pub async fn message(&mut self) -> Result<Bytes, Status> {
        if self.body.is_none() {
            let response = (&mut self.head).await.map_err(broken)?;
            if response.headers().contains_key("grpc-status") {
                return Err(status(response.headers()));
            }
            self.body = Some(response.into_body());
        }
        let body = self.body.as_mut().expect("the head has arrived");
        loop {
            let end = self.unread.get(1..5).map(|mut length| 5 + length.get_u32() as usize);
            if let Some(end) = end.filter(|end| *end <= self.unread.len()) {
                return Ok(self.unread.split_to(end).freeze().slice(5..));
            }
            let Some(data) = body.data().await.transpose().map_err(broken)? else {
                let trailers = body.trailers().await.map_err(broken)?;
                return Err(trailers.as_ref().map_or_else(|| broken("no trailers"), status));
            };
            body.flow_control().release_capacity(data.len()).map_err(broken)?;
            self.unread.extend_from_slice(&data);
        }
    }
}

fn status(headers: &HeaderMap) -> Status {
    let text = |name| headers.get(name).map_or("", |value| value.to_str().expect("ASCII"));
    (text("grpc-status").parse().expect("a code"), text("grpc-message").to_owned())
}

fn broken(error: impl std::fmt::Display) -> Status {
    (BROKEN, error.to_string())
}

/// A message with gRPC's prefix.
#[must_use]
pub fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a message below 4 GiB");
    [&[0][..], &length.to_be_bytes(), message].concat()
}

/// A put of a value of this size.
#[must_use]
pub fn entry(key: &str, bytes: usize) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: vec![7; bytes].into(), ..Default::default() }
}

/// A read of all keys.
#[must_use]
pub fn all_keys() -> RangeRequest {
    RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }
}
