//! A slow reader delays only itself.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::time::Duration;

use futures_util::future::try_join_all;
use quorate_harness::{TIMEOUT, wait_for};
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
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
                sleep(PAUSE).await;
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
