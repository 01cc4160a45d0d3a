//! The connection, frame by frame (RFC 9113).

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use quorate_harness::Cluster;
use rustix::process::Signal;

use super::client::{Grpc, TIMEOUT};
use crate::etcd::{Gateway, quorate, start};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const CONTINUATION: u8 = 9;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;
const NO_ERROR: [u8; 4] = [0; 4];
const REFUSED_STREAM: [u8; 4] = [0, 0, 0, 7];
const CANCEL: [u8; 4] = [0, 0, 0, 8];
const ENHANCE_YOUR_CALM: [u8; 4] = [0, 0, 0, 11];
/// `POST`, `http` and `/` from the static table of headers.
const REQUEST: &[u8] = &[0x83, 0x86, 0x84];
const FEW_STREAMS: &str = "[limits]\nwatches = 2\nwatches_per_session = 2\nhttp_requests = 2\n";

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

fn send(cluster: &Cluster, bytes: &[u8]) -> TcpStream {
    let mut socket = TcpStream::connect(cluster.endpoint(1)).unwrap();
    socket.set_nodelay(true).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(bytes).unwrap();
    socket
}

fn connect(cluster: &Cluster, frames: impl IntoIterator<Item = Vec<u8>>) -> TcpStream {
    let frames: Vec<u8> = frames.into_iter().flatten().collect();
    send(cluster, &[PREFACE, &frame(SETTINGS, 0, 0, &[]), &frames].concat())
}

/// The payload of the next frame of this kind.
fn next(socket: &mut TcpStream, kind: u8) -> Vec<u8> {
    loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).unwrap();
        let mut payload = vec![0; u16::from_be_bytes([head[1], head[2]]).into()];
        socket.read_exact(&mut payload).unwrap();
        if head[3] == kind {
            return payload;
        }
    }
}

fn until_closed(mut socket: TcpStream) -> Vec<u8> {
    let mut bytes = Vec::new();
    if let Err(error) = socket.read_to_end(&mut bytes) {
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
    }
    bytes
}

#[test]
fn the_invalid_authorities_of_etcds_go_clients_are_accepted() {
    let cluster = start(1, "");
    let before = b"\x83\x86\x04\x20/etcdserverpb.Maintenance/Status";
    let after = b"\x0f\x10\x10application/grpc";
    let long = [&b"\x41\x7f\x49#"[..], &[b'a'; 199]].concat();
    // `https://www.example.com`, from RFC 7541 C.6.1.
    let coded = b"\x41\x91\x9d\x29\xad\x17\x18\x63\xc7\x8f\x0b\x97\xc8\xe9\xae\x82\xae\x43\xd3";
    let from_table = b"\xbe";
    let authorities: [&[u8]; 4] = [b"\x41\x0ahttp://a:1", from_table, coded, &long];
    let mut socket = connect(&cluster, []);
    for (stream, authority) in (1..).step_by(2).zip(authorities) {
        let head = frame(HEADERS, END_HEADERS, stream, &[&before[..], authority, after].concat());
        for byte in [head, frame(DATA, END_STREAM, stream, &[0; 5])].concat() {
            socket.write_all(&[byte]).unwrap();
        }
        assert!(!next(&mut socket, DATA).is_empty());
    }
}

#[test]
fn a_list_of_addresses_is_accepted_as_the_authority_wherever_it_is() {
    let cluster = start(1, "");
    let path = b"\x04\x20/etcdserverpb.Maintenance/Status";
    let list = b"\x40\x0a:authority\x0fa:1,b:22,c:333/";
    let rest = b"\x83\x86\x0f\x10\x10application/grpc";
    let padded_with_priority = [&[2, 0, 0, 0, 0, 16][..], path, list, rest, &[0, 0]].concat();
    let head = frame(HEADERS, END_HEADERS | 0x28, 1, &padded_with_priority);
    let mut socket = connect(&cluster, [head, frame(DATA, END_STREAM, 1, &[0; 5])]);
    assert!(!next(&mut socket, DATA).is_empty());
}

