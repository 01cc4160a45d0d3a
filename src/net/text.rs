//! The one reader of the text files that people write. Values and binary files never pass through it.
//!
//! A byte order mark says whether a file is UTF-8 or UTF-16, and a file without one is UTF-8. No
//! invalid byte is replaced, and no error quotes the file.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, ErrorKind, Read};
use std::path::Path;

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

const LONGEST_MARK_BYTES: u64 = 3;
const CHUNK_BYTES: usize = 8 << 10;

/// A stream of bytes.
pub type Source<'a> = Box<dyn BufRead + Send + 'a>;

/// Reads a whole file, as [`read`] does.
///
/// # Errors
/// If it cannot be opened, and as for [`read`].
pub fn read_file(path: impl AsRef<Path>, most_bytes: u64) -> io::Result<String> {
    read(File::open(path)?, most_bytes)
}

/// Reads a whole text.
///
/// # Errors
/// If a read fails. Of the kind `InvalidData` if the input is too long, or is not text.
pub fn read(source: impl Read + Send, most_bytes: u64) -> io::Result<String> {
    let bytes = read_unchecked(source, most_bytes)?;
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // A zero byte is valid UTF-8, but no text has one.
    let valid = valid.split('\0').next().unwrap_or_default();
    if valid.len() < bytes.len() {
        let line = valid.matches('\n').count() + 1;
        return Err(invalid(format!("line {line} is not UTF-8 text: save the file as UTF-8")));
    }
    Ok(valid.to_owned())
}

/// Reads all that [`decoded`] yields, for a format that allows bytes which are not text.
///
/// # Errors
/// If a read fails. Of the kind `InvalidData` if the input is too long, or is invalid UTF-16.
pub fn read_unchecked(source: impl Read + Send, most_bytes: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let text = decoded(Box::new(BufReader::new(source)))?;
    if text.take(most_bytes + 1).read_to_end(&mut bytes)? as u64 > most_bytes {
        return Err(invalid(format!("it has more than {most_bytes} bytes")));
    }
    Ok(bytes)
}

/// The stream without its byte order mark, and with UTF-16 converted to UTF-8. All other bytes pass
/// unchanged and unchecked.
///
/// # Errors
/// If the first bytes cannot be read.
pub fn decoded(mut source: Source<'_>) -> io::Result<Source<'_>> {
    let mut start = Vec::new();
    source.by_ref().take(LONGEST_MARK_BYTES).read_to_end(&mut start)?;
    let (encoding, mark_bytes) = Encoding::for_bom(&start).unwrap_or((UTF_8, 0));
    let source = Box::new(Cursor::new(start.split_off(mark_bytes)).chain(source));
    if encoding == UTF_8 {
        return Ok(source);
    }
    Ok(Box::new(BufReader::new(Utf16 {
        source,
        decoder: encoding.new_decoder_without_bom_handling(),
        unread: VecDeque::new(),
        progress: Progress::Decoding,
    })))
}

/// Converts UTF-16. `encoding_rs_io` would put U+FFFD in place of what is invalid, and not say so.
struct Utf16<'a> {
    source: Source<'a>,
    decoder: Decoder,
    unread: VecDeque<u8>,
    progress: Progress,
}

enum Progress {
    Decoding,
    Ended,
    Malformed,
}

impl Utf16<'_> {
    fn decode_chunk(&mut self) -> io::Result<()> {
        let bytes = self.source.fill_buf()?;
        let is_last = bytes.is_empty();
        let mut text = String::with_capacity(CHUNK_BYTES);
        let (result, taken) =
            self.decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
        self.source.consume(taken);
        self.unread = text.into_bytes().into();
        self.progress = match result {
            DecoderResult::Malformed(..) => Progress::Malformed,
            DecoderResult::InputEmpty if is_last => Progress::Ended,
            DecoderResult::InputEmpty | DecoderResult::OutputFull => Progress::Decoding,
        };
        Ok(())
    }
}

impl Read for Utf16<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.unread.is_empty() {
            match self.progress {
                Progress::Decoding => self.decode_chunk()?,
                Progress::Ended => break,
                Progress::Malformed => {
                    return Err(invalid("its UTF-16 is damaged or cut short".to_owned()));
                }
            }
        }
        self.unread.read(buffer)
    }
}

fn invalid(why: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(order).collect()
    }

    fn refusal(bytes: &[u8]) -> String {
        read(bytes, 100).expect_err("it is not text").to_string()
    }

    #[test]
    fn the_byte_order_mark_chooses_the_encoding() {
        for text in [String::new(), "é🔑\u{fffd}\r\n".repeat(5_000)] {
            let marked = format!("\u{feff}{text}");
            let little = utf16(&marked, u16::to_le_bytes);
            let big = utf16(&marked, u16::to_be_bytes);
            for bytes in [text.as_bytes(), marked.as_bytes(), &little, &big] {
                assert_eq!(read(bytes, 1 << 20).expect("text"), text);
                let slow = decoded(Box::new(BufReader::with_capacity(1, bytes)));
                assert_eq!(slow.and_then(io::read_to_string).expect("text"), text);
            }
        }
    }

    #[test]
    fn what_is_not_text_is_refused_and_never_replaced() {
        assert!(refusal(b"a\nZo\xeb\n").starts_with("line 2 is not UTF-8"));
        assert!(refusal(&utf16("a\n", u16::to_le_bytes)).starts_with("line 1 is not UTF-8"));
        assert!(refusal(b"\xff\xfea\0b").contains("UTF-16 is damaged"));
        assert!(refusal(b"\xff\xfe\x00\xd8a\0").contains("UTF-16 is damaged"));
    }

    #[test]
    fn an_endless_input_is_refused() {
        let error = read(io::repeat(b'a'), 100).expect_err("it is too long");
        assert_eq!(error.to_string(), "it has more than 100 bytes");
    }
}
