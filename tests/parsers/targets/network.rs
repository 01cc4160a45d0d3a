//! What clients send. A parser of a stream must also give the same result however the input is cut.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use flate2::write::GzEncoder;
use futures_util::{StreamExt, TryStreamExt, stream};
use pollster::block_on;
use prost::Message;
use quorate_etcd::messages::{
    AlarmRequest, AuthRoleGrantPermissionRequest, AuthUserAddRequest, LeaseGrantRequest,
    MemberAddRequest, ProclaimRequest, TxnRequest, WatchRequest,
};
use quorate_etcd::{Error, json, protobuf};
use quorate_server::parsers::{AnyAuthority, Framing, RewrittenHeads, json_objects};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncReadExt, ReadBuf};

use super::{Target, Verdict, samples_of};

/// These limits are far below a node's, so that short inputs exceed them.
const MESSAGE_BYTES: usize = 4 << 10;
const ELEMENTS: usize = 100;

pub(super) const GRPC_FRAMING: Target = Target {
    name: "grpc_framing",
    samples: || {
        let request = protobuf_of::<TxnRequest>(TXN);
        let mut packer = GzEncoder::new(Vec::new(), flate2::Compression::default());
        packer.write_all(&request).expect("memory can be written");
        let packed = packer.finish().expect("memory can be written");
        let framed = |flag, it: &[u8]| [&[flag], &it.len().to_be_bytes()[4..], it].concat();
        let all = [framed(0, &request), framed(1, &packed), framed(0, b"")];
        vec![framed(1, &packed), all.concat()]
    },
    repair: Some(repair_gzip),
    parse: |input| however_cut(input, |piece| block_on(grpc_messages(input, piece))),
    fixed_kib: 256,
    bytes_per_byte: 8,
};

pub(super) const GRPC_AUTHORITY: Target = Target {
    name: "grpc_authority",
    samples: || {
        let frame = |kind, flags, it: &[u8]| {
            [&it.len().to_be_bytes()[5..], &[kind, flags, 0, 0, 0, 1], it].concat()
        };
        let headers = [
            frame(1, 4, b"\x83\x86\x04\x02/a\x41\x0ahttp://a:1"),
            frame(1, 0x2c, b"\x01\0\0\0\0\x10\x20\x00\x0a:authority\x81\x63\0"),
            frame(1, 4, b"\x83\x81"),
            frame(1, 4, b"\x01\x03a:1"),
        ];
        let start = [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(4, 0, b"")].concat();
        let data = frame(0, 1, b"\0\0\0\0\0");
        (0..4).map(|first| [&start[..], &headers[first..].concat(), &data].concat()).collect()
    },
    repair: None,
    parse: |input| however_cut(input, |piece| read_all(AnyAuthority::new(Pieces(input, piece)))),
    fixed_kib: 128,
    bytes_per_byte: 8,
};

pub(super) const REQUEST_HEADS: Target = Target {
    name: "request_heads",
    samples: || {
        samples_of([
            "PUT /é?a=\" HTTP/1.1\r\nConnection: Upgrade,X\r\nContent-Length: 2\r\n\r\nab\
             POST / HTTP/1.0\r\n\r\n",
            "PUT /a HTTP/1.1\r\nUpgrade: websocket\r\nTransfer-Encoding: chunked\r\n\r\n\
             2;a=1\r\nab\r\n0\r\nA: b\r\n\r\nCONNECT a:1 HTTP/1.1\r\n\r\n",
            "GET / HTTP/1.1\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a\r\n\r\n\x01\x02",
        ])
    },
    repair: None,
    parse: |input| however_cut(input, |piece| read_all(RewrittenHeads::new(Pieces(input, piece)))),
    fixed_kib: 128,
    bytes_per_byte: 16,
};

pub(super) const JSON_STREAM: Target = Target {
    name: "json_stream",
    samples: || samples_of([format!("{WATCH}\n {{\"a\":\"}}\\\"\\\\\"}}{{}}\n")]),
    repair: None,
    parse: |input| {
        however_cut(input, |piece| {
            let objects = json_objects(frames(input, piece).boxed_local(), MESSAGE_BYTES);
            let hashes = objects.try_fold(0, async |sum, it| Ok(crc32c::crc32c_append(sum, &it)));
            block_on(hashes).map_err(reason)
        })
    },
    fixed_kib: 64,
    bytes_per_byte: 8,
};

pub(super) const ETCD_JSON: Target = Target {
    name: "etcd_json",
    samples: || (0..).zip(&REQUESTS).map(|(at, it)| [&[at], it.json.as_bytes()].concat()).collect(),
    repair: None,
    parse: |input| Request::chosen(input).and_then(|(it, body)| (it.from_json)(body)),
    fixed_kib: 256,
    // The worst case is a list of empty URLs.
    bytes_per_byte: 32,
};

pub(super) const ETCD_PROTOBUF: Target = Target {
    name: "etcd_protobuf",
    samples: || {
        let sample = |(at, it): (u8, &Request)| [vec![at], (it.to_protobuf)(it.json)].concat();
        (0..).zip(&REQUESTS).map(sample).collect()
    },
    repair: None,
    parse: |input| Request::chosen(input).and_then(|(it, body)| (it.from_protobuf)(body)),
    fixed_kib: 256,
    bytes_per_byte: 32,
};

pub(super) const TXN: &str = r#"{"compare":[{"key":"YQ==","target":"MOD","result":1,"modRevision":"4"},
    {"key":"Yg","target":"VALUE","value":"_-8\n"}],
  "success":[{"request_put":{"key":"YQ==","value":"MQ==","lease":7e0,"prev_kv":true}},
    {"requestTxn":{"failure":[{"request_delete_range":{"key":"YQ==","range_end":"AA=="}}]}}],
  "failure":[{"request_range":{"key":"YQ==","limit":-1,"sort_order":"DESCEND","revision":null}}]}"#;
