//! Checks docs/reference/protocol.md. Its frames must be what the code encodes and decodes, and the
//! page must cover the whole protocol. `vectors.rs` checks the frames of `clients/vectors.json`.

use bytes::{Bytes, BytesMut};
use quorate_protocol::wire::client::{
    Decoded, ErrorCode, Limits, Op, Put, Replies, Request, Requests, Status, Success,
    decode_success, encode_reply, encode_request, encode_result,
};

const PAGE: &str = include_str!("../../docs/reference/protocol.md");

/// The bytes of the hex block whose first line is the comment `says`.
fn frame(says: &str) -> Bytes {
    let (_, rest) = PAGE.split_once(&format!("```hex\n# {says}\n")).expect(says);
    let (hex, _) = rest.split_once("```").expect("the end of the block");
    hex.split_whitespace().map(|pair| u8::from_str_radix(pair, 16).expect("hex")).collect()
}

fn put() -> Op {
    let key = Bytes::from_static(b"a");
    let value = Bytes::from_static(b"1");
    Op::Put(Put { key, value, ..Put::default() })
}

#[test]
fn the_request_is_encoded_and_decoded_as_its_comment_says() {
    let frame = frame(r#"[3, {"put": {"key": "a", "value": "1"}}, 2]"#);
    let mut encoded = BytesMut::new();
    encode_request(&mut encoded, 3, &put(), 2);
    assert_eq!(encoded, frame);

    let decoded: Vec<_> = Requests::new(&frame, &Limits::default()).collect();
    assert_eq!(decoded, vec![Ok(Decoded::Request(Request { id: 3, op: put(), acked: 2 }))]);
}

#[test]
fn the_reply_is_encoded_and_decoded_as_its_comment_says() {
    let frame = frame(r#"[3, {"ok": {"revision": 2, "index": 7}}]"#);
    let success = || Success::Put { revision: 2, index: 7, previous: None };
    let mut encoded = BytesMut::new();
    encode_reply(&mut encoded, 3, &encode_result(&Ok(success())));
    assert_eq!(encoded, frame);

    let mut replies = Replies::new(&frame);
    let reply = replies.next().expect("a reply").expect("a valid reply");
    assert!(replies.next().is_none());
    assert_eq!(reply.id, 3);
    assert_eq!(decode_success(&put(), &reply.result.expect("ok")), Ok(success()));
}

#[test]
fn the_page_has_no_other_frame() {
    assert_eq!(PAGE.matches("```hex").count(), 2, "each frame needs a test");
}

#[test]
fn everything_in_the_protocol_has_a_row() {
    for name in Op::NAMES.iter().filter(|name| **name != "hello") {
        assert!(PAGE.contains(&format!("\n| `{name}` | ")), "{name}");
    }
    for code in ErrorCode::ALL {
        assert!(PAGE.contains(&format!("\n| `{code}` | ")), "{code}");
    }
    let limits = Limits::default();
    for (name, default) in [
        ("key_bytes", limits.key_bytes),
        ("value_bytes", limits.value_bytes),
        ("request_bytes", limits.request_bytes),
        ("window", limits.window),
        ("session_ttl_ms", limits.session_ttl_ms),
        ("txn_ops", limits.txn_ops),
    ] {
        let rows: Vec<&str> =
            PAGE.lines().filter(|row| row.starts_with(&format!("| `{name}` | "))).collect();
        let [row] = rows[..] else { panic!("{name}: {rows:?}") };
        let told = row.split('|').nth(2).expect("as the page has it").trim().replace(',', "");
        assert_eq!(told, default.to_string(), "{name}");
    }
}

#[test]
fn every_status_field_is_documented() {
    let status = Status { peers: vec![Default::default()], ..Status::default() };
    let (_, section) = PAGE.split_once("## 8. The status object").expect("the last section");
    // The field names are the only strings in the encoding, because all values are empty or
    // numbers.
    let named = encode_result(&Ok(Success::Status(Box::new(status))));
    let names: Vec<String> = named
        .split(|byte| !(byte.is_ascii_lowercase() || *byte == b'_'))
        .map(|name| String::from_utf8(name.to_vec()).expect("as the page has it"))
        .filter(|name| name.len() > 1 && name != "ok")
        .collect();
    assert!(names.len() > 25, "{names:?}");
    for name in names {
        let told = section.split(|letter: char| !(letter.is_ascii_lowercase() || letter == '_'));
        assert!(told.into_iter().any(|word| word == name), "{name}");
    }
}
