//! Frames that the project's own clients never send, and other libraries do.

use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

use super::*;

/// The next message that `pick` accepts.
async fn first<T>(socket: &mut Socket, pick: impl Fn(Message) -> Option<T>) -> T {
    let search = async {
        loop {
            if let Some(found) = pick(socket.inner.next().await.unwrap().unwrap()) {
                return found;
            }
        }
    };
    tokio::time::timeout(TIMEOUT, search).await.unwrap()
}

#[tokio::test]
async fn an_empty_array_stands_for_no_arguments() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    socket.inner.send(Message::binary(&b"\x92\x01\x81\xa4ping\x90"[..])).await.unwrap();
    socket.reply(1).await.unwrap();
}

#[tokio::test]
async fn the_last_of_many_pings_is_answered() {
    let cluster = Cluster::start(quorate(), 1, "");
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    for number in 1..=20 {
        socket.inner.feed(Message::Ping(vec![number].into())).await.unwrap();
    }
    socket.inner.flush().await.unwrap();
    first(&mut socket, |message| (message == Message::Pong(vec![20].into())).then_some(())).await;
}

#[tokio::test]
async fn a_message_that_is_too_long_in_fragments_gets_the_same_code() {
    let limits = "[limits]\nkey_bytes = 100\nvalue_bytes = 1_000\nrequest_bytes = 70_000\n";
    let cluster = Cluster::start(quorate(), 1, limits);
    let (mut socket, _) = at_leader(&cluster, &[1]).await;
    // The last byte is too much, so that the node leaves nothing unread.
    for (kind, bytes) in [(Data::Binary, 140_000), (Data::Continue, 140_000), (Data::Continue, 1)] {
        let fragment = Frame::message(vec![0; bytes], OpCode::Data(kind), false);
        socket.inner.send(Message::Frame(fragment)).await.unwrap();
    }
    let close = |message| if let Message::Close(close) = message { close } else { None };
    assert_eq!(u16::from(first(&mut socket, close).await.code), 1009);
}
