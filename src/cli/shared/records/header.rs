//! Checks the line that names a table's columns, so that no title, header or swapped column is
//! silently taken as data, and no record is silently skipped.
//!
//! Any word can be a key, so only a clear mistake is an error. A doubt is a warning.

use quorate_tools::text::escape;

use super::Record;
use super::tsv::Cells;

const KEY_NAMES: [&str; 7] = ["key", "keys", "name", "id", "path", "setting", "parameter"];
const VALUE_NAMES: [&str; 6] = ["value", "values", "content", "wert", "valeur", "valor"];
/// The most rows that a title is expected to have.
const TITLE_ROWS: u64 = 5;

/// An error, or perhaps a warning.
pub(super) type HeaderCheck = Result<Option<String>, String>;

/// What the rows so far show about a table's header.
#[derive(Default)]
pub(super) struct Header {
    /// Whether the skipped line had unknown names, and so may have been a title.
    may_be_title: bool,
    /// The rows checked so far, including a skipped one.
    rows: u64,
    /// How many of them have no value. A spreadsheet ends a title in a tab.
    rows_without_value: u64,
}

impl Header {
    /// Checks the line that `--header` skips.
    pub(super) fn skip(&mut self, line: &[u8]) -> HeaderCheck {
        self.rows += 1;
        let cells: Vec<&[u8]> = line.trim_ascii_end().split(|byte| *byte == b'\t').collect();
        // The other cells are never shown: if the line is a record, its value may be a secret.
        let first = escape(bare(cells.first().copied().unwrap_or_default()));
        let doubt = match cells[..] {
            [key, value] if are_names(key, value) => return Ok(None),
            [value, key, ..] if are_names(key, value) => return Err(swapped(value)),
            [_, _] => format!("the keys are taken from the column \"{first}\""),
            [_] => "it has one cell, like a title. The next line is taken as a record".to_owned(),
            _ => format!("it has {} columns, not two. The keys are in \"{first}\"", cells.len()),
        };
        self.may_be_title = true;
        Ok(Some(format!("--header skips this line: {doubt}")))
    }

    /// Checks a record that begins on this line.
    pub(super) fn check(&mut self, record: &Record, line: u64, cells: Cells) -> HeaderCheck {
        let Record { key, value } = record;
        self.rows += 1;
        if self.rows == 1 && cells != Cells::Plain && are_names(value, key) {
            return Err(format!("{}. If the line is a record, use --plain", swapped(key)));
        }
        let is_header = are_names(key, value) || are_names(value, key);
        if is_header && self.may_be_title && self.rows <= TITLE_ROWS + 1 {
            return Err(format!(
                "this line names the columns, so --header has skipped a title. Leave the title \
                 out: tail -n +{line} FILE | quorate import --header"
            ));
        }
        let titles = self.rows_without_value;
        let follows_title = (1..=TITLE_ROWS).contains(&titles) && titles + 1 == self.rows;
        if is_header && follows_title && cells != Cells::Plain {
            return Err(format!(
                "this line names the columns, so what is above it is a title. Leave the title \
                 out: tail -n +{line} FILE | quorate import --header. If all lines are records, \
                 use --plain"
            ));
        }
        let has_no_value = value.trim_ascii().is_empty();
        self.rows_without_value += u64::from(has_no_value);
        let advice = match self.rows {
            1 if has_a_name(key, value) => "--header skips the line",
            1 if has_no_value && cells != Cells::Plain => {
                "it has no value, so remove it if it is a title"
            }
            _ if is_header => "if it names the columns, remove the line and any title above it",
            _ => return Ok(None),
        };
        Ok(Some(format!("\"{}\" is treated as an ordinary record: {advice}", escape(key))))
    }

    /// Adds advice to the error of a line that may be a title.
    pub(super) fn explain(&self, line: &[u8], error: &str) -> String {
        let is_at_top = self.rows == u64::from(self.may_be_title);
        if is_at_top && !line.contains(&b'\t') {
            return format!("{error}. If the line is a title, remove it");
        }
        error.to_owned()
    }
}

fn swapped(first: &[u8]) -> String {
    format!(
        "the first column is \"{}\", so values would become keys: put the column of the keys first",
        escape(bare(first))
    )
}

fn are_names(key: &[u8], value: &[u8]) -> bool {
    is_one_of(key, &KEY_NAMES) && is_one_of(value, &VALUE_NAMES)
}

fn has_a_name(key: &[u8], value: &[u8]) -> bool {
    is_one_of(key, &KEY_NAMES) || [key, value].iter().any(|cell| is_one_of(cell, &VALUE_NAMES))
}

fn is_one_of(cell: &[u8], names: &[&str]) -> bool {
    let cell = bare(cell);
    names.iter().any(|name| cell.eq_ignore_ascii_case(name.as_bytes()))
}

/// A cell without the spaces and quotes around it.
fn bare(cell: &[u8]) -> &[u8] {
    let cell = cell.trim_ascii();
    cell.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(cell).trim_ascii()
}
