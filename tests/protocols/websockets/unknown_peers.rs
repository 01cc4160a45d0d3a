//! Peers that are not members. They are accepted, because this node's membership may be out of
//! date. Their number is limited, because any program that reaches the peer address can pose as
//! one.

use std::assert_matches;

use quorate_actors::node_status::level_exchange::{HEADER, LEVEL};
use quorate_actors::peer_actor::handshake::{nonce, prove};
use quorate_client::Safety;
use quorate_core::wire::forward::{Encoder, FORWARD_PATH, Request};
use quorate_core::wire::peer::{
    Handshake, PICTURE_PATH, PROTOCOL_VERSION, PeerHello, Prover, RAFT_PATH, Refused, RefusedWhy,
    SNAPSHOT_PATH, decode_handshake, encode_handshake,
};
use quorate_harness::free_addresses;
use quorate_protocol::types::{ClusterId, NodeId};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream, accept_async, connect_async};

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
    let guest = dial(cluster, RAFT_PATH, Some(LEVEL)).await;
    shake_hands(guest, hello(cluster, 1, from, address)).await
}

/// Opens a websocket to node 1, as a peer of this level.
async fn dial(cluster: &Cluster, path: &str, level: Option<u64>) -> Guest {
    let url = format!("ws://{}{path}", cluster.addresses_of(1).0);
    let mut request = url.into_client_request().unwrap();
    if let Some(level) = level {
        request.headers_mut().insert(HEADER, level.into());
    }
    let (guest, answer) = connect_async(request).await.unwrap();
    assert_eq!(answer.headers()[HEADER], LEVEL.to_string());
    guest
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

const TOO_OLD: &str = "upgrade node 9 to 0.9.0 first, or stop all nodes and start them all";

#[tokio::test]
async fn a_peer_before_0_9_0_is_refused_on_every_kind_of_connection() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (_socket, _) = at_leader(&cluster, &[1]).await;
    let nobody = free_addresses(1).remove(0);
    for path in [RAFT_PATH, SNAPSHOT_PATH, FORWARD_PATH, PICTURE_PATH] {
        for (level, is_refused) in [(None, true), (Some(5), true), (Some(6), false)] {
            let guest = dial(&cluster, path, level).await;
            let refusal = shake_hands(guest, hello(&cluster, 1, 9, &nobody)).await.err();
            assert_eq!(refusal.map(|it| it.contains(TOO_OLD)), is_refused.then_some(true));
        }
    }
    wait_for("a warning", TIMEOUT, async || cluster.log(1).contains(TOO_OLD).then_some(())).await;
}

#[tokio::test]
async fn a_dialled_peer_before_0_9_0_gets_a_refusal_and_cannot_halt_the_node() {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let (_socket, _) = at_leader(&cluster, &[1]).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let _guest = introduce(&cluster, 9, &address).await.unwrap();
    let removed = Handshake::Refused(Refused { why: RefusedWhy::Removed, reason: "gone".into() });
    wait_for("a warning", TIMEOUT, async || {
        let (stream, _) = timeout(TIMEOUT, listener.accept()).await.unwrap().unwrap();
        // The node gives up an attempt if this test is slow.
        let mut old = accept_async(stream).await.ok()?;
        let first = decode_handshake(&old.next().await?.ok()?.into_data()).unwrap();
        assert_matches!(first, Handshake::Refused(it) if it.reason.contains(TOO_OLD));
        drop(old.send(Message::Binary(encode_handshake(&removed))).await);
        cluster.log(1).contains(TOO_OLD).then_some(())
    })
    .await;
    assert!(cluster.is_running(1));
    cluster.client().await.put("key", "value").await.unwrap();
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

#[tokio::test]
async fn a_removed_member_can_forward_nothing_on_a_connection_that_it_already_has() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    let [peer, clients] = <[String; 2]>::try_from(free_addresses(2)).unwrap();
    client.add_member(NodeId(9), &peer, clients).await.unwrap();
    let lane = dial(&cluster, FORWARD_PATH, Some(LEVEL)).await;
    let mut lane = shake_hands(lane, hello(&cluster, 1, 9, &peer)).await.unwrap();
    let mut encoder = Encoder::default();
    let mut is_answered = async || {
        let request = encoder.requests(&[(1, Request::Status)]).remove(0);
        drop(lane.send(Message::Binary(request)).await);
        loop {
            match timeout(TIMEOUT, lane.next()).await.unwrap() {
                Some(Ok(Message::Ping(_))) => {}
                other => return matches!(other, Some(Ok(Message::Binary(_)))),
            }
        }
    };
    assert!(is_answered().await);
    client.remove_member(NodeId(9), Safety::Forced).await.unwrap();
    wait_for("the connection's end", TIMEOUT, async || (!is_answered().await).then_some(())).await;
}
