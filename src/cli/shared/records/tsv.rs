//! Parses `KEY<tab>VALUE` lines with plain, escaped or quoted cells.

use bytes::Bytes;

use super::{CR_ALONE, Record};
use crate::cli::shared::output::unescape;

/// How the cells of tab-separated lines are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cells {
    /// Cells are literal, but a cell that looks quoted by a spreadsheet is refused.
    Undecided,
    /// Cells are literal.
    Plain,
    /// Cells contain the escapes `\t`, `\n`, `\r`, `\\` and `\xNN`, as written by `jq -r @tsv`.
    Escaped,
    /// Cells with a quote, tab or line break are quoted, as by spreadsheets and Python's csv
    /// module.
    Quoted,
}

/// Parses a line as a record.
pub(super) fn record(line: &[u8], cells: Cells) -> Result<Record, String> {
    if !line.contains(&b'\t') && line.iter().any(|byte| b",;".contains(byte)) {
        let text = "no tab, so it looks like CSV: save it as tab-separated text, and import that \
                    with --quoted";
        return Err(text.to_owned());
    }
    if cells != Cells::Plain && line.starts_with("\u{feff}".as_bytes()) {
        let text = "the line begins with a byte order mark, which would become a part of its key. \
                    If files were joined, import them one by one";
        return Err(text.to_owned());
    }
    if cells == Cells::Quoted {
        return quoted(line);
    }
    let tab = line.iter().position(|byte| *byte == b'\t');
    let tab = tab.ok_or("neither a JSON object nor KEY<tab>VALUE (etcdctl needs `-w json`)")?;
    let (key, value) = line.split_at(tab);
    let value = value.get(1..).unwrap_or_default();
    if cells == Cells::Undecided && (is_quoted(key, true) || is_quoted(value, false)) {
        return Err(
            "a cell is in quotes: use --quoted if a spreadsheet or a csv module wrote it, \
             or --plain if the quotes are part of the data"
                .to_owned(),
        );
    }
    if cells == Cells::Undecided && holds_lines(value) {
        return Err(CR_ALONE.to_owned());
    }
    let bytes = |cell: &[u8]| match cells {
        Cells::Escaped => {
            let text = std::str::from_utf8(cell).map_err(|_| "not UTF-8".to_owned())?;
            unescape(text).map(Bytes::from).map_err(|failed| failed.message)
        }
        _ => Ok(Bytes::copy_from_slice(cell)),
    };
    Ok(Record { key: bytes(key)?, value: bytes(value)? })
}

/// Whether a value looks like more records separated by carriage returns, as old Mac programs
/// write.
fn holds_lines(value: &[u8]) -> bool {
    let mut pieces =
        value.split(|byte| *byte == b'\r').skip(1).filter(|piece| !piece.is_empty()).peekable();
    pieces.peek().is_some() && pieces.all(|piece| piece.contains(&b'\t'))
}

/// Warnings about content that is stored literally but may be a mistake.
pub(super) fn doubts(record: &Record) -> Vec<&'static str> {
    let is_text = [&record.key, &record.value].iter().all(|cell| std::str::from_utf8(cell).is_ok());
    let mut doubts = Vec::new();
    if !is_text {
        doubts.push(
            "bytes that are not valid UTF-8 are stored as they are (--plain hides this warning). For Windows text: \
             iconv -f WINDOWS-1252 -t UTF-8 FILE | quorate import",
        );
    }
    if record.key.trim_ascii().len() < record.key.len() {
        doubts.push("the spaces around a key are a part of it (--plain hides this warning)");
    }
    if record.value.contains(&b'\t') {
        doubts.push("everything after the first tab is the value, further tabs too (--plain hides this warning)");
    }
    doubts
}

/// Whether a cell looks quoted by a spreadsheet or CSV library. These quote either every cell, or
/// only cells with a quote, a tab, a line break or (in Excel) a list separator. So the value
/// `"text"` is literal if its key is not quoted.
fn is_quoted(cell: &[u8], also_without_need: bool) -> bool {
    let Some(inner) = cell.strip_prefix(b"\"") else { return false };
    match inner.strip_suffix(b"\"") {
        Some(inner) => also_without_need || inner.iter().any(|byte| b"\"\t,;".contains(byte)),
        None => true,
    }
}

/// Whether a quoted cell continues on the next line. Quotes inside a cell are doubled, so an odd
/// count means that one is still open.
pub(super) fn is_open(line: &[u8]) -> bool {
    let quotes = line.iter().filter(|byte| **byte == b'"').count();
    !quotes.is_multiple_of(2)
}

fn quoted(line: &[u8]) -> Result<Record, String> {
    let mut cells = Vec::new();
    let mut rest = Some(line);
    while let Some(text) = rest {
        let (cell, after) = cell(text)?;
        cells.push(Bytes::from(cell));
        rest = after;
    }
    match <[Bytes; 2]>::try_from(cells) {
        Ok([key, value]) => Ok(Record { key, value }),
        Err(cells) => Err(format!("{} cells, but KEY<tab>VALUE has two", cells.len())),
    }
}

/// Splits off the first cell. Also returns the text after its tab, if there is one.
fn cell(text: &[u8]) -> Result<(Vec<u8>, Option<&[u8]>), String> {
    let Some(mut rest) = text.strip_prefix(b"\"") else {
        let mut parts = text.splitn(2, |byte| *byte == b'\t');
        let cell = parts.next().unwrap_or_default().to_vec();
        return Ok((cell, parts.next()));
    };
    let mut cell = Vec::new();
    loop {
        let end = rest
            .iter()
            .position(|byte| *byte == b'"')
            .ok_or("a quoted cell has no closing quote")?;
        let (part, after) = rest.split_at(end);
        cell.extend_from_slice(part);
        match after.get(1..).unwrap_or_default() {
            [b'"', more @ ..] => {
                cell.push(b'"');
                rest = more;
            }
            [b'\t', more @ ..] => return Ok((cell, Some(more))),
            [] => return Ok((cell, None)),
            _ => return Err("text after a quoted cell".to_owned()),
        }
    }
}
