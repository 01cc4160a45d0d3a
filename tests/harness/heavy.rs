//! Loads that keep a node busy for a long time, and a light reader that measures how long it waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use prost::Message;
use quorate_etcd::messages::{
    DeleteRangeRequest, DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse,
    LeaseRevokeRequest, LeaseRevokeResponse, PutRequest, RangeRequest, RangeResponse, RequestOp,
    TxnRequest, TxnResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};

use crate::grpc::{Call, Grpc, RANGE, Status, WATCH, entry, framed};

/// The most operations of a transaction, by default.
const TXN_OPS: u64 = 128;
const CONNECTIONS: u64 = 4;

/// The longest waits of a [`Reader`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Waits {
    /// For a read of the node's own state.
    pub local: Duration,
    /// For a linearizable read, which waits for the writes that are committed before it.
    pub linearizable: Duration,
}

/// Reads one key again and again, on a thread of its own. Every read must succeed, except that a
/// linearizable one may time out while it waits for a long write.
pub struct Reader {
    is_done: Arc<AtomicBool>,
    thread: JoinHandle<Waits>,
}

impl Reader {
    /// Starts to read at this address.
    #[must_use]
    pub fn start(address: &str) -> Self {
        let is_done = Arc::new(AtomicBool::new(false));
        let ends = Arc::clone(&is_done);
        let address = address.to_owned();
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            runtime.expect("a runtime").block_on(async {
                let read = |serializable| longest_read(&address, serializable, &ends);
                let (local, linearizable) = tokio::join!(read(true), read(false));
                Waits { local, linearizable }
            })
        });
        Self { is_done, thread }
    }

    /// Stops reading.
    #[must_use]
    pub fn stop(self) -> Waits {
        self.is_done.store(true, Ordering::Relaxed);
        self.thread.join().expect("every read succeeds")
    }
}

async fn longest_read(address: &str, serializable: bool, is_done: &AtomicBool) -> Duration {
    let node = Grpc::at(address).await;
    let get = RangeRequest { key: "modest".into(), serializable, ..RangeRequest::default() };
    let mut longest = Duration::ZERO;
    while !is_done.load(Ordering::Relaxed) {
        let started = Instant::now();
        if let Err(status) = node.start(RANGE, &get).only::<RangeResponse>().await {
            assert!(!serializable && has_timed_out(&status), "a modest read: {status:?}");
        }
        longest = longest.max(started.elapsed());
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    longest
}

/// Whether the node gave up waiting for the outcome, which it does after 10 s. A large write can
/// take that long in a debug build on a busy machine.
#[must_use]
pub fn has_timed_out((_, text): &Status) -> bool {
    text == "etcdserver: request timed out"
}

fn key(number: u64) -> String {
    format!("k/{number:08}")
}

/// Writes this many keys under `k/`, attached to `lease` unless that is 0.
pub async fn fill(node: &Grpc, keys: u64, lease: i64) {
    let write = async |first: u64| {
        let put = |number| RequestOp {
            request_put: Some(PutRequest { lease, ..entry(&key(number), 8) }),
            ..RequestOp::default()
        };
        let success = (first..keys.min(first + TXN_OPS)).map(put).collect();
        let txn = TxnRequest { success, ..TxnRequest::default() };
        node.start("/etcdserverpb.KV/Txn", &txn).only::<TxnResponse>().await.expect("a write");
    };
    let firsts = (0..keys.div_ceil(TXN_OPS)).map(|batch| batch * TXN_OPS);
    stream::iter(firsts).for_each_concurrent(8, write).await;
}

/// Deletes all keys under `k/` with one request.
pub async fn delete_all(node: &Grpc) -> DeleteRangeResponse {
    try_delete_all(node).await.expect("the delete")
}

/// Like [`delete_all`].
///
/// # Errors
/// Like `delete_all`, but returns the status if the call fails.
pub async fn try_delete_all(node: &Grpc) -> Result<DeleteRangeResponse, Status> {
    let all = DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), prev_kv: false };
    node.start("/etcdserverpb.KV/DeleteRange", &all).only().await
}

/// Grants a lease that lasts an hour.
pub async fn grant(node: &Grpc, id: i64) {
    let grant = node.start("/etcdserverpb.Lease/LeaseGrant", &LeaseGrantRequest { ttl: 3_600, id });
    grant.only::<LeaseGrantResponse>().await.expect("a lease");
}

/// Ends a lease.
pub async fn revoke(node: &Grpc, id: i64) -> LeaseRevokeResponse {
    let revoke = node.start("/etcdserverpb.Lease/LeaseRevoke", &LeaseRevokeRequest { id });
    revoke.only().await.expect("the revocation")
}

/// Opens streams that each have `each` watches of the prefix `k/`, on a few connections.
pub async fn watch_prefix(address: &str, streams: u64, each: usize) -> Vec<Call> {
    let create =
        WatchCreateRequest { key: "k/".into(), range_end: "k0".into(), ..Default::default() };
    let request = WatchRequest { create_request: Some(create), ..Default::default() };
    let requests = framed(&request.encode_to_vec()).repeat(each);
    let nodes = join_all((0..CONNECTIONS).map(|_| Grpc::at(address))).await;
    let open = async |(_, node): (u64, &Grpc)| {
        let mut call = node.open(WATCH).sending(requests.clone(), false);
        for _ in 0..each {
            assert!(call.next::<WatchResponse>().await.expect("a watch").created);
        }
        call
    };
    stream::iter((0..streams).zip(nodes.iter().cycle())).map(open).buffered(256).collect().await
}

/// Sends `puts` puts at once, and checks that every watch gets each event once and in order.
pub async fn fan_out(node: &Grpc, streams: &mut [Call], each: usize, puts: u64) {
    let writing = join_all((0..puts).map(async |number| node.put(&key(number), 100).await));
    let reading = streams.iter_mut().map(async |stream| {
        let mut last = vec![0; each];
        let mut missing = each as u64 * puts;
        while missing > 0 {
            let response: WatchResponse = stream.next().await.expect("events");
            let last = &mut last[usize::try_from(response.watch_id).expect("an id from 0")];
            for event in response.events {
                let revision = event.kv.expect("an entry").mod_revision;
                assert!(std::mem::replace(last, revision) < revision, "{revision} is out of order");
                missing -= 1;
            }
        }
    });
    let (written, _) = tokio::join!(writing, join_all(reading));
    written.into_iter().for_each(|put| drop(put.expect("a put")));
}
