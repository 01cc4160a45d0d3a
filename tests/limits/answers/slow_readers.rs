//! A slow reader delays only itself.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use quorate_etcd::messages::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, RangeRequest, RangeResponse,
};
use quorate_harness::grpc::{self, RANGE, all_keys};
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{
    self as wire, KeyRange, LeaseOp, Op, Success, decode_success,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::case::Tally;
use super::*;

/// A slow link passes a piece after each pause. So a list takes four minutes, which is longer than the
/// test waits for the other client, and a node never sees a reader stall.
const PIECE_BYTES: usize = 8 << 10;
const PAUSE: Duration = Duration::from_millis(250);

#[derive(Default)]
struct Links {
    are_fast: AtomicBool,
    /// What each pause takes beyond [`PAUSE`].
    longer_by: Duration,
    /// How many have passed more than a handshake.
    begun: AtomicUsize,
}

/// Returns an address whose connections lead to `node`, and are slow on the way back.
async fn slow_way_to(node: &str, links: &Arc<Links>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (node, links) = (node.parse().unwrap(), Arc::clone(links));
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let socket = TcpSocket::new_v4().unwrap();
            socket.set_recv_buffer_size(64 << 10).unwrap();
            tokio::spawn(relay(client, socket.connect(node).await.unwrap(), Arc::clone(&links)));
        }
    });
    address
}

async fn relay(mut client: TcpStream, mut node: TcpStream, links: Arc<Links>) {
    client.set_nodelay(true).and(node.set_nodelay(true)).unwrap();
    let ((mut from_client, mut to_client), (mut from_node, mut to_node)) =
        (client.split(), node.split());
    let back = async {
        let (mut piece, mut passed) = (vec![0; PIECE_BYTES], 0);
        while let Ok(bytes @ 1..) = from_node.read(&mut piece).await
            && to_client.write_all(&piece[..bytes]).await.is_ok()
        {
            if passed < PIECE_BYTES && passed + bytes >= PIECE_BYTES {
                links.begun.fetch_add(1, Relaxed);
            }
            passed += bytes;
            if !links.are_fast.load(Relaxed) {
                sleep(PAUSE + links.longer_by).await;
            }
        }
    };
    tokio::select! {
        _ = copy(&mut from_client, &mut to_node) => {}
        () = back => {}
    }
}

