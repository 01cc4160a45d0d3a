//! A gRPC client that can also send what no other would.

use std::time::Duration;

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
use tokio::time::{sleep, timeout};

pub(super) const PUT: &str = "/etcdserverpb.KV/Put";
pub(super) const RANGE: &str = "/etcdserverpb.KV/Range";
pub(super) const WATCH: &str = "/etcdserverpb.Watch/Watch";
pub(super) const PATIENCE: Duration = Duration::from_secs(30);

/// The code and the text of a failed call.
pub(crate) type Status = (u32, String);

/// A connection, and the metadata to send on it.
#[derive(Clone)]
pub(crate) struct Grpc {
    sender: SendRequest<Bytes>,
    metadata: HeaderMap,
}

/// A call in progress. Dropping it cancels it.
pub(super) struct Call {
    requests: SendStream<Bytes>,
    pub(super) head: ResponseFuture,
    body: Option<RecvStream>,
    unread: BytesMut,
}

impl Grpc {
    pub(crate) async fn at(address: &str) -> Self {
        Self::secured(address, &Security::Clear).await
    }

    pub(crate) async fn secured(address: &str, security: &Security) -> Self {
        let socket = dial(address, 0, security).await.unwrap();
        // As in Go's client, an unread stream does not hold up the others.
        let handshake = Builder::new().initial_connection_window_size(1 << 30).handshake(socket);
        let (sender, connection) = handshake.await.unwrap();
        tokio::spawn(connection);
        Self { sender, metadata: HeaderMap::new() }.with("content-type", "application/grpc")
    }

    pub(crate) fn with(&self, name: &'static str, value: &str) -> Self {
        let mut client = self.clone();
        client.metadata.insert(name, value.parse().unwrap());
        client
    }

    pub(super) fn open(&self, method: &str) -> Call {
        let mut request = Request::post(format!("http://etcd{method}")).body(()).unwrap();
        *request.headers_mut() = self.metadata.clone();
        let (head, requests) = self.sender.clone().send_request(request, false).unwrap();
        Call { requests, head, body: None, unread: BytesMut::new() }
    }

    /// Starts a call with its only request.
    pub(super) fn start(&self, method: &str, request: &impl Message) -> Call {
        self.open(method).sending(framed(&request.encode_to_vec()), true)
    }

    pub(crate) async fn put(&self, key: &str, bytes: usize) -> Result<PutResponse, Status> {
        self.start(PUT, &entry(key, bytes)).only().await
    }

    pub(super) async fn everything(&self) -> Result<RangeResponse, Status> {
        self.start(RANGE, &all_keys()).only().await
    }

    pub(super) async fn watch(&self, key: &'static str) -> Result<Call, Status> {
        let create = WatchCreateRequest { key: key.into(), ..Default::default() };
        let request = WatchRequest { create_request: Some(create), ..Default::default() };
        let mut call = self.start(WATCH, &request);
        assert!(call.next::<WatchResponse>().await?.created);
        Ok(call)
    }
}

impl Call {
    pub(super) fn sending(mut self, bytes: Vec<u8>, is_last: bool) -> Self {
        self.requests.send_data(bytes.into(), is_last).unwrap();
        self
    }

    /// The next response, or the status, which has code 0 after a success.
    pub(super) async fn next<T: Message + Default>(&mut self) -> Result<T, Status> {
        Ok(T::decode(timeout(PATIENCE, self.message()).await.unwrap()?).unwrap())
    }

    pub(super) async fn only<T: Message + Default>(mut self) -> Result<T, Status> {
        let response = self.next().await?;
        assert_eq!(self.status().await.0, 0);
        Ok(response)
    }

    /// The status of a call that has no more responses.
    pub(super) async fn status(mut self) -> Status {
        self.next::<()>().await.unwrap_err()
    }

    async fn message(&mut self) -> Result<Bytes, Status> {
        if self.body.is_none() {
            let response = (&mut self.head).await.unwrap();
            if response.headers().contains_key("grpc-status") {
                return Err(status(response.headers()));
            }
            self.body = Some(response.into_body());
        }
        let body = self.body.as_mut().unwrap();
        loop {
            let end = self.unread.get(1..5).map(|mut length| 5 + length.get_u32() as usize);
            if let Some(end) = end.filter(|end| *end <= self.unread.len()) {
                return Ok(self.unread.split_to(end).freeze().slice(5..));
            }
            let Some(data) = body.data().await.transpose().unwrap() else {
                return Err(status(&body.trailers().await.unwrap().unwrap()));
            };
            body.flow_control().release_capacity(data.len()).unwrap();
            self.unread.extend_from_slice(&data);
        }
    }
}

fn status(headers: &HeaderMap) -> Status {
    let text = |name| headers.get(name).map_or("", |value| value.to_str().unwrap());
    (text("grpc-status").parse().unwrap(), text("grpc-message").to_owned())
}

pub(super) fn framed(message: &[u8]) -> Vec<u8> {
    [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
}

pub(super) fn entry(key: &str, bytes: usize) -> PutRequest {
    PutRequest { key: key.to_owned().into(), value: vec![7; bytes].into(), ..Default::default() }
}

pub(super) fn all_keys() -> RangeRequest {
    RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() }
}

pub(super) fn code<T>(result: Result<T, Status>) -> u32 {
    result.err().map_or(0, |(code, _)| code)
}

pub(super) async fn until(what: &str, mut is_done: impl AsyncFnMut() -> bool) {
    let waiting = async {
        while !is_done().await {
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(PATIENCE, waiting).await.expect(what);
}
