//! Compares the decoder with rmp-serde's own.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::whole;
use crate::random::Random;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Unit;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Newtype(u32);

/// Has each form of serde's data model.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Sample {
    Name,
    Numbers(u64, i64, f32, bool),
    Leaves((Unit, Newtype, String, Bytes, [u8; 2])),
    Map(BTreeMap<u64, Sample>),
    Inner(Box<Sample>),
    Fields {
        list: Vec<Sample>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        added: Option<u64>,
    },
}

fn sample(random: &mut Random, depth: u64) -> Sample {
    let number = random.draw() >> random.below(64);
    let [low, high, ..] = number.to_le_bytes();
    let kind = random.below(if depth == 0 { 3 } else { 7 });
    let mut inner = || sample(random, depth - 1);
    match kind {
        0 => Sample::Name,
        1 => Sample::Numbers(number, !number.cast_signed(), f32::from(low) / 3.0, low < high),
        2 => {
            let bytes = vec![high; low.into()].into();
            Sample::Leaves((Unit, Newtype(low.into()), format!("é{number}"), bytes, [low, high]))
        }
        3 => Sample::Map((0..number % 3).map(|key| (key, inner())).collect()),
        4 => Sample::Inner(Box::new(inner())),
        _ => Sample::Fields {
            list: (0..number % 4).map(|_| inner()).collect(),
            added: (low < high).then_some(number),
        },
    }
}

fn by_rmp_serde(bytes: &[u8], depth: usize) -> Option<Sample> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    reader.set_max_depth(depth);
    Sample::deserialize(&mut reader).ok()
}

fn encodings(value: &Sample) -> [Vec<u8>; 2] {
    [rmp_serde::to_vec(value).unwrap(), rmp_serde::to_vec_named(value).unwrap()]
}

#[test]
fn all_that_rmp_serde_writes_is_read_within_the_same_depth() {
    for seed in 0..500 {
        let value = sample(&mut Random::new(seed), 4);
        for bytes in encodings(&value) {
            assert_eq!(whole(&bytes, 16, "it").as_ref(), Ok(&value), "seed {seed}");
            for depth in 1..8 {
                assert_eq!(whole(&bytes, depth, "it").ok(), by_rmp_serde(&bytes, depth), "{seed}");
            }
        }
    }
}

#[test]
fn binary_data_and_an_array_of_numbers_can_replace_each_other() {
    assert_eq!(whole(b"\xc4\x02ab", 2, "it"), Ok(*b"ab"));
    assert_eq!(whole(b"\x92ab", 2, "it"), Ok(Bytes::from("ab")));
}

#[test]
fn a_string_that_is_not_utf8_is_never_read_as_an_array() {
    let read = |header: &[u8]| whole::<[u8; 2]>(&[header, b"\xff\x01"].concat(), 2, "it").ok();
    for header in [&b"\xa2"[..], b"\xd9\x02", b"\xda\0\x02", b"\xdb\0\0\0\x02"] {
        assert_eq!(read(header), None, "{header:?}");
    }
    for header in [&b"\xc4\x02"[..], b"\xc5\0\x02", b"\xc6\0\0\0\x02"] {
        assert_eq!(read(header), Some([0xff, 1]), "{header:?}");
    }
    assert_eq!(whole(b"\xa1\xff", 2, "it"), Ok(Bytes::from_static(b"\xff")));
}

#[test]
fn damaged_input_is_refused_or_read_as_rmp_serde_reads_it() {
    for seed in 0..5_000 {
        let mut random = Random::new(seed);
        for mut bytes in encodings(&sample(&mut random, 3)) {
            let at = usize::try_from(random.below(bytes.len() as u64)).unwrap();
            whole::<Sample>(&bytes[..at], 16, "it").unwrap_err();
            whole::<Sample>(&[&bytes[..], &bytes[at..]].concat(), 16, "it").unwrap_err();
            bytes[at] ^= 1 << random.below(8);
            if let Ok(found) = whole::<Sample>(&bytes, 16, "it") {
                // A damaged number may be NaN, which is equal to nothing.
                let expected = by_rmp_serde(&bytes, 16);
                assert_eq!(format!("{:?}", Some(found)), format!("{expected:?}"), "seed {seed}");
            }
        }
    }
}
