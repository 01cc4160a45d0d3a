//! Detects a file's format from its first bytes.

use std::io::{self, BufRead};

use quorate_backup::compressed::{ZIP, packer};

use super::Cells;

/// The most bytes to read for detection. Reading also stops at a newline, since a pipe may be slow.
const HEAD_BYTES: usize = 64;

/// The most white space to skip before those bytes.
const BLANK_BYTES: usize = 1 << 10;

const SPREADSHEET: &str = "Save a spreadsheet as tab-separated text, and import that with --quoted";

/// How the text is divided into records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Form {
    /// `KEY<tab>VALUE` rows.
    Table,
    /// One JSON object per line.
    Lines,
    /// JSON objects in an array, over several lines, or in an etcd response.
    Objects,
}

/// Reads the start of the input, at most to the end of its first line that is not blank.
pub(super) fn head(source: &mut impl BufRead) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    let mut blank = 0;
    while head.len() - blank < HEAD_BYTES && (head.last() != Some(&b'\n') || blank == head.len()) {
        let there = source.fill_buf()?;
        let there = there.get(..HEAD_BYTES).unwrap_or(there);
        let line = there.iter().position(|byte| *byte == b'\n').map(|end| end + 1);
        let taken = line.unwrap_or(there.len());
        if taken == 0 {
            break;
        }
        head.extend_from_slice(there.get(..taken).unwrap_or_default());
        source.consume(taken);
        blank = (head.len() - head.trim_ascii_start().len()).min(BLANK_BYTES);
    }
    Ok(head)
}

/// Returns the input's form. The error text is worded to follow the file's name.
pub(super) fn detect_form(head: &[u8], cells: Cells) -> Result<Form, String> {
    if let Some((kind, command)) = packer(head) {
        let unpack = format!("is {kind}: {command} FILE | quorate import");
        return Err(if kind == ZIP { format!("{unpack}. {SPREADSHEET}") } else { unpack });
    }
    // Any bytes may be a record, so a binary file with a tab in it would be imported.
    if cells != Cells::Plain
        && head.iter().take_while(|byte| **byte != b'\t').any(|byte| *byte == 0)
    {
        return Err(format!(
            "is not text: its first key would have a zero byte, which needs --plain. Save text as \
             UTF-8. {SPREADSHEET}. For a backup or an etcd snapshot, use `quorate restore`"
        ));
    }
    let text = head.trim_ascii();
    let inner = |open| text.strip_prefix(open).map(<[u8]>::trim_ascii_start);
    let in_array = inner(b"[").is_some_and(|inner| inner.is_empty() || inner.starts_with(b"{"));
    let answer_starts: [&[u8]; 3] = [b"\"header\"", b"\"count\"", b"\"kvs\""];
    let is_answer = |inner: &[u8]| answer_starts.iter().any(|name| inner.starts_with(name));
    let spread = inner(b"{").is_some_and(|inner| inner.is_empty() || is_answer(inner));
    let empty_array = text == b"[]";
    if in_array || spread || empty_array {
        return Ok(Form::Objects);
    }
    // A key may begin with a brace too, as Redis's `{user}:1` does.
    let is_object = inner(b"{").is_some_and(|it| it.starts_with(b"\"") || it.starts_with(b"}"));
    Ok(if is_object { Form::Lines } else { Form::Table })
}
