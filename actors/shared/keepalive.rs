//! Connections whose other end went without a word: its host lost power, or the network between
//! went away. Left to itself, TCP takes minutes to notice, and as long again to go on after the
//! network is back. Progress however slow keeps a connection.

use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// What another node was sent is to be acknowledged within this time.
const UNACKNOWLEDGED: Duration = Duration::from_secs(5);
/// The looks after an idle connection that may be in vain before it ends.
const LOOKS: u32 = 3;

/// Has the kernel end a connection whose other end is gone, be it idle or not. It also ends one
/// whose other end is there and takes nothing, which no task of ours can see: a client may do so for
/// `patience`.
pub(crate) fn watch(stream: &TcpStream, patience: Option<Duration>) {
    let socket = SockRef::from(stream);
    let time = patience.unwrap_or(UNACKNOWLEDGED);
    let mut set = socket.set_tcp_keepalive(&looks(time));
    if cfg!(target_os = "linux") {
        set = set.and_then(|()| limit(&socket, time));
    }
    if let Err(error) = set {
        log::debug!("tcp: a dead connection is noticed late: {error}");
    }
}

/// Looks after an idle connection that are over, all of them, within that time. Once it is over,
/// Linux ends the connection if the last look was in vain, however few there were: the limit on
/// what is unacknowledged overrides their number (tcp(7), `TCP_USER_TIMEOUT`).
fn looks(time: Duration) -> TcpKeepalive {
    // The system takes whole seconds.
    let between = Duration::from_secs((time / (LOOKS + 2)).as_secs().max(1));
    let first = time.saturating_sub(between * LOOKS).max(between);
    TcpKeepalive::new().with_time(first).with_interval(between).with_retries(LOOKS)
}

#[cfg(target_os = "linux")]
fn limit(socket: &SockRef<'_>, time: Duration) -> std::io::Result<()> {
    socket.set_tcp_user_timeout(Some(time))
}

#[cfg(not(target_os = "linux"))]
fn limit(_: &SockRef<'_>, _: Duration) -> std::io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When the system looks after an idle connection, and when it ends it.
    async fn watched(patience: Option<Duration>) -> (Vec<Duration>, Duration) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialled = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        watch(&dialled, patience);
        let socket = SockRef::from(&dialled);
        assert!(socket.keepalive().unwrap());
        let first = socket.tcp_keepalive_time().unwrap();
        let between = socket.tcp_keepalive_interval().unwrap();
        let looks = (0..socket.tcp_keepalive_retries().unwrap()).map(|n| first + between * n);
        #[cfg(target_os = "linux")]
        let end = socket.tcp_user_timeout().unwrap().unwrap();
        #[cfg(not(target_os = "linux"))]
        let end = first + between * LOOKS;
        (looks.collect(), end)
    }

    #[actix_rt::test]
    async fn a_connection_whose_other_end_is_gone_is_ended_in_seconds_and_not_by_one_lost_look() {
        let seconds = |all: [u64; 3]| all.map(Duration::from_secs).to_vec();
        assert_eq!(watched(None).await, (seconds([2, 3, 4]), Duration::from_secs(5)));
        for patience in [30, 7, 5].map(Duration::from_secs) {
            let (looks, end) = watched(Some(patience)).await;
            assert_eq!((looks.len(), end), (3, patience));
            assert!(looks.iter().all(|look| *look < end), "{looks:?} of {end:?}");
        }
    }
}
