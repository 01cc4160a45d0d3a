//! Describes the bytes of an answer without holding them all.

use std::collections::VecDeque;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::{BufMut, Bytes, BytesMut};
use quorate_state::kv::Value;

use crate::budget::SharedValue;

/// Bytes up to this length are copied at once, and count wherever they occur. Keeping them apart
/// would cost more than it saves.
pub(super) const SHORT_BYTES: usize = 4 << 10;
/// A value up to this length counts as a part of its entry.
const TINY_BYTES: usize = 256;
/// The memory of an allocation or of a shared pointer, beyond its bytes.
const ALLOCATION_BYTES: usize = 48;

/// How bytes are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// As they are.
    Raw,
    /// In standard base64, with padding.
    Base64,
    /// As the inside of a JSON string. They must be UTF-8.
    JsonText,
}

impl Form {
    fn length(self, bytes: &[u8]) -> usize {
        if self != Self::JsonText {
            return self.most_length(bytes.len());
        }
        let mut length = bytes.len();
        let mut rest = bytes;
        while let Some((at, letter)) = next_escape(rest) {
            length += if letter == b'u' { 5 } else { 1 };
            rest = &rest[at + 1..];
        }
        length
    }

    /// The most bytes that this many bytes become. Only text can be shorter.
    pub(super) fn most_length(self, bytes: usize) -> usize {
        match self {
            Self::Raw => bytes,
            Self::Base64 => bytes.div_ceil(3) * 4,
            Self::JsonText => 6 * bytes,
        }
    }

    /// How many bytes fill about `room`. Base64 can be cut only at multiples of three.
    pub(super) fn bytes_for(self, room: usize) -> usize {
        room.div_ceil(self.most_length(3)) * 3
    }

    pub(super) fn write(self, bytes: &[u8], out: &mut BytesMut) {
        match self {
            Self::Raw => out.extend_from_slice(bytes),
            Self::Base64 => {
                let start = out.len();
                out.resize(start + self.most_length(bytes.len()), 0);
                STANDARD.encode_slice(bytes, &mut out[start..]).expect("the room was measured");
            }
            Self::JsonText => write_text(bytes, out),
        }
    }
}

/// The first byte that JSON escapes (RFC 8259 §7): its position, and the letter after the backslash.
fn next_escape(text: &[u8]) -> Option<(usize, u8)> {
    // Most text has none, so this tests eight bytes at a time. A subtraction sets the high bit of a
    // byte that is lower than what is subtracted.
    const EACH: u64 = u64::MAX / 0xff;
    let has_below =
        |word: u64, limit: u64| word.wrapping_sub(EACH * limit) & !word & (EACH << 7) != 0;
    let mut start = 0;
    while let Some(word) = text[start..].first_chunk()
        && let word = u64::from_ne_bytes(*word)
        && !(has_below(word, 0x20)
            || has_below(word ^ (EACH * 0x22), 1)
            || has_below(word ^ (EACH * 0x5c), 1))
    {
        start += 8;
    }
    let at = start + text[start..].iter().position(|byte| matches!(byte, b'"' | b'\\' | ..b' '))?;
    let letter = match text[at] {
        0x08 => b'b',
        0x0c => b'f',
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        ..b' ' => b'u',
        itself => itself,
    };
    Some((at, letter))
}