#[test]
fn the_authority_may_be_empty() {
    let cluster = start(1, "");
    let path = b"\x04\x20/etcdserverpb.Maintenance/Status";
    let rest = b"\x83\x86\x0f\x10\x10application/grpc";
    let mut socket = connect(&cluster, []);
    // From the static table, spelt out, and then from the client's table.
    let authorities: [&[u8]; 3] = [b"\x81", b"\x40\x0a:authority\x00", b"\xbe"];
    for (stream, authority) in (1..).step_by(2).zip(authorities) {
        let head = frame(HEADERS, END_HEADERS, stream, &[&path[..], authority, rest].concat());
        socket.write_all(&[head, frame(DATA, END_STREAM, stream, &[0; 5])].concat()).unwrap();
        assert!(!next(&mut socket, DATA).is_empty());
    }
}

#[test]
fn the_first_bytes_may_arrive_one_by_one() {
    let cluster = start(1, "");
    let mut grpc = send(&cluster, b"P");
    let mut http = send(&cluster, b"P");
    // The node has read both first bytes by the time it answers a later connection.
    Gateway::at(cluster.endpoint(1)).wait_until_healthy();
    grpc.write_all(&PREFACE[1..]).unwrap();
    assert!(!next(&mut grpc, SETTINGS).is_empty());
    let rest = "OST /v3/lease/leases HTTP/1.1\r\nhost: etcd\r\nconnection: close\r\n\r\n";
    http.write_all(rest.as_bytes()).unwrap();
    assert!(until_closed(http).starts_with(b"HTTP/1.1 200"));
}

#[tokio::test]
async fn there_is_no_grpc_if_the_api_is_off() {
    let cluster = Cluster::start(quorate(), 1, "[etcd]\nenabled = false\n");
    cluster.leader().await;
    assert!(until_closed(connect(&cluster, [])).starts_with(b"HTTP/1.1 400"));
}

#[test]
fn a_client_may_ping_as_often_as_it_likes_and_a_stop_sends_goaway() {
    let cluster = start(1, "");
    let mut socket = connect(&cluster, (0..100).map(|number| frame(PING, 0, 0, &[number; 8])));
    while next(&mut socket, PING) != [99; 8] {}
    cluster.signal(1, Signal::TERM);
    assert_eq!(next(&mut socket, GOAWAY)[4..8], NO_ERROR);
}

#[tokio::test]
async fn a_silent_connection_is_closed_and_an_idle_one_that_answers_pings_is_not() {
    let cluster = start(1, "");
    let idle = Grpc::at(cluster.endpoint(1)).await;
    let partial = [0, 2, 10, PREFACE.len()].map(|count| send(&cluster, &PREFACE[..count]));
    let complete = connect(&cluster, []);
    for socket in partial.into_iter().chain([complete]) {
        tokio::task::spawn_blocking(|| until_closed(socket)).await.unwrap();
    }
    idle.put("a", 1).await.unwrap();
}

#[test]
fn streams_beyond_the_announced_number_are_refused() {
    let cluster = start(1, FEW_STREAMS);
    let calls = (0..30).map(|number| frame(HEADERS, END_HEADERS, 2 * number + 1, REQUEST));
    assert_eq!(next(&mut connect(&cluster, calls), RST_STREAM), REFUSED_STREAM);
}

#[test]
fn a_flood_of_resets_or_of_header_frames_ends_the_connection() {
    let cluster = start(1, FEW_STREAMS);
    let resets = (1..200).step_by(2).flat_map(|stream| {
        [frame(HEADERS, END_HEADERS, stream, REQUEST), frame(RST_STREAM, 0, stream, &CANCEL)]
    });
    let endless = [frame(HEADERS, 0, 1, REQUEST), frame(CONTINUATION, 0, 1, &[]).repeat(100)];
    for mut socket in [connect(&cluster, resets), connect(&cluster, endless)] {
        assert_eq!(next(&mut socket, GOAWAY)[4..8], ENHANCE_YOUR_CALM);
    }
    Gateway::at(cluster.endpoint(1)).wait_until_healthy();
}
