//! A specialized codec for AppendEntries, the only peer message whose encoding cost matters.
//!
//! It writes exactly the same bytes as serde. It reads only what it can write, and leaves
//! membership entries, other messages and damaged input to serde. Decoding takes a quarter of
//! serde's time. The commands of a message share one allocation, since they enter and leave the log
//! together.

use bytes::{Bytes, BytesMut};

use quorate_protocol::types::{Entry, Index, Payload, Position, Term};
use quorate_protocol::wire::pack;
use quorate_protocol::wire::scan::{Reader, Token};
use quorate_raft::Message;

/// Encodes an AppendEntries without membership entries. Returns false for any other message.
pub(super) fn write(out: &mut BytesMut, message: &Message) -> bool {
    let Message::AppendEntries { term, prev, commit, entries } = message else { return false };
    let plain = |entry: &Entry| !matches!(entry.payload, Payload::Membership(_));
    if !entries.iter().all(plain) {
        return false;
    }
    out.reserve(64 + entries.iter().map(Entry::weight).sum::<usize>());
    pack::map(out, 1);
    pack::text(out, "ae");
    pack::array(out, 4);
    pack::uint(out, term.0);
    pack::array(out, 2);
    pack::uint(out, prev.term.0);
    pack::uint(out, prev.index.0);
    pack::uint(out, commit.0);
    pack::array(out, entries.len());
    for Entry { term, index, payload } in entries {
        pack::array(out, 3);
        pack::uint(out, term.0);
        pack::uint(out, index.0);
        match payload {
            Payload::Command(command) => {
                pack::map(out, 1);
                pack::text(out, "c");
                pack::binary(out, command);
            }
            Payload::Noop | Payload::Membership(_) => pack::text(out, "n"),
        }
    }
    true
}

/// Reads what [`write()`] writes; `None` for anything else.
pub(super) fn read(body: &[u8]) -> Option<Message> {
    // Most messages are of other kinds, so check before copying.
    if !body.starts_with(b"\x81\xa2ae\x94") {
        return None;
    }
    let shared = Bytes::copy_from_slice(body);
    let mut reader = Reader::new(&shared);
    let [Token::Map(1), Token::Str(b"ae"), Token::Array(4)] = tokens(&mut reader)? else {
        return None;
    };
    let [term, Token::Array(2), prev_term, prev_index, commit, Token::Array(count)] =
        tokens(&mut reader)?
    else {
        return None;
    };
    let prev = Position { term: Term(prev_term.uint()?), index: Index(prev_index.uint()?) };
    let term = Term(term.uint()?);
    let commit = Index(commit.uint()?);
    // An entry takes at least four bytes. This bounds the allocation if the count is wrong.
    let mut entries = Vec::with_capacity(count.min(shared.len() / 4));
    for _ in 0..count {
        entries.push(entry(&shared, &mut reader)?);
    }
    let all = reader.rest().is_empty();
    all.then_some(Message::AppendEntries { term, prev, commit, entries })
}

fn entry(shared: &Bytes, reader: &mut Reader<'_>) -> Option<Entry> {
    let [Token::Array(3), term, index, payload] = tokens(reader)? else { return None };
    let payload = if payload == Token::Str(b"n") {
        Payload::Noop
    } else {
        let [Token::Str(b"c"), Token::Bin(command)] = tokens(reader)? else { return None };
        (payload == Token::Map(1)).then(|| Payload::Command(shared.slice_ref(command)))?
    };
    Some(Entry { term: Term(term.uint()?), index: Index(index.uint()?), payload })
}

fn tokens<'a, const N: usize>(reader: &mut Reader<'a>) -> Option<[Token<'a>; N]> {
    let mut tokens = [Token::Nil; N];
    for token in &mut tokens {
        *token = reader.token().ok()?;
    }
    Some(tokens)
}
