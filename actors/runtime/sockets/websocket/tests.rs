//! A websocket on a pipe in memory.

use std::assert_matches;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt};
use tokio::io::{AsyncWriteExt, DuplexStream, duplex};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;

use super::*;
use crate::runtime::sockets::pace::Pace;

const WHOLE: u8 = 0x82;
const FIRST: u8 = 0x02;
const MIDDLE: u8 = 0x00;
const LAST: u8 = 0x80;
const PING: u8 = 0x89;

/// A frame whose mask is zero.
fn frame(kind: u8, length: usize) -> Vec<u8> {
    let mut out = vec![kind];
    match length {
        0..126 => out.push(0x80 | u8::try_from(length).unwrap()),
        126..65_536 => {
            out.push(0x80 | 126);
            out.extend(u16::try_from(length).unwrap().to_be_bytes());
        }
        _ => {
            out.push(0x80 | 127);
            out.extend((length as u64).to_be_bytes());
        }
    }
    out.resize(out.len() + 4 + length, 0);
    out
}

/// The pipe holds `room` bytes, so no read is longer.
fn connected(early: &[u8], room: usize) -> (WebSocket, DuplexStream) {
    let (own, other) = duplex(room);
    (WebSocket::new(Rc::new(RefCell::new(own)), early, 100_000, None), other)
}

fn held(arriving: &Arriving) -> u64 {
    arriving.held.load(Ordering::Relaxed)
}

#[actix_rt::test]
async fn messages_of_every_size_arrive_however_they_are_cut() {
    let lengths = [0, 1, 125, 126, 65_535, 65_536, 300];
    let all: Vec<u8> = lengths.iter().flat_map(|length| frame(WHOLE, *length)).collect();
    for room in [3, 7, 1_000, all.len()] {
        let (mut socket, mut other) = connected(&all[..8], room);
        let read = async {
            for length in lengths {
                assert_eq!(socket.next_binary().await.unwrap().len(), length, "cut into {room}");
            }
        };
        tokio::join!(other.write_all(&all[8..]), read).0.unwrap();
        assert!(!socket.arrival.is_within_message());
        drop(other);
        assert_eq!(socket.next().await, Err(Ended::Gone));
    }
}

#[actix_rt::test]
async fn a_wrong_header_ends_the_input_at_once() {
    let terabyte = [&[WHOLE, 0xff][..], &(1u64 << 40).to_be_bytes(), &[0; 4]].concat();
    let long_ping = frame(PING, 126)[..8].to_vec();
    for (header, code) in [(terabyte, 1009), (long_ping, 1002), (frame(0x83, 0), 1002)] {
        let (mut socket, _other) = connected(&header, 1);
        assert_matches!(socket.next().await, Err(Ended::Refused(it, _)) if it == code);
    }
}

#[actix_rt::test]
async fn parts_are_keepalives_and_pings_do_not_prolong_a_message() {
    let (mut socket, mut other) = connected(&frame(FIRST, 10), 100);
    socket.arrival.pace = Pace::new(Duration::from_millis(100));
    assert_eq!(socket.next().await, Ok(Incoming::Part));
    let ping = async {
        for _ in 0..1_000 {
            other.write_all(&frame(PING, 125)).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let read = async {
        loop {
            if let Err(ended) = socket.next().await {
                return ended;
            }
        }
    };
    tokio::select! {
        ended = read => assert_matches!(ended, Ended::Refused(1001, _)),
        () = ping => panic!("the message is still awaited"),
    }
}

#[actix_rt::test]
async fn a_cancelled_write_is_completed_and_pieces_make_one_message() {
    let (socket, other) = connected(b"", 100);
    assert!(socket.sender.binary(&[1; 500]).now_or_never().is_none());
    let write = async {
        socket.sender.begin(Data::Binary, true, 140_000);
        socket.sender.feed(&[2; 70_000]).await.unwrap();
        socket.sender.feed(&[2; 70_000]).await.unwrap();
        socket.sender.close(Some(1001), &"é".repeat(100)).await;
    };
    let client = WebSocketStream::from_raw_socket(other, Role::Client, None).await;
    let ((), read) = tokio::join!(write, client.take(3).map(Result::unwrap).collect::<Vec<_>>());
    assert!(read[..2] == [Message::binary(vec![1; 500]), Message::binary(vec![2; 140_000])]);
    assert_matches!(&read[2], Message::Close(Some(it)) if it.reason == "é".repeat(61));
}

#[test]
fn what_is_not_whole_counts_together_until_it_is_or_its_connection_ends() {
    let arriving = Arriving::new(250_000);
    let connection = || Arrival::new(1 << 20, Some(arriving.clone()));
    let large = frame(WHOLE, 100_000);
    let (begin, rest) = large.split_at(500);
    let (mut one, mut two) = (connection(), connection());
    assert_eq!(one.pass(begin), Ok(()));
    assert_eq!(two.pass(begin), Ok(()));
    assert_matches!(connection().pass(begin), Err(Ended::Refused(1013, _)));
    assert_eq!(connection().pass(&frame(WHOLE, 60_000)), Ok(()));
    let short_fragments = [frame(FIRST, 40_000), frame(MIDDLE, 40_000)].concat();
    assert_matches!(connection().pass(&short_fragments), Err(Ended::Refused(1013, _)));
    drop(two);
    // Neither a complete fragment nor a ping between fragments ends the message.
    let mut three = connection();
    assert_eq!(three.pass(&[frame(FIRST, 100_000), frame(PING, 0)].concat()), Ok(()));
    assert_eq!(held(&arriving), 200_000);
    assert_eq!(one.pass(rest), Ok(()));
    assert_eq!(held(&arriving), 100_000);
    assert_eq!(three.pass(&frame(LAST, 0)), Ok(()));
    assert_eq!(held(&arriving), 0);
}

#[test]
fn the_limit_is_on_all_fragments_of_a_message_together() {
    let mut arrival = Arrival::new(120, None);
    let frames = [(FIRST, true), (PING, true), (LAST, false), (FIRST, true), (MIDDLE, true)];
    for (kind, is_within) in frames {
        assert_eq!(arrival.pass(&frame(kind, 60)), Ok(()));
        assert_eq!(arrival.is_within_message(), is_within);
    }
    let why = "a message of 180 bytes; the limit is 120".to_owned();
    assert_eq!(arrival.pass(&frame(MIDDLE, 60)), Err(Ended::Refused(1009, why)));
}