/// Runs the clients of cases until each has all its answers.
async fn read(cases: &[Case], store: &Store, address: &str) {
    let tally = Tally::default();
    let clients = cases.iter().flat_map(|case| (0..case.connections).map(move |it| (case, it)));
    let clients = clients.map(|(case, number)| case.client(store, address, number, &tally));
    drop(try_join_all(clients).await.unwrap());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_slow_reader_delays_only_itself() {
    use Protocol::{Grpc, Http, Json, Native};
    let store = Store::start(Values::Distinct, 1).await;
    let case = |(protocol, call, connections, mebibytes)| {
        fixed(
            Row { protocol, call, values: Values::Distinct },
            Place::Leader,
            connections,
            mebibytes,
        )
    };
    let slow = [
        (Grpc, Call::LongRange, 12, 1),
        (Grpc, Call::LongReadTxn, 2, 1),
        (Json, Call::LongRange, 2, 1),
        (Native, Call::Range, 2, 16),
    ];
    let slow = slow.map(case);
    let modest = [Native, Grpc, Json, Http].map(|protocol| (protocol, Call::Get));
    let modest = modest.into_iter().chain([(Http, Call::Range), (Grpc, Call::WriteTxn)]);
    let modest = modest.chain([(Grpc, Call::LongRange), (Grpc, Call::LongReadTxn)]);
    let modest: Vec<_> = modest.map(|(protocol, call)| case((protocol, call, 1, 1))).collect();
    let (links, node) = (Arc::<Links>::default(), store.cluster.endpoint(1));
    let slow_address = slow_way_to(node, &links).await;
    let beside = async {
        let count: usize = slow.iter().map(|case| case.connections).sum();
        let have_begun = async || (links.begun.load(Relaxed) >= count).then_some(());
        wait_for("start of every slow reader's answer", TIMEOUT, have_begun).await;
        timeout(TIMEOUT, read(&modest, &store, node)).await.expect("answers beside slow readers");
        links.are_fast.store(true, Relaxed);
    };
    let both = async { tokio::join!(read(&slow, &store, &slow_address), beside) };
    timeout(3 * TIMEOUT, both).await.expect("the slow readers' answers");
}

/// Fills the room for long lists with readers of the keys before `c`. They take minutes for these
/// 3 MB, and leave when the result is dropped.
async fn fill_the_room_for_lists(cluster: &Cluster) -> JoinSet<()> {
    let links = Arc::new(Links { longer_by: 3 * PAUSE, ..Links::default() });
    let address = slow_way_to(cluster.endpoint(1), &links).await;
    let mut readers = JoinSet::new();
    for _ in 0..60 {
        let reader = grpc::Grpc::at(&address).await;
        let list = RangeRequest { range_end: "c".into(), ..all_keys() };
        readers.spawn(async move { drop(reader.start(RANGE, &list).message().await) });
    }
    let is_full = async || {
        let top = cluster.quorate(&["top", "--json"]).success();
        let top: serde_json::Value = serde_json::from_str(&top).unwrap();
        let bytes = |part: &str| top["memory"][0][part].as_u64().unwrap();
        (bytes("replies_bytes") + (5 << 20) > bytes("allowance_bytes") / 2).then_some(())
    };
    wait_for("no room for lists", TIMEOUT, is_full).await;
    readers
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_list_that_waits_for_slow_readers_holds_up_only_the_writes_behind_it() {
    let settings = "[runtime]\nmemory_bytes = 268_435_456\n";
    let cluster = Setup::new(crate::quorate(), 1).more(settings).start();
    cluster.leader().await;
    let node = grpc::Grpc::at(cluster.endpoint(1)).await;
    let prefixes = ["a/", "b/", "c/", "d/"];
    for prefix in prefixes {
        let key = |number| format!("{:.<4000}", format!("{prefix}{number}"));
        join_all((0..250).map(async |it| node.put(&key(it), 1).await.unwrap())).await;
    }
    // Lists share long keys with the store, so only shorter ones make a list long.
    let key = |number| format!("{:.<250}", format!("b0{number}"));
    for first in (0..4_500).step_by(250) {
        join_all((first..first + 250).map(async |it| node.put(&key(it), 1).await.unwrap())).await;
    }
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), Some(0)).await;
    let grant = Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms: 600_000 });
    let Ok(Success::Lease(wire::Lease { lease, .. })) = socket.ask(1, grant).await else {
        panic!("no lease")
    };
    let slow_readers = fill_the_room_for_lists(&cluster).await;

    let put = Op::Put(wire::Put { key: "written".into(), ..Default::default() });
    let lists = prefixes.map(|it| Op::Range(wire::Range::of(KeyRange::prefix(it))));
    let success = lists.into_iter().chain([put.clone()]).collect();
    let listing = Op::Transaction(wire::Transaction { success, ..Default::default() });
    socket.send(&[(2, listing.clone()), (3, put.clone())]).await;
    let list = node.start(RANGE, &RangeRequest { range_end: "e".into(), ..all_keys() });
    timeout(TIMEOUT, socket.ask(4, Op::Ping)).await.expect("a ping beside the list").unwrap();
    socket.ask(5, Op::Lease(LeaseOp::KeepAlive(lease))).await.unwrap();
    let renewal = LeaseKeepAliveRequest { id: lease.cast_signed() };
    let mut renewals = node.start("/etcdserverpb.Lease/LeaseKeepAlive", &renewal);
    assert!(renewals.next::<LeaseKeepAliveResponse>().await.unwrap().ttl > 0);
    let get = Op::Get(wire::Get { key: "written".into(), ..Default::default() });
    let Ok(Success::Get { entry: None, revision: before, .. }) = socket.ask(6, get).await else {
        panic!("a write has not waited")
    };
    socket.send(&[(7, Op::Bye)]).await;
    let mut list = std::pin::pin!(list.only::<RangeResponse>());
    assert!(timeout(PAUSE, &mut list).await.is_err(), "the list by gRPC has not waited");

    drop(slow_readers);
    let first = decode_success(&listing, &socket.reply(2).await.unwrap()).unwrap();
    assert_matches!(first, Success::Transaction { revision, .. } if revision == before + 1);
    let second = decode_success(&put, &socket.reply(3).await.unwrap()).unwrap();
    assert_matches!(second, Success::Put { revision, .. } if revision == before + 2);
    socket.reply(7).await.unwrap();
    assert_eq!(list.await.unwrap().kvs.len(), 5_500);
}
