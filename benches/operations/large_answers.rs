//! Clients that ask for large answers again and again, and read them. They go on after a refusal or a
//! closed connection.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{SinkExt, StreamExt};
use quorate_client::Security;
use quorate_etcd::messages::{RangeRequest, RequestOp, TxnRequest};
use quorate_harness::Cluster;
use quorate_harness::grpc::{Grpc, RANGE, entry};
use quorate_harness::raw::{Socket, encoded};
use quorate_protocol::wire::client::{CompareAndSwap, Expect, Hello, Op, Relay, Replies};
use tokio::time::sleep;
use tokio_tungstenite::tungstenite::Message;

const TXN: &str = "/etcdserverpb.KV/Txn";
/// The first of the two current values of 1 MB.
const LARGE: &str = "large/0";
const PAUSE: Duration = Duration::from_millis(100);
/// What a slow reader takes after each pause.
const SLOW_BYTES: usize = 25_000;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Asker {
    /// A thousand at once on a websocket, each of which returns 1 MB. Followers relay them.
    FailingSwaps,
    /// Ten transactions at once, each of a small put and a range of 2 MB.
    RangesInWrites,
    /// Five transactions at once, each of which reads 15 MB at an old revision.
    OldRanges,
    /// Lists that are read at 250 KB/s.
    SlowReaders,
}

/// Writes the values that these clients ask for. Returns the revision of the old ones.
pub(crate) async fn prepare(cluster: &Cluster) -> i64 {
    let client = cluster.client().await;
    let old = || (0..15).map(|number| format!("old/{number}"));
    for key in old().chain([LARGE.to_owned(), "large/1".to_owned()]) {
        client.put(key, vec![7; 1_000_000]).await.expect("a put");
    }
    let revision = client.get("none").await.expect("a get").revision;
    for key in old() {
        client.put(key, "new").await.expect("a put");
    }
    revision.cast_signed()
}

/// Gets one large value by gRPC.
pub(crate) async fn get_large(address: &str, token: &str) -> Result<(), String> {
    let get = async {
        let node = Grpc::try_connect(address, &Security::Clear).await?.with("token", token);
        let request = RangeRequest { key: LARGE.into(), ..Default::default() };
        node.unhindered().try_start(RANGE, &request)?.message().await
    };
    get.await.map(drop).map_err(|(code, text)| format!("a large get: code {code}: {text}"))
}

/// What all such clients of a run share.
pub(crate) struct Asking<'a> {
    pub(crate) token: &'a str,
    pub(crate) old_revision: i64,
    pub(crate) received_bytes: Cell<usize>,
}

impl Asker {
    /// Each kind, and how many connections it opens to each node of 256 MiB.
    pub(crate) const ALL: [(Self, usize); 4] = [
        (Self::FailingSwaps, 2),
        (Self::RangesInWrites, 36),
        (Self::OldRanges, 14),
        (Self::SlowReaders, 12),
    ];
}

impl Asking<'_> {
    /// Runs this many clients for ever.
    pub(crate) async fn run(&self, asker: Asker, address: &str, connections: usize) {
        let client = async |_| loop {
            self.connect(asker, address).await;
            sleep(PAUSE).await;
        };
        join_all((0..connections).map(client)).await;
    }

    /// Asks once on a new connection. `None` means that this has failed.
    async fn connect(&self, asker: Asker, address: &str) -> Option<()> {
        let grpc = async || {
            Some(Grpc::try_connect(address, &Security::Clear).await.ok()?.with("token", self.token))
        };
        let read = |range| RequestOp { request_range: Some(range), ..Default::default() };
        match asker {
            Asker::FailingSwaps => self.swap(address).await,
            Asker::RangesInWrites => {
                let put =
                    RequestOp { request_put: Some(entry("hog/small", 1)), ..Default::default() };
                self.transact(&grpc().await?, vec![put, read(folder("large"))], 10).await
            }
            Asker::OldRanges => {
                let old = RangeRequest { revision: self.old_revision, ..folder("old") };
                self.transact(&grpc().await?, vec![read(old)], 5).await
            }
            Asker::SlowReaders => self.read_slowly(&grpc().await?).await,
        }
    }

    fn count(&self, bytes: usize) {
        self.received_bytes.update(|sum| sum + bytes);
    }

    async fn swap(&self, address: &str) -> Option<()> {
        let token = Some(self.token.to_owned());
        let hello = Hello { session: Some(0), token, relay: Some(Relay::Always), client: None };
        let swap = CompareAndSwap { key: LARGE.into(), expect: Expect::Absent, value: None };
        let mut requests = vec![(0, Op::Hello(hello))];
        requests.extend((1..=1_000).map(|id| (id, Op::CompareAndSwap(swap.clone()))));
        let mut socket = Socket::connect(address).await.ok()?.inner;
        socket.send(Message::Binary(encoded(&requests))).await.ok()?;
        let mut answered = 0;
        while answered < 1_000 {
            let Message::Binary(frame) = socket.next().await?.ok()? else { continue };
            answered += Replies::new(&frame).flatten().filter(|reply| reply.id > 0).count();
            self.count(frame.len());
        }
        Some(())
    }

    async fn transact(&self, node: &Grpc, success: Vec<RequestOp>, count: usize) -> Option<()> {
        let txn = TxnRequest { success, ..Default::default() };
        let call = async |_| self.read(node, TXN, &txn, usize::MAX).await;
        join_all((0..count).map(call)).await.into_iter().collect()
    }

    async fn read_slowly(&self, node: &Grpc) -> Option<()> {
        self.read(node, RANGE, &folder("large"), SLOW_BYTES).await
    }

    /// Reads an answer without keeping it, and pauses after each `burst_bytes`.
    async fn read(
        &self,
        node: &Grpc,
        method: &str,
        request: &impl prost::Message,
        burst_bytes: usize,
    ) -> Option<()> {
        let mut call = node.try_start(method, request).ok()?;
        let (mut body, mut unpaused) = ((&mut call.head).await.ok()?.into_body(), 0);
        while let Some(piece) = body.data().await.transpose().ok()? {
            self.count(piece.len());
            unpaused += piece.len();
            while unpaused >= burst_bytes {
                unpaused -= burst_bytes;
                sleep(PAUSE).await;
            }
            body.flow_control().release_capacity(piece.len()).ok()?;
        }
        Some(())
    }
}

fn folder(name: &str) -> RangeRequest {
    let (key, range_end) = (format!("{name}/").into(), format!("{name}0").into());
    RangeRequest { key, range_end, ..Default::default() }
}
