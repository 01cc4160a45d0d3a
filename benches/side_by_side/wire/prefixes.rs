//! The keys that are listed or watched by prefix, through etcd's API.
//!
//! This uses the tests' gRPC client, which decodes responses, so that the benchmark can check them.

use std::io;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_etcd::messages::{
    PutRequest, PutResponse, RangeRequest, RangeResponse, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use quorate_harness::grpc::{Call, Grpc, PUT, RANGE, Status, WATCH, framed};
use serde_json::Value;

use super::{incompressible, refused, result};
use crate::process::used;
use crate::table::Load;

/// How many entries a page has.
pub(crate) const PAGE_ENTRIES: u16 = 500;
/// The size of the value in an event.
const EVENT_BYTES: usize = 1_024;
/// How many puts are in flight while a list is written.
const WRITERS: usize = 64;

/// A read of everything that [`fill_list`] wrote.
pub(super) fn list() -> RangeRequest {
    RangeRequest { key: "list/".into(), range_end: "list0".into(), ..Default::default() }
}

/// Writes the entries that pages read, and checks that a list has them all.
pub(crate) async fn fill_list(address: &str, entries: u64, value_bytes: usize) -> io::Result<()> {
    let client = Grpc::at(address).await;
    let value = Bytes::from(incompressible(value_bytes));
    let write = async |first: u64| {
        for number in (first..entries).step_by(WRITERS) {
            put(&client, format!("list/{number:08}"), &value).await?;
        }
        io::Result::Ok(())
    };
    try_join_all((0..).take(WRITERS).map(write)).await?;
    let count = client.start(RANGE, &RangeRequest { count_only: true, ..list() });
    let count = count.only::<RangeResponse>().await.map_err(failed)?.count;
    assert_eq!(u64::try_from(count), Ok(entries), "the list has all entries");
    Ok(())
}

/// Watchers on one prefix, each with a stream of its own, and a client that writes to it.
pub(crate) struct Watchers {
    writer: Grpc,
    streams: Vec<Call>,
}

impl Watchers {
    /// Starts `load.outstanding` watchers, and waits until the server has confirmed each.
    pub(crate) async fn open(address: &str, load: Load) -> io::Result<Self> {
        let mut streams = vec![];
        for _ in 0..load.connections {
            let client = Grpc::at(address).await;
            streams.extend((0..load.outstanding / load.connections).map(|_| watch(&client)));
        }
        for stream in &mut streams {
            let response: WatchResponse = stream.next().await.map_err(failed)?;
            assert!(response.created && !response.canceled, "{response:?}");
        }
        Ok(Self { writer: Grpc::at(address).await, streams })
    }

    /// Writes one key at a time, and waits until every watcher has its event. Returns the result in
    /// the format of [`super::load`], with each delivered event as one operation.
    pub(crate) async fn load(&mut self, length: Duration) -> io::Result<Value> {
        let value = Bytes::from(incompressible(EVENT_BYTES));
        let (cpu, _) = used(std::process::id());
        let start = Instant::now();
        let mut took = vec![];
        while start.elapsed() < length {
            let sent = Instant::now();
            put(&self.writer, "watched/key".to_owned(), &value).await?;
            for stream in &mut self.streams {
                let response: WatchResponse = stream.next().await.map_err(failed)?;
                assert_eq!(response.events.len(), 1, "each put causes one event");
                took.push(sent.elapsed().as_secs_f64() * 1e3);
            }
        }
        Ok(result(took, start.elapsed(), used(std::process::id()).0 - cpu))
    }
}

/// Starts a watch. The request stream stays open, as it does in etcd's own client.
fn watch(client: &Grpc) -> Call {
    let create = WatchCreateRequest {
        key: "watched/".into(),
        range_end: "watched0".into(),
        ..Default::default()
    };
    let request = WatchRequest { create_request: Some(create), ..Default::default() };
    client.open(WATCH).sending(framed(&prost::Message::encode_to_vec(&request)), false)
}

async fn put(client: &Grpc, key: String, value: &Bytes) -> io::Result<PutResponse> {
    let request = PutRequest { key: key.into(), value: value.clone(), ..Default::default() };
    client.start(PUT, &request).only().await.map_err(failed)
}

fn failed((code, text): Status) -> io::Error {
    refused(format!("a call failed with code {code}: {text}"))
}
