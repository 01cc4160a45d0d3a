//! A load in the shape of Kubernetes: objects of 1 to 20 KB, guarded updates, a watch of all of them,
//! lists in pages, and a compaction every five minutes.

use std::cell::Cell;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use prost::Message as _;
use quorate_etcd::messages::{
    CompactionRequest, CompactionResponse, Compare, CompareTarget, PutRequest, RangeRequest,
    RangeResponse, RequestOp, TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use quorate_harness::grpc::{Grpc, RANGE, WATCH, framed};
use quorate_raft::Random;

use crate::wire::incompressible;

const WRITERS: u64 = 16;
/// Each writer's time from one update to the next, which gives 500 a second in all.
const PACE: Duration = Duration::from_millis(32);
const COMPACT_EVERY: Duration = Duration::from_secs(300);
const NAMESPACES: u64 = 100;

/// The objects, and the revision of each.
pub(crate) struct Objects {
    revisions: Vec<Cell<i64>>,
    newest: Cell<i64>,
    filling: Bytes,
}

/// What the clients saw.
pub(crate) struct Seen {
    pub(crate) updates: u64,
    pub(crate) slowest: Duration,
    pub(crate) listed: u64,
    pub(crate) compactions: u64,
}

impl Objects {
    /// Creates objects of `bytes` in all.
    pub(crate) async fn create(node: &Grpc, bytes: u64) -> Self {
        let revisions = (0..bytes / 10_500).map(|_| Cell::new(0)).collect();
        let objects =
            Self { revisions, newest: Cell::new(0), filling: incompressible(20_000).into() };
        let numbers = stream::iter(0..objects.revisions.len());
        numbers.for_each_concurrent(64, |number| objects.write(node, number)).await;
        objects
    }

    /// Writes an object, guarded by its last revision. Panics if somebody else has changed it.
    async fn write(&self, node: &Grpc, number: usize) {
        let namespace = number as u64 % NAMESPACES;
        let key = Bytes::from(format!("/registry/pods/n{namespace:02}/pod-{number:08}"));
        let value = self.filling.slice(..1_000 + number.wrapping_mul(7_919) % 19_000);
        let guard = Compare {
            key: key.clone(),
            target: CompareTarget::Mod as i32,
            mod_revision: Some(self.revisions[number].get()),
            ..Compare::default()
        };
        let request_put = Some(PutRequest { key, value, ..PutRequest::default() });
        let success = vec![RequestOp { request_put, ..RequestOp::default() }];
        let txn = TxnRequest { compare: vec![guard], success, failure: vec![] };
        let done = node.start("/etcdserverpb.KV/Txn", &txn).only::<TxnResponse>().await;
        let done = done.expect("an update");
        assert!(done.succeeded, "object {number} has another revision");
        let revision = done.header.expect("a header").revision;
        self.revisions[number].set(revision);
        self.newest.set(self.newest.get().max(revision));
    }

    /// Runs all clients for this long.
    pub(crate) async fn update(&self, address: &str, length: Duration) -> Seen {
        let end = Instant::now() + length;
        let node = Grpc::at(address).await;
        let writers = join_all((0..WRITERS).map(|writer| self.keep_writing(&node, writer, end)));
        let work = async { tokio::join!(writers, list(address, end), self.compact(&node, length)) };
        let (writers, listed, compactions) = tokio::select! {
            () = watch(address, self.newest.get() + 1) => unreachable!("the watch goes on"),
            done = work => done,
        };
        let slowest = writers.iter().map(|(_, slowest)| *slowest).max().unwrap_or_default();
        Seen { updates: writers.iter().map(|(count, _)| count).sum(), slowest, listed, compactions }
    }

    /// Updates the writer's own objects. Returns the number of updates, and the duration of the
    /// slowest.
    async fn keep_writing(&self, node: &Grpc, writer: u64, end: Instant) -> (u64, Duration) {
        let mut chance = Random::new(writer);
        let mut turns = tokio::time::interval(PACE);
        let (mut count, mut slowest) = (0, Duration::ZERO);
        while Instant::now() < end {
            turns.tick().await;
            let number = chance.below(self.revisions.len() as u64 / WRITERS) * WRITERS + writer;
            let started = Instant::now();
            self.write(node, usize::try_from(number).expect("it is a position")).await;
            (count, slowest) = (count + 1, slowest.max(started.elapsed()));
        }
        (count, slowest)
    }

    /// Compacts periodically, each time up to the revision from one period earlier. A short run
    /// compacts twice.
    async fn compact(&self, node: &Grpc, length: Duration) -> u64 {
        let every = COMPACT_EVERY.min(length * 2 / 5);
        let turns = length.as_millis() / every.as_millis().max(1);
        for _ in 0..turns {
            let request = CompactionRequest { revision: self.newest.get(), physical: false };
            tokio::time::sleep(every).await;
            let done = node.start("/etcdserverpb.KV/Compact", &request);
            done.only::<CompactionResponse>().await.expect("a compaction");
        }
        u64::try_from(turns).unwrap_or(u64::MAX)
    }
}

/// Follows all objects from a revision on, and checks that no event is missing.
async fn watch(address: &str, mut next: i64) {
    let create = WatchCreateRequest {
        key: "/registry/".into(),
        range_end: "/registry0".into(),
        start_revision: next,
        prev_kv: true,
        ..Default::default()
    };
    let request = WatchRequest { create_request: Some(create), ..Default::default() };
    let node = Grpc::at(address).await;
    let mut call = node.open(WATCH).sending(framed(&request.encode_to_vec()), false);
    loop {
        let response: WatchResponse = call.try_next().await.expect("events");
        assert!(!response.canceled, "{response:?}");
        for event in response.events {
            assert_eq!(event.kv.expect("an entry").mod_revision, next);
            next += 1;
        }
    }
}

/// Lists one namespace after another, ten pages a second. Returns the number of objects.
async fn list(address: &str, end: Instant) -> u64 {
    let node = Grpc::at(address).await;
    let mut turns = tokio::time::interval(Duration::from_millis(100));
    let mut listed = 0;
    for namespace in (0..NAMESPACES).cycle().take_while(|_| Instant::now() < end) {
        let [key, range_end] =
            ['/', '0'].map(|it| format!("/registry/pods/n{namespace:02}{it}").into());
        let mut request = RangeRequest { key, range_end, limit: 500, ..RangeRequest::default() };
        loop {
            turns.tick().await;
            let page: RangeResponse = node.start(RANGE, &request).only().await.expect("a page");
            listed += page.kvs.len() as u64;
            let Some(last) = page.kvs.last().filter(|_| page.more) else { break };
            request.key = [&last.key[..], &[0]].concat().into();
            if request.revision == 0 {
                request.revision = page.header.expect("a header").revision;
            }
        }
    }
    listed
}
