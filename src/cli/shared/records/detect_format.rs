//! Detects a file's format from its first bytes.

use std::io::{self, BufRead};

use quorate_backup::compressed::{ZIP, packer};
use quorate_tools::text::is_utf16;

/// The most bytes to read for detection. Reading also stops at a newline, since a pipe may be slow.
const HEAD_BYTES: usize = 64;

/// How the text is divided into records.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// One record per line.
    Lines,
    /// JSON objects in an array, over several lines, or in an etcd response.
    Objects,
}

/// Follows the first page header in a file of bbolt, etcd's storage engine.
const BOLT_MAGIC: &[u8] = b"\xed\xda\x0c\xed";

/// Reads the start of the input, at most to the end of its first line that is not blank.
pub(super) fn head(source: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    while head.len() < HEAD_BYTES && (head.last() != Some(&b'\n') || head.trim_ascii().is_empty()) {
        let there = source.fill_buf()?;
        let there = there.get(..HEAD_BYTES - head.len()).unwrap_or(there);
        let line = there.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
        let taken = line.unwrap_or(there.len());
        if taken == 0 {
            break;
        }
        head.extend_from_slice(there.get(..taken).unwrap_or_default());
        source.consume(taken);
    }
    Ok(head)
}

/// Returns the input's form and the length of its byte order mark. The error text is worded to
/// follow the file's name.
pub(super) fn detect_form(head: &[u8]) -> Result<(Form, usize), String> {
    const SAVE: &str = "save it as tab-separated text, and import that with --quoted";
    if head.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(format!("is a spreadsheet: {SAVE}"));
    }
    if head.starts_with(quorate_state::kv::backup::MAGIC) {
        return Err("is a backup: `quorate restore` reads it".to_owned());
    }
    if head.get(16..20) == Some(BOLT_MAGIC) {
        return Err("is an etcd snapshot or database: start etcd from it, and import the output \
                    of `etcdctl get \"\" --prefix -w json`"
            .to_owned());
    }
    if let Some((kind, command)) = packer(head) {
        if kind == ZIP {
            return Err(format!("is a spreadsheet ({SAVE}) or {ZIP} (unpack it first)"));
        }
        return Err(format!("is {kind}: {command} FILE | quorate import"));
    }
    if is_utf16(head) {
        return Err("is UTF-16: iconv -f UTF-16 -t UTF-8 FILE | quorate import".to_owned());
    }
    let mark = if head.starts_with(b"\xef\xbb\xbf") { 3 } else { 0 };
    let text = head.get(mark..).unwrap_or_default().trim_ascii();
    let inner = |open| text.strip_prefix(open).map(<[u8]>::trim_ascii_start);
    let in_array = inner(b"[").is_some_and(|inner| inner.is_empty() || inner.starts_with(b"{"));
    let answer_starts: [&[u8]; 3] = [b"\"header\"", b"\"count\"", b"\"kvs\""];
    let is_answer = |inner: &[u8]| answer_starts.iter().any(|name| inner.starts_with(name));
    let spread = inner(b"{").is_some_and(|inner| inner.is_empty() || is_answer(inner));
    let empty_array = text == b"[]";
    let form = if in_array || spread || empty_array { Form::Objects } else { Form::Lines };
    Ok((form, mark))
}
