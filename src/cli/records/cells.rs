//! A record as a line `KEY<tab>VALUE`, as it stands or as tables are saved.

use bytes::Bytes;

use super::Record;
use crate::cli::output::unescape;

/// How the cells of tab-separated lines are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cells {
    /// As they stand; one that a spreadsheet may have quoted is refused.
    Undecided,
    /// As they stand.
    Plain,
    /// With `\t`, `\n`, `\r`, `\\` and `\xNN` for bytes, as `jq -r @tsv` writes them.
    Escaped,
    /// In quotes where they hold a quote, a tab or a line end, as spreadsheets and Python's csv module
    /// write them.
    Quoted,
}

/// The record in a line.
pub(super) fn record(line: &[u8], cells: Cells) -> Result<Record, String> {
    if !line.contains(&b'\t') && line.iter().any(|byte| b",;".contains(byte)) {
        let text = "no tab, so it looks like CSV: save it as tab-separated text, and import that \
                    with --quoted";
        return Err(text.to_owned());
    }
    if cells == Cells::Quoted {
        return quoted(line);
    }
    let tab = line.iter().position(|byte| *byte == b'\t');
    let tab = tab.ok_or("neither a JSON object nor KEY<tab>VALUE")?;
    let (key, value) = line.split_at(tab);
    let value = value.get(1..).unwrap_or_default();
    if cells == Cells::Undecided && (is_quoted(key, true) || is_quoted(value, false)) {
        return Err(
            "a cell in quotes: say --quoted where a spreadsheet or a csv module wrote it, \
                    --plain where the quotes belong to it"
                .to_owned(),
        );
    }
    if cells == Cells::Undecided && holds_lines(value) {
        return Err(
            "the lines end with CR alone: tr '\\r' '\\n' < FILE | quorate import".to_owned()
        );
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

/// Whether further records follow behind carriage returns, as old programs for the Mac save them.
fn holds_lines(value: &[u8]) -> bool {
    let mut pieces =
        value.split(|byte| *byte == b'\r').skip(1).filter(|piece| !piece.is_empty()).peekable();
    pieces.peek().is_some() && pieces.all(|piece| piece.contains(&b'\t'))
}

/// Whether a table's first record looks like the names of its columns.
pub(super) fn looks_like_header(record: &Record) -> bool {
    let is_one_of = |cell: &[u8], names: &[&str]| {
        names.iter().any(|name| cell.trim_ascii().eq_ignore_ascii_case(name.as_bytes()))
    };
    is_one_of(
        &record.key,
        &["key", "keys", "value", "values", "name", "id", "path", "setting", "parameter"],
    ) || is_one_of(&record.value, &["value", "values", "content", "wert", "valeur", "valor"])
}

/// What is stored as it stands, and may have been meant otherwise.
pub(super) fn doubts(record: &Record) -> Vec<&'static str> {
    let is_text = [&record.key, &record.value].iter().all(|cell| std::str::from_utf8(cell).is_ok());
    let mut doubts = Vec::new();
    if !is_text {
        doubts.push(
            "bytes that are no UTF-8 are stored as they are (--plain says so). Of Windows' own text: \
             iconv -f WINDOWS-1252 -t UTF-8 FILE | quorate import",
        );
    }
    if record.value.contains(&b'\t') {
        doubts.push("all behind the first tab is the value, further tabs too (--plain says so)");
    }
    doubts
}

/// Whether a cell looks as if a table's writer had quoted it: that is done only to cells with a quote, a tab,
/// a line end or (by Excel) a list separator in them, or to all.
/// So a value `"text"` is one as it stands, where its key has no quotes.
fn is_quoted(cell: &[u8], also_without_need: bool) -> bool {
    let Some(inner) = cell.strip_prefix(b"\"") else { return false };
    match inner.strip_suffix(b"\"") {
        Some(inner) => also_without_need || inner.iter().any(|byte| b"\"\t,;".contains(byte)),
        None => true,
    }
}

/// Whether a quoted cell goes on behind the line's end: a quote within one is doubled.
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
        Err(cells) => Err(format!("{} cells, where KEY<tab>VALUE has two", cells.len())),
    }
}

/// The first cell, and what is behind its tab.
fn cell(text: &[u8]) -> Result<(Vec<u8>, Option<&[u8]>), String> {
    let Some(mut rest) = text.strip_prefix(b"\"") else {
        let mut parts = text.splitn(2, |byte| *byte == b'\t');
        let cell = parts.next().unwrap_or_default().to_vec();
        return Ok((cell, parts.next()));
    };
    let mut cell = Vec::new();
    loop {
        let end = rest.iter().position(|byte| *byte == b'"').ok_or("a quoted cell does not end")?;
        let (part, after) = rest.split_at(end);
        cell.extend_from_slice(part);
        match after.get(1..).unwrap_or_default() {
            [b'"', more @ ..] => {
                cell.push(b'"');
                rest = more;
            }
            [b'\t', more @ ..] => return Ok((cell, Some(more))),
            [] => return Ok((cell, None)),
            _ => return Err("text behind a quoted cell".to_owned()),
        }
    }
}