fn write_text(mut rest: &[u8], out: &mut BytesMut) {
    let digit = |number: u8| b"0123456789abcdef"[usize::from(number)];
    while let Some((at, letter)) = next_escape(rest) {
        out.extend_from_slice(&rest[..at]);
        out.put_slice(&[b'\\', letter]);
        if letter == b'u' {
            out.put_slice(&[b'0', b'0', digit(rest[at] >> 4), digit(rest[at] & 15)]);
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
}

/// Something that is encoded only when it is next.
pub(super) enum Part {
    Bytes(Bytes, Form),
    Value(Value, Form),
    /// Writes its next element, or returns false if none is left.
    List(Box<dyn FnMut(&mut Body) -> bool + Send>),
}

/// What the parts of a body keep alive.
#[derive(Default)]
pub(super) struct Kept {
    /// The entries, with their tiny keys and values.
    pub(super) own_bytes: usize,
    pub(super) short_value_bytes: usize,
    pub(super) long_values: Vec<SharedValue>,
}

/// The bytes of an answer, in order. Long values and lists are only noted, and are encoded as the
/// socket takes them. Only a [`ChargedAnswer`](super::ChargedAnswer) can hand the bytes out.
#[derive(Default)]
pub struct Body {
    /// The bytes that are encoded already. Append to it, and do nothing else.
    pub encoded: BytesMut,
    /// The other parts, each with its place in `encoded`.
    pub(super) parts: Vec<(usize, Part)>,
    /// The length of those parts.
    deferred: usize,
    pub(super) kept: Kept,
    mode: Mode,
}

/// What happens to the bytes of a value.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    /// They are copied if they are short.
    #[default]
    Deferred,
    Copied,
    Counted,
}

impl From<BytesMut> for Body {
    fn from(encoded: BytesMut) -> Self {
        Self { encoded, ..Self::default() }
    }
}

impl Body {
    /// A body that copies all [bytes](Self::bytes) at once, for `length` bytes that many answers
    /// will share. The caller must count them.
    #[must_use]
    pub fn shareable(length: usize) -> Self {
        Self { mode: Mode::Copied, ..Self::from(BytesMut::with_capacity(length)) }
    }

    /// The length of all bytes.
    #[must_use]
    pub fn length(&self) -> usize {
        self.encoded.len() + self.deferred
    }

    /// The length of what `write` writes for all these elements.
    pub fn measure<T>(
        all: impl IntoIterator<Item = T>,
        mut write: impl FnMut(T, &mut Self),
    ) -> usize {
        let mut body = Self { mode: Mode::Counted, ..Self::default() };
        for element in all {
            write(element, &mut body);
            body.deferred += body.encoded.len();
            body.encoded.clear();
        }
        body.deferred
    }

    /// Appends a few bytes.
    pub fn put(&mut self, bytes: impl AsRef<[u8]>) {
        self.encoded.extend_from_slice(bytes.as_ref());
    }

    /// Appends bytes of any length.
    pub fn bytes(&mut self, bytes: &Bytes, form: Form) {
        if self.mode == Mode::Counted {
            self.deferred += form.length(bytes);
        } else if bytes.len() <= SHORT_BYTES || self.mode == Mode::Copied {
            form.write(bytes, &mut self.encoded);
        } else {
            self.shared(bytes.clone(), form);
        }
    }

    /// Appends bytes without a copy, however short they are.
    pub fn shared(&mut self, bytes: Bytes, form: Form) {
        let length = form.length(&bytes);
        self.keeps(&bytes);
        self.defer(Part::Bytes(bytes, form), length);
    }

    /// Appends a value of the store. It takes no memory before it is next.
    ///
    /// # Panics
    /// If the form is text, whose length depends on the bytes.
    pub fn value(&mut self, value: &Value, form: Form) {
        assert!(form != Form::JsonText, "a value's length must be known without its file");
        if self.mode == Mode::Counted {
            self.deferred += form.most_length(value.len());
        } else if value.len() <= SHORT_BYTES
            && !value.needs_file()
            && let Ok(bytes) = value.read()
        {
            form.write(&bytes, &mut self.encoded);
        } else {
            self.defer(Part::Value(value.clone(), form), form.most_length(value.len()));
        }
    }

    /// Appends a list of `length` bytes. `write` is called for each element when it is next. Report
    /// what the elements hold to [`Self::owns`] and [`Self::keeps`].
    pub fn list<T>(
        &mut self,
        mut all: impl Iterator<Item = T> + Send + 'static,
        length: usize,
        mut write: impl FnMut(T, &mut Self) + Send + 'static,
    ) {
        let write_next = move |out: &mut Self| all.next().map(|it| write(it, out)).is_some();
        self.defer(Part::List(Box::new(write_next)), length);
    }

    /// Notes an allocation that the body keeps alive, and nobody else does.
    pub fn owns(&mut self, bytes: usize) {
        self.kept.own_bytes += bytes + ALLOCATION_BYTES;
    }

    /// Notes a value that the body keeps alive, even if its key is overwritten.
    pub fn keeps(&mut self, value: &[u8]) {
        if (TINY_BYTES + 1..=SHORT_BYTES).contains(&value.len()) {
            self.kept.short_value_bytes += value.len() + ALLOCATION_BYTES;
        } else {
            self.keeps_once(value);
        }
    }

    /// Like [`Self::keeps`], but short bytes too count only once for all answers that share them.
    /// That takes longer, so it is for lists that have no limit on their size.
    pub fn keeps_once(&mut self, value: &[u8]) {
        if value.len() > TINY_BYTES {
            // Its place in the answer's list, and in the maps of the connection and of the node.
            self.owns(4 * size_of::<SharedValue>());
            self.kept.long_values.push(SharedValue::of(value));
        } else if !value.is_empty() {
            self.owns(value.len());
        }
    }

    /// Appends another body.
    pub fn append(&mut self, other: Self) {
        let start = self.encoded.len();
        self.put(other.encoded);
        self.parts.extend(other.parts.into_iter().map(|(at, part)| (start + at, part)));
        self.deferred += other.deferred;
        self.kept.own_bytes += other.kept.own_bytes;
        self.kept.short_value_bytes += other.kept.short_value_bytes;
        self.kept.long_values.extend(other.kept.long_values);
    }

    fn defer(&mut self, part: Part, length: usize) {
        self.parts.push((self.encoded.len(), part));
        self.deferred += length;
    }

    /// Returns the bytes before the first part, and puts all else in front of `queue`.
    pub(super) fn unfold(mut self, queue: &mut VecDeque<Part>) -> BytesMut {
        let Some((first, _)) = self.parts.first() else { return self.encoded };
        let first = *first;
        // A copy, because a slice would keep the whole buffer alive after it has been sent.
        let mut between = Bytes::copy_from_slice(&self.encoded[first..]);
        self.encoded.truncate(first);
        for (at, part) in self.parts.into_iter().rev() {
            queue.push_front(Part::Bytes(between.split_off(at - first), Form::Raw));
            queue.push_front(part);
        }
        self.encoded
    }
}
