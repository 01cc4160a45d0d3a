//! Describes a page of keys as JSON. Each object has its fields in alphabetical order.

use std::fmt::Write;

use bytes::Bytes;
use quorate_actors::gateway::answer::{Body, Form};
use quorate_protocol::wire::client::KeyValue;

pub(super) fn page(entries: Vec<KeyValue>, index: u64, more: bool, revision: u64) -> Body {
    let mut out = Body::default();
    out.put(r#"{"entries":["#);
    out.owns(entries.capacity() * size_of::<KeyValue>());
    for entry in &entries {
        out.keeps(&entry.key);
        out.keeps(&entry.value);
    }
    let length = Body::measure(entries.iter().enumerate(), |(at, it), out| row(at, it, out));
    out.list(entries.into_iter().enumerate(), length, |(at, it), out| row(at, &it, out));
    let _ = write!(out.encoded, r#"],"index":{index},"more":{more},"revision":{revision}}}"#);
    out
}

fn row(position: usize, entry: &KeyValue, out: &mut Body) {
    let comma = if position == 0 { "" } else { "," };
    let _ = write!(out.encoded, r#"{comma}{{"create_revision":{}"#, entry.create_revision);
    text_or_base64("key", &entry.key, out);
    if entry.lease != 0 {
        let _ = write!(out.encoded, r#","lease":{}"#, entry.lease);
    }
    let _ = write!(out.encoded, r#","mod_revision":{}"#, entry.mod_revision);
    text_or_base64("value", &entry.value, out);
    let _ = write!(out.encoded, r#","version":{}}}"#, entry.version);
}

/// Writes the field `NAME` if the bytes are UTF-8, and then `NAME_base64`.
pub(super) fn text_or_base64(name: &str, bytes: &Bytes, out: &mut Body) {
    let text = std::str::from_utf8(bytes).is_ok().then_some(("", Form::JsonText));
    for (suffix, form) in text.into_iter().chain([("_base64", Form::Base64)]) {
        let _ = write!(out.encoded, r#","{name}{suffix}":""#);
        out.bytes(bytes, form);
        out.put("\"");
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use quorate_protocol::random::Random;
    use serde_json::{Value, json};

    use super::*;
    use crate::etcd::outgoing::tests::{pick, sent};

    fn bytes(random: &mut Random) -> Bytes {
        let alphabet: &[&[u8]] = &[
            b"a",
            b" a plain text ",
            b"\"",
            b"\\",
            b"\n\r\t",
            b"\x08\x0c\x00\x1f\x7f",
            b"\xc3\xa9",
        ];
        let length = pick(random, &[0, 1, 2, 3, 200, 5_000]);
        let mut bytes: Vec<u8> =
            (0..length).flat_map(|_| pick(random, alphabet)).copied().collect();
        bytes.extend(pick(random, &[None, None, Some(0xff)]));
        bytes.into()
    }

    fn whole(entry: &KeyValue) -> Value {
        let KeyValue { key, value, create_revision, mod_revision, version, lease } = entry;
        let mut row = json!({"create_revision": create_revision, "mod_revision": mod_revision, "version": version});
        if *lease != 0 {
            row["lease"] = json!(lease);
        }
        for (name, bytes) in [("key", key), ("value", value)] {
            if let Ok(text) = str::from_utf8(bytes) {
                row[name] = text.into();
            }
            row[format!("{name}_base64")] = STANDARD.encode(bytes).into();
        }
        row
    }

    #[test]
    fn the_pieces_of_any_page_add_up_to_its_whole_json() {
        for seed in 0..100 {
            let random = &mut Random::new(seed);
            let count = pick(random, &[0, 1, 2, 7]);
            let entry = |_| {
                let [create_revision, mod_revision, version, lease] =
                    [(); 4].map(|()| pick(random, &[0, 7, u64::MAX]));
                let [key, value] = [(); 2].map(|()| bytes(random));
                KeyValue { key, value, create_revision, mod_revision, version, lease }
            };
            let entries: Vec<KeyValue> = (0..count).map(entry).collect();
            let rows: Value = entries.iter().map(whole).collect();
            let more = pick(random, &[false, true]);
            let whole = json!({"revision": seed, "index": 9, "entries": rows, "more": more});
            let pieces = sent(page(entries, 9, more, seed), random);
            assert!(pieces == whole.to_string().as_bytes(), "seed {seed}");
        }
    }
}
