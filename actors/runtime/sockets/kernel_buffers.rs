//! Bounds and measures the bytes that wait in the kernel's sockets. cgroups of version 2 charge them
//! to the process, and by default each socket may take several MiB.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use tokio::net::TcpStream;

/// Makes the kernel take no more from the node while this many bytes are unsent (`tcp_notsent_lowat`
/// in the kernel's networking/ip-sysctl). Bytes in flight do not count, so a distant reader is not
/// slowed.
pub fn limit_unsent(stream: &TcpStream, bytes: u32) {
    #[cfg(target_os = "linux")]
    if let Err(error) = socket2::SockRef::from(stream).set_tcp_notsent_lowat(bytes) {
        log::debug!("tcp: cannot limit the unsent bytes: {error}");
    }
    #[cfg(not(target_os = "linux"))]
    let _ = (stream, bytes);
}

/// How many bytes wait in the sockets to each address, in both directions. Empty outside Linux. The
/// kernel walks through all sockets for this, so it is not for every measurement.
pub(crate) fn by_other_end() -> HashMap<SocketAddr, u64> {
    let mut queued = HashMap::new();
    for path in ["/proc/self/net/tcp", "/proc/self/net/tcp6"] {
        let table = std::fs::read_to_string(path).unwrap_or_default();
        for (address, bytes) in table.lines().filter_map(parse) {
            *queued.entry(address).or_default() += bytes;
        }
    }
    queued
}

/// The address as [`by_other_end`] has it.
pub(crate) fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Parses a socket's line (the kernel's networking/proc_net_tcp). An address is printed as words of
/// 32 bits, in the machine's byte order.
fn parse(line: &str) -> Option<(SocketAddr, u64)> {
    let mut fields = line.split_whitespace();
    let (host, port) = fields.nth(2)?.split_once(':')?;
    let (unsent, unread) = fields.nth(1)?.split_once(':')?;
    let hex = |digits| u32::from_str_radix(digits, 16).ok();
    let word = |at: usize| Some(hex(host.get(at..at + 8)?)?.to_ne_bytes());
    let bytes = (0..host.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ip = match <[u8; 4]>::try_from(&bytes[..]) {
        Ok(short) => IpAddr::from(short),
        Err(_) => IpAddr::from(<[u8; 16]>::try_from(&bytes[..]).ok()?),
    };
    let address = SocketAddr::new(ip, hex(port)?.try_into().ok()?);
    Some((canonical(address), u64::from(hex(unsent)?) + u64::from(hex(unread)?)))
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use tokio::io::AsyncWriteExt;
    use tokio::time::{Duration, timeout};

    use super::*;

    #[actix_rt::test]
    async fn little_waits_in_the_kernel_for_a_reader_that_stalls() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _reader = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let (mut socket, from) = listener.accept().await.unwrap();
        limit_unsent(&socket, 64 << 10);
        let bytes = vec![0; 32 << 20];
        timeout(Duration::from_millis(300), socket.write_all(&bytes)).await.unwrap_err();
        let queued = by_other_end()[&from];
        assert!((32 << 10..256 << 10).contains(&queued), "{queued}");
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn addresses_of_both_families_are_read() {
        let of = |host| parse(&format!("3: {host}:0050 {host}:1BBD 01 00000010:00000002 00:0"));
        let found = |address: &str| Some((address.parse().unwrap(), 18));
        assert_eq!(of("0100007F"), found("127.0.0.1:7101"));
        assert_eq!(of("0000000000000000FFFF00000100007F"), found("127.0.0.1:7101"));
        assert_eq!(of("00000000000000000000000001000000"), found("[::1]:7101"));
        assert_eq!(parse("sl local_address rem_address st tx_queue rx_queue"), None);
    }
}
