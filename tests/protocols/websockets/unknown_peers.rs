//! Peers that are not members. They are accepted, because this node's membership may be out of
//! date. Their number is limited, because any program that reaches the peer address can pose as
//! one.

use std::assert_matches;

use quorate_actors::peer_actor::handshake::{nonce, prove};
use quorate_actors::shared::node_status::level_exchange::{HEADER, LEVEL};
use quorate_core::wire::peer::{
    Handshake, PROTOCOL_VERSION, PeerHello, Prover, RAFT_PATH, decode_handshake, encode_handshake,
};
use quorate_harness::free_addresses;
use quorate_protocol::types::{ClusterId, NodeId};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, connect_async};

use super::*;

type Guest = WebSocketStream<MaybeTlsStream<TcpStream>>;

async fn hear(guest: &mut Guest) -> Handshake {
    match guest.next().await {
        Some(Ok(Message::Binary(bytes))) => decode_handshake(&bytes).unwrap(),
        other => panic!("{other:?}"),
    }
}

/// Connects as a guest with this address. The error is the reason for a refusal.
async fn introduce(cluster: &Cluster, from: u64, address: &str) -> Result<Guest, String> {
    let (guest, _) = connect_async(url(cluster, 1)).await.unwrap();
    shake_hands(guest, hello(cluster, 1, from, address)).await
}

fn url(cluster: &Cluster, id: u64) -> String {
    format!("ws://{}{RAFT_PATH}", cluster.addresses_of(id).0)
}

/// A number from the identity of a node's disk, if it has one.
fn identity(cluster: &Cluster, id: u64, key: &str) -> Option<u64> {
    let text = std::fs::read_to_string(cluster.data_dir(id).join("identity.toml")).ok()?;
    text.parse::<toml::Table>().unwrap()[key].as_integer().map(i64::cast_unsigned)
}

fn hello(cluster: &Cluster, to: u64, from: u64, address: &str) -> PeerHello {
    PeerHello {
        version: PROTOCOL_VERSION,
        cluster: cluster.name.clone(),
        cluster_id: ClusterId(identity(cluster, to, "cluster_id").unwrap()),
        from: NodeId(from),
        to: NodeId(to),
        incarnation: identity(cluster, from, "incarnation").unwrap_or(from),
        added: Default::default(),
        election_timeout_ms: 500,
        address: address.to_owned(),
        nonce: nonce(),
    }
}

async fn shake_hands(mut guest: Guest, hello: PeerHello) -> Result<Guest, String> {
    let say = |message: &Handshake| Message::Binary(encode_handshake(message));
    guest.send(say(&Handshake::Hello(hello.clone()))).await.unwrap();
    let challenge = match hear(&mut guest).await {
        Handshake::Challenge(challenge) => challenge,
        Handshake::Refused(refused) => return Err(refused.reason),
        other => panic!("{other:?}"),
    };
    let proof = prove(None, Prover::Dialler, &hello, &challenge);
    guest.send(say(&Handshake::Proof(proof))).await.unwrap();
    assert_matches!(hear(&mut guest).await, Handshake::Welcome);
    Ok(guest)
}

async fn is_dialled(listener: &TcpListener, within: Duration) -> bool {
    timeout(within, listener.accept()).await.is_ok()
}

#[tokio::test]
async fn a_guest_is_dialled_for_as_long_as_it_is_connected() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (_socket, _) = at_leader(&cluster, &[1]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let first = introduce(&cluster, 9, &address).await.unwrap();
    let second = introduce(&cluster, 9, &address).await.unwrap();
    drop(first);
    for _ in 0..5 {
        assert!(is_dialled(&listener, TIMEOUT).await, "it has a connection left");
    }
    drop(second);
    // Dial attempts are less than a second apart, so two quiet seconds mean that they have stopped.
    for _ in 0..10 {
        if !is_dialled(&listener, Duration::from_secs(2)).await {
            return;
        }
    }
    panic!("dialled for ever");
}

#[tokio::test]
async fn no_more_than_sixteen_guests_are_dialled_and_none_of_an_id_that_cannot_be() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (_socket, _) = at_leader(&cluster, &[1]).await;
    let nobody = free_addresses(1).remove(0);
    let mut guests = Vec::new();
    for id in 10..26 {
        guests.push(introduce(&cluster, id, &nobody).await.unwrap());
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let one_more = introduce(&cluster, 26, &address).await.unwrap();
    assert!(!is_dialled(&listener, Duration::from_secs(1)).await, "a seventeenth is dialled");
    drop(one_more);
    drop(guests.pop());
    wait_for("room for another guest", TIMEOUT, async || {
        let _again = introduce(&cluster, 26, &address).await.unwrap();
        is_dialled(&listener, Duration::from_secs(1)).await.then_some(())
    })
    .await;
    for id in [0, 65_536] {
        let refused = introduce(&cluster, id, &address).await.unwrap_err();
        assert!(refused.contains("node ids must be from 1 to 65535"), "{refused}");
    }
}

/// A node of an older version would stop at an entry that it cannot read.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn sessions_are_numbered_as_the_oldest_member_reads_it() {
    const DRAWN: u64 = 1 << 52;
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.settled().await;
    assert!(at_leader(&cluster, &[1, 2, 3]).await.1 >= DRAWN);
    cluster.kill(3);
    // A member that is down does not change how sessions are numbered, neither while the leader
    // catches up nor afterwards.
    for _ in 0..2 {
        assert!(at_leader(&cluster, &[1, 2]).await.1 >= DRAWN);
    }
    let nobody = free_addresses(1).remove(0);
    // Node 3 returns without a level header, like version 0.1.0, and is then upgraded.
    for upgraded in [false, true] {
        let mut third = Vec::new();
        for to in [1, 2] {
            let mut request = url(&cluster, to).into_client_request().unwrap();
            if upgraded {
                request.headers_mut().insert(HEADER, LEVEL.into());
            }
            let (guest, answer) = connect_async(request).await.unwrap();
            assert_eq!(answer.headers()[HEADER], LEVEL.to_string());
            third.push(shake_hands(guest, hello(&cluster, to, 3, &nobody)).await.unwrap());
        }
        // The node records the level only after it has sent its welcome.
        wait_for("a session of that level", TIMEOUT, async || {
            ((at_leader(&cluster, &[1, 2]).await.1 >= DRAWN) == upgraded).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn a_peer_that_learns_of_another_store_after_its_handshake_is_disconnected() {
    let cluster = Cluster::start(quorate(), 1, "");
    let own = cluster.client().await.status().await.unwrap().store;
    for (store, stays) in [(own, true), (own + 1, false)] {
        let mut guest = introduce(&cluster, 9, &free_addresses(1)[0]).await.unwrap();
        guest.send(Message::Ping(format!("store {store}").into())).await.unwrap();
        guest.send(Message::Ping("next".into())).await.unwrap();
        let answer = timeout(TIMEOUT, guest.next()).await.unwrap();
        assert_eq!(matches!(answer, Some(Ok(Message::Pong(_)))), stays, "{answer:?}");
    }
}
