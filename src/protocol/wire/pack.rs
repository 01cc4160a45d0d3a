//! Writes MessagePack, each value in its shortest form: the counterpart of [`scan`](super::scan).
//!
//! These are the functions of `rmp::encode` for a buffer that grows, so they return no error.

use std::io;

use bytes::{BufMut, BytesMut};
use rmp::encode;

/// Writes nil.
pub fn nil(out: &mut BytesMut) {
    written(encode::write_nil(&mut Appender(out)));
}

/// Writes a boolean.
pub fn boolean(out: &mut BytesMut, truth: bool) {
    written(encode::write_bool(&mut Appender(out), truth));
}

/// Writes an unsigned integer.
pub fn uint(out: &mut BytesMut, number: u64) {
    written(encode::write_uint(&mut Appender(out), number));
}

/// Writes a signed integer.
pub fn int(out: &mut BytesMut, number: i64) {
    written(encode::write_sint(&mut Appender(out), number));
}

/// Writes a string.
///
/// # Panics
/// If the length is 4 GiB or more, which is far above every limit.
pub fn text(out: &mut BytesMut, text: &str) {
    written(encode::write_str_len(&mut Appender(out), length(text.len())));
    out.put_slice(text.as_bytes());
}

/// Writes bytes as `bin`.
///
/// # Panics
/// See [`text`].
pub fn binary(out: &mut BytesMut, bytes: &[u8]) {
    written(encode::write_bin_len(&mut Appender(out), length(bytes.len())));
    out.put_slice(bytes);
}

/// Writes the head of an array: `count` values must follow.
///
/// # Panics
/// See [`text`].
pub fn array(out: &mut BytesMut, count: usize) {
    written(encode::write_array_len(&mut Appender(out), length(count)));
}

/// Writes the head of a map: `pairs` keys and values must follow.
///
/// # Panics
/// See [`text`].
pub fn map(out: &mut BytesMut, pairs: usize) {
    written(encode::write_map_len(&mut Appender(out), length(pairs)));
}

/// Unlike `BufMut::writer`, this is inlined and cannot fail, so rmp's checks for errors disappear.
struct Appender<'a>(&'a mut BytesMut);

impl io::Write for Appender<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_all(bytes).map(|()| bytes.len())
    }

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn written<T>(result: Result<T, impl std::fmt::Debug>) {
    result.expect("writes into memory cannot fail");
}

/// rmp's `write_str` and `write_bin` would cut a longer length silently.
fn length(len: usize) -> u32 {
    u32::try_from(len).expect("limits keep every length below 4 GiB")
}
