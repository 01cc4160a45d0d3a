//! Parses `KEY<tab>VALUE` lines with plain, escaped or quoted cells.

use bytes::Bytes;
use csv_core::{ReadFieldResult, Reader, ReaderBuilder, Terminator};

use super::{CR_ALONE, Expiry, Record};
use crate::cli::shared::output::unescape;

/// How the cells of tab-separated lines are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cells {
    /// Cells are literal, but whatever looks like another format or a mistake is refused.
    Undecided,
    /// Cells are literal.
    Plain,
    /// Cells contain the escapes `\t`, `\n`, `\r`, `\\` and `\xNN`, as written by `jq -r @tsv`.
    Escaped,
    /// Cells with a quote, tab or line break are quoted, as by spreadsheets and Python's csv
    /// module.
    Quoted,
}

const NO_TAB: &str = "neither a JSON object nor KEY<tab>VALUE. If the line is a title, remove it. \
    Save a CSV file as tab-separated text, and import that with --quoted. etcdctl needs `-w json`";

const ENV_FILE: &str = "neither comments nor KEY=VALUE lines are read. Remove a comment. Programs \
    differ on the quotes in a .env file, but one without quotes can be converted: \
    awk '/^[^#]*=/ { sub(/^export /, \"\"); sub(/=/, \"\\t\"); print }' FILE | quorate import --plain";

/// Why a line without a tab is refused.
pub(super) fn without_tab(line: &[u8]) -> &'static str {
    let setting = line.trim_ascii_start();
    let setting = setting.strip_prefix(b"export ").unwrap_or(setting);
    let name = setting.iter().position(|byte| *byte == b'=').map(|end| setting[..end].trim_ascii());
    let is_setting = name.is_some_and(|name| !name.iter().any(|byte| b" ,;".contains(byte)));
    if is_setting || setting.starts_with(b"#") { ENV_FILE } else { NO_TAB }
}

/// The parser of quoted cells, which takes too long to build for each row.
pub(super) fn csv_parser() -> Reader {
    ReaderBuilder::new().delimiter(b'\t').terminator(Terminator::Any(b'\n')).build()
}

/// Takes the third cell off a row, if the header has named such a `column`.
pub(super) fn split_expiry<'a>(
    row: &'a [u8],
    column: Option<&str>,
) -> Result<(&'a [u8], Expiry), String> {
    let Some(name) = column else { return Ok((row, Expiry::default())) };
    let tab =
        row.iter().rposition(|byte| *byte == b'\t').filter(|tab| row[..*tab].contains(&b'\t'));
    // Without its last cell, a key that should expire would last for ever.
    let tab =
        tab.ok_or_else(|| format!("the line has no cell for `{name}`: write -1 for never"))?;
    let cell = String::from_utf8_lossy(&row[tab + 1..]);
    Ok((&row[..tab], Expiry::default().with(name, cell.trim().trim_matches('"'))?))
}

/// Parses a row as a record.
pub(super) fn record(line: &[u8], cells: Cells, csv: &mut Reader) -> Result<Record, String> {
    if cells != Cells::Plain && line.trim_ascii_start().starts_with(b"{\"") {
        return Err("a file has one format, but this line is JSON, and the first one is not. \
                    Import them separately"
            .to_owned());
    }
    let tab = line.iter().position(|byte| *byte == b'\t').ok_or_else(|| without_tab(line))?;
    if cells != Cells::Plain && line.starts_with("\u{feff}".as_bytes()) {
        let text = "the line begins with a byte order mark, which would become a part of its key. \
                    If files were joined, import them one by one";
        return Err(text.to_owned());
    }
    if cells == Cells::Quoted {
        return quoted(line, csv);
    }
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
    Ok(Record::lasting(bytes(key)?, bytes(value)?))
}

/// Whether a value looks like more records separated by carriage returns, as old Mac programs
/// write.
fn holds_lines(value: &[u8]) -> bool {
    let mut pieces =
        value.split(|byte| *byte == b'\r').skip(1).filter(|piece| !piece.is_empty()).peekable();
    pieces.peek().is_some() && pieces.all(|piece| piece.contains(&b'\t'))
}

/// Refuses content that is more likely a mistake than data, unless the format says that it is data.
pub(super) fn check(row: &[u8], record: &Record, cells: Cells) -> Result<(), &'static str> {
    if matches!(cells, Cells::Plain | Cells::Escaped) {
        Ok(())
    } else if std::str::from_utf8(row).is_err() {
        Err("the line is not valid UTF-8. For Windows text: iconv -f WINDOWS-1252 -t UTF-8 FILE | \
             quorate import. For binary data, use --plain")
    } else if record.key.trim_ascii().len() < record.key.len() && !row.starts_with(b"\"") {
        Err("the key has spaces around it: remove them, or use --plain if they are part of it")
    } else if cells == Cells::Undecided && record.value.contains(&b'\t') {
        Err(
            "the line has more than two cells: remove the others, or use --plain if the value has tabs. \
             A time to live needs --header, and the name ttl_ms for the third column",
        )
    } else {
        Ok(())
    }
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
    !quotes(line).is_multiple_of(2)
}

fn quoted(row: &[u8], csv: &mut Reader) -> Result<Record, String> {
    csv.reset();
    let mut buffer = vec![0; row.len() + 1];
    let mut cells = Vec::new();
    let mut rest = row;
    let mut has_more = true;
    while has_more {
        let (result, read, written) = csv.read_field(rest, &mut buffer);
        has_more = result == ReadFieldResult::Field { record_end: false };
        let cell = &buffer[..written];
        if !is_written_as(cell, &rest[..read - usize::from(has_more)]) {
            return Err("a quote is not closed, or is in the middle of a cell".to_owned());
        }
        cells.push(Bytes::copy_from_slice(cell));
        rest = &rest[read..];
    }
    match <[Bytes; 2]>::try_from(cells) {
        Ok([key, value]) => Ok(Record::lasting(key, value)),
        Err(cells) => Err(format!("{} cells, but KEY<tab>VALUE has two", cells.len())),
    }
}

/// Whether `text` is the cell itself, or the cell in quotes with its own quotes doubled. The parser
/// refuses nothing, and would silently join the rows between two stray quotes.
fn is_written_as(cell: &[u8], text: &[u8]) -> bool {
    match text {
        [b'"', inner @ .., b'"'] => inner.len() == cell.len() + quotes(cell),
        _ => text == cell,
    }
}

fn quotes(text: &[u8]) -> usize {
    text.iter().filter(|byte| **byte == b'"').count()
}
