//! Detects connections whose other end has vanished, after a power loss or a network failure. By
//! default TCP takes minutes to notice, and as long again to recover. A connection that makes any
//! progress is kept.

use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

/// The time within which a peer must acknowledge sent data.
const UNACKNOWLEDGED: Duration = Duration::from_secs(5);
/// How many keepalive probes may go unanswered before an idle connection is closed.
const PROBES: u32 = 3;

/// Makes the kernel close a dead connection, whether idle or busy. The kernel also closes it if the
/// other end stops reading, which the tasks cannot detect. For a client's connection, `max_wait` is
/// the timeout.
pub fn watch(stream: &TcpStream, max_wait: Option<Duration>) {
    let socket = SockRef::from(stream);
    let time = max_wait.unwrap_or(UNACKNOWLEDGED);
    let mut set = socket.set_tcp_keepalive(&probes(time));
    if cfg!(target_os = "linux") {
        set = set.and_then(|()| limit(&socket, time));
    }
    if let Err(error) = set {
        log::debug!("tcp: cannot set keepalive, so a dead connection is noticed late: {error}");
    }
}

/// Schedules all keepalive probes within `time`. After that time Linux closes the connection if the
/// last probe was unanswered, no matter how few were sent (tcp(7), `TCP_USER_TIMEOUT`).
fn probes(time: Duration) -> TcpKeepalive {
    // The operating system accepts only whole seconds.
    let between = Duration::from_secs((time / (PROBES + 2)).as_secs().max(1));
    let first = time.saturating_sub(between * PROBES).max(between);
    TcpKeepalive::new().with_time(first).with_interval(between).with_retries(PROBES)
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

    /// The times of the keepalive probes, and the time at which the connection is closed.
    async fn watched(max_wait: Option<Duration>) -> (Vec<Duration>, Duration) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let dialled = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        watch(&dialled, max_wait);
        let socket = SockRef::from(&dialled);
        assert!(socket.keepalive().unwrap());
        let first = socket.tcp_keepalive_time().unwrap();
        let between = socket.tcp_keepalive_interval().unwrap();
        let probes = (0..socket.tcp_keepalive_retries().unwrap()).map(|n| first + between * n);
        #[cfg(target_os = "linux")]
        let end = socket.tcp_user_timeout().unwrap().unwrap();
        #[cfg(not(target_os = "linux"))]
        let end = first + between * PROBES;
        (probes.collect(), end)
    }

    #[actix_rt::test]
    async fn a_connection_whose_other_end_is_gone_is_ended_in_seconds_and_not_by_one_lost_look() {
        let seconds = |all: [u64; 3]| all.map(Duration::from_secs).to_vec();
        assert_eq!(watched(None).await, (seconds([2, 3, 4]), Duration::from_secs(5)));
        for max_wait in [30, 7, 5].map(Duration::from_secs) {
            let (probes, end) = watched(Some(max_wait)).await;
            assert_eq!((probes.len(), end), (3, max_wait));
            assert!(probes.iter().all(|probe| *probe < end), "{probes:?} of {end:?}");
        }
    }
}
