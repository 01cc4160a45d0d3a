//! How client connections are closed.

use futures_util::{SinkExt, StreamExt};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;

use super::*;

/// If its close frame is not answered, a browser reports code 1006, an unclean close.
#[tokio::test]
async fn a_clients_close_frame_is_answered_with_its_code() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    let url = format!("ws://{}/v1/session", cluster.addresses[&1]);
    for code in [None, Some(1000), Some(1001), Some(4321)] {
        let (mut socket, _) = tokio_tungstenite::connect_async(&url).await.unwrap();
        let goodbye = code.map(|code: u16| CloseFrame { code: code.into(), reason: "done".into() });
        socket.send(Message::Close(goodbye)).await.unwrap();
        let answer = tokio::time::timeout(TIMEOUT, socket.next()).await.unwrap();
        let Some(Ok(Message::Close(answer))) = answer else { panic!("{code:?}: {answer:?}") };
        assert_eq!(answer.map(|answer| u16::from(answer.code)), code);
        let end = tokio::time::timeout(TIMEOUT, socket.next()).await.unwrap();
        assert!(end.is_none(), "{end:?}");
    }
}
