//! Tests of header parsing across chunk boundaries, and of the shared limit.

use std::sync::atomic::Ordering;
use std::time::Duration;

use actix_web::dev::Payload;
use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::{Arriving, FrameLimit, Guarded, Headers, Refused, Reservation};

fn frame(length: usize, masked: bool) -> Vec<u8> {
    let mut out = vec![0x82];
    let mask = if masked { 0x80u8 } else { 0 };
    match length {
        0..126 => out.push(mask | u8::try_from(length).unwrap()),
        126..65_536 => {
            out.push(mask | 126);
            out.extend(u16::try_from(length).unwrap().to_be_bytes());
        }
        _ => {
            out.push(mask | 127);
            out.extend((length as u64).to_be_bytes());
        }
    }
    out.extend(vec![0xff; length + if masked { 4 } else { 0 }]);
    out
}

#[test]
fn frames_of_every_size_pass_however_they_are_cut() {
    let all: Vec<u8> =
        [0, 1, 125, 126, 300, 65_535, 65_536].iter().flat_map(|n| frame(*n, true)).collect();
    for cut in [1, 2, 3, 7, 1_000, all.len()] {
        let mut headers = Headers::default();
        let arriving = Arriving::new(0);
        let mut held = Reservation { arriving: Some(arriving.clone()), bytes: 0 };
        for chunk in all.chunks(cut) {
            assert_eq!(headers.pass(chunk, 65_536, &mut held), Ok(()), "cut into {cut}");
        }
        assert_eq!(arriving.held.load(Ordering::Relaxed), 0, "all are whole");
        assert!(!headers.is_within_message());
    }
}

#[test]
fn a_header_that_announces_too_much_ends_it_at_once() {
    let mut headers = Headers::default();
    let terabyte = [&[0x82u8, 0xff][..], &(1u64 << 40).to_be_bytes(), &[0; 4]].concat();
    let mut held = Reservation::default();
    assert_eq!(headers.pass(&frame(10, true), 100, &mut held), Ok(()));
    assert_eq!(headers.pass(&terabyte, 100, &mut held), Err(Refused::TooLong(1 << 40)));
}

#[actix_rt::test]
async fn after_an_invalid_header_the_codec_gets_no_further_chunk() {
    let invalid = Bytes::from_static(&[0x83, 0x80, 0, 0, 0, 0]);
    let chunks = [invalid.clone(), frame(10, true).into()];
    let guarded = Guarded {
        inner: Payload::Stream { payload: Box::pin(stream::iter(chunks.map(Ok))) },
        limit: FrameLimit::new(100),
        headers: Headers::default(),
        held: Reservation::default(),
    };
    assert_eq!(guarded.map(Result::unwrap).collect::<Vec<_>>().await, [invalid]);
}

#[test]
fn an_empty_last_fragment_releases_its_message() {
    let arriving = Arriving::new(0);
    let mut held = Reservation::among(&arriving);
    let message = [&[0x02], &frame(60, true)[1..], &[0x80, 0x80, 0, 0, 0, 0]].concat();
    assert_eq!(Headers::default().pass(&message, 100, &mut held), Ok(()));
    assert_eq!(arriving.held.load(Ordering::Relaxed), 0);
}

#[test]
fn what_is_not_whole_counts_together_until_it_is_or_its_connection_ends() {
    let arriving = Arriving::new(250_000);
    let connection = || {
        let held = Reservation { arriving: Some(arriving.clone()), bytes: 0 };
        (Headers::default(), held)
    };
    let large = frame(100_000, true);
    let (begin, rest) = large.split_at(500);
    let (mut one, mut by_one) = connection();
    let (mut two, mut by_two) = connection();
    assert_eq!(one.pass(begin, 1 << 20, &mut by_one), Ok(()));
    assert_eq!(two.pass(begin, 1 << 20, &mut by_two), Ok(()));
    let (mut three, mut by_three) = connection();
    assert_eq!(three.pass(begin, 1 << 20, &mut by_three), Err(Refused::Crowded));
    drop(by_three);
    let (mut short, mut by_short) = connection();
    assert_eq!(short.pass(&frame(50_000, true), 1 << 20, &mut by_short), Ok(()));
    // Neither a complete fragment nor a ping between fragments ends the message.
    let (mut four, mut by_four) = connection();
    drop(by_two);
    let part = [&[0x02], large.get(1..).unwrap(), &[0x89, 0x80, 0, 0, 0, 0]].concat();
    assert_eq!(four.pass(&part, 1 << 20, &mut by_four), Ok(()));
    assert_eq!(arriving.held.load(Ordering::Relaxed), 200_000);
    assert_eq!(one.pass(rest, 1 << 20, &mut by_one), Ok(()));
    assert_eq!(arriving.held.load(Ordering::Relaxed), 100_000);
    drop(by_four);
    assert_eq!(arriving.held.load(Ordering::Relaxed), 0);
}

#[test]
fn the_limit_is_on_all_fragments_of_a_message_together() {
    let part = |first: u8| [&[first], &frame(60, true)[1..]].concat();
    let mut headers = Headers::default();
    let mut held = Reservation::default();
    for (first, is_within) in [(0x02, true), (0x89, true), (0x80, false), (0x02, true), (0, true)] {
        assert_eq!(headers.pass(&part(first), 120, &mut held), Ok(()));
        assert_eq!(headers.is_within_message(), is_within);
    }
    assert_eq!(headers.pass(&part(0), 120, &mut held), Err(Refused::TooLong(180)));
}

#[actix_rt::test]
async fn a_message_may_take_longer_than_the_silence_while_its_parts_arrive() {
    let silence = Duration::from_millis(300);
    let limit = FrameLimit::new(0);
    // The parts are counted in each poll, so a late timer cannot look like silence.
    let mut slow = std::pin::pin!(tokio::time::sleep(3 * silence));
    let arriving = std::future::poll_fn(|context| {
        limit.count_partial_chunk();
        slow.as_mut().poll(context)
    });
    assert_eq!(limit.unless_silent(silence, arriving).await, Some(()));
    assert_eq!(limit.unless_silent(silence, std::future::pending::<()>()).await, None);
}