const WATCH: &str = r#"{"create_request":{"key":"YQ==","filters":["NOPUT",1],"watch_id":"2"}}"#;

/// A kind of request. The first byte of an input chooses it.
struct Request {
    json: &'static str,
    to_protobuf: fn(&str) -> Vec<u8>,
    from_json: fn(&[u8]) -> Verdict,
    from_protobuf: fn(&[u8]) -> Verdict,
}

/// Together they have every type of field.
const REQUESTS: [Request; 8] = [
    Request::of::<TxnRequest>(TXN),
    Request::of::<WatchRequest>(WATCH),
    Request::of::<LeaseGrantRequest>(r#"{"TTL":" 60 ","ID":9007199254740993,"other":[{}]}"#),
    Request::of::<MemberAddRequest>(r#"{"peerURLs":["http://a:1",""],"isLearner":true}"#),
    Request::of::<AuthUserAddRequest>(r#"{"name":"\u00e9","password":"b","options":{}}"#),
    Request::of::<AuthRoleGrantPermissionRequest>(r#"{"perm":{"permType":"WRITE","key":"YQ=="}}"#),
    Request::of::<ProclaimRequest>(r#"{"leader":{"name":"YQ==","rev":"3"},"value":"MQ=="}"#),
    Request::of::<AlarmRequest>(r#"{"action":"ACTIVATE","memberID":"18446744073709551615"}"#),
];

impl Request {
    const fn of<T>(json: &'static str) -> Self
    where
        T: Message + Serialize + DeserializeOwned + Default + PartialEq + 'static,
    {
        Self {
            json,
            to_protobuf: protobuf_of::<T>,
            from_json: |body| {
                let request: T = json::decode_within(body, ELEMENTS).map_err(reason)?;
                let again = json::decode::<T>(&json::encode(&request));
                assert!(again.is_ok_and(|it| it == request), "it changes when it is written");
                Ok(())
            },
            from_protobuf: |body| {
                protobuf::decode::<T>(body.to_vec().into(), ELEMENTS).map(drop).map_err(reason)
            },
        }
    }

    fn chosen(input: &[u8]) -> Result<(&'static Self, &[u8]), String> {
        let (first, body) = input.split_first().ok_or("it is empty")?;
        Ok((&REQUESTS[usize::from(*first) % REQUESTS.len()], body))
    }
}

pub(super) fn protobuf_of<T: Message + DeserializeOwned + Default>(text: &str) -> Vec<u8> {
    json::decode::<T>(text.as_bytes()).expect("the sample is valid").encode_to_vec()
}

fn reason(error: Error) -> String {
    error.message.into()
}

/// Reads the input in one piece and in many. `read` returns a checksum of what it has read.
fn however_cut(input: &[u8], read: impl Fn(usize) -> Result<u32, String>) -> Verdict {
    let whole = read(input.len().max(1));
    assert_eq!(read(1 + input.len() % 7 + input.len() / 64), whole, "in pieces, and whole");
    whole.map(drop)
}

fn frames(input: &[u8], piece: usize) -> stream::Iter<std::vec::IntoIter<Result<Bytes, Error>>> {
    let frames = input.chunks(piece).map(|frame| Ok(Bytes::copy_from_slice(frame)));
    stream::iter(Vec::from_iter(frames))
}

async fn grpc_messages(input: &[u8], piece: usize) -> Result<u32, String> {
    let mut framing = Framing::new(frames(input, piece), MESSAGE_BYTES, true);
    let mut sum = 0;
    while framing.has_more().await.map_err(reason)? {
        let length = framing.length().await.map_err(reason)?;
        let message = framing.message(length, || ()).await.map_err(reason)?;
        let message = framing.unpacked(message).map_err(reason)?;
        assert!(message.len() <= MESSAGE_BYTES);
        sum = crc32c::crc32c_append(sum, &message);
    }
    Ok(sum)
}

/// Corrects the CRC of each compressed message. The length after it stays as it is.
fn repair_gzip(input: &[u8]) -> Vec<u8> {
    let mut output = input.to_vec();
    let mut rest = &mut output[..];
    while let Some(&mut [flag, ref length @ ..]) = rest.split_off_mut(..5) {
        let length = length.iter().fold(0, |number, digit| number << 8 | usize::from(*digit));
        let Some(message) = rest.split_off_mut(..length) else { break };
        if flag == 1 && length >= 18 {
            let (packed, trailer) = message.split_at_mut(length - 8);
            let mut plain =
                flate2::CrcReader::new(flate2::bufread::DeflateDecoder::new(&packed[10..]));
            drop(io::copy(&mut plain, &mut io::sink()));
            trailer[..4].copy_from_slice(&plain.crc().sum().to_le_bytes());
        }
    }
    output
}

/// A socket whose input arrives in pieces of one size.
struct Pieces<'a>(&'a [u8], usize);

impl AsyncRead for Pieces<'_> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let (piece, rest) = self.0.split_at(self.0.len().min(self.1).min(buffer.remaining()));
        buffer.put_slice(piece);
        self.0 = rest;
        Poll::Ready(Ok(()))
    }
}

fn read_all(mut socket: impl AsyncRead + Unpin) -> Result<u32, String> {
    let mut buffer = [0; 8 << 10];
    let mut sum = 0;
    while let count @ 1.. = block_on(socket.read(&mut buffer)).map_err(|it| it.to_string())? {
        sum = crc32c::crc32c_append(sum, &buffer[..count]);
    }
    Ok(sum)
}
