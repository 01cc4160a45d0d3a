//! Checks the top of a table, so that no title, header or swapped column is silently taken as data,
//! and no record is silently skipped.
//!
//! A row of nothing but words may name the columns, in any language, so it gets a warning. It does
//! name them if one of the words is `key` or `value`, and then it is never taken as a record.

use quorate_tools::text::escape;

use super::Record;
use super::tsv::Cells;

/// The most rows that a title is expected to have.
const TITLE_ROWS: u64 = 5;
/// The most cells of a row to look at. A value may have millions of tabs.
const MOST_COLUMNS: usize = 100;

/// An error, or perhaps a warning.
pub(super) type HeaderCheck = Result<Option<String>, String>;

/// What the rows so far show about a table's header.
#[derive(Default)]
pub(super) struct Header {
    /// The rows so far, including a skipped one.
    rows: u64,
    /// Whether `--header` has skipped a row with unknown names, which may have been a title.
    may_have_skipped_title: bool,
    /// Whether a row has had a value. A spreadsheet ends a title in a tab.
    has_seen_value: bool,
}

impl Header {
    /// Whether the rows so far may turn out to be a title.
    pub(super) fn may_follow(&self) -> bool {
        (1..=TITLE_ROWS).contains(&self.rows)
            && (self.may_have_skipped_title || !self.has_seen_value)
    }

    /// Checks the row that `--header` skips.
    pub(super) fn skip(&mut self, row: &[u8]) -> HeaderCheck {
        let names = names(row);
        self.rows += 1;
        self.has_seen_value = true;
        if names.len() < 2 {
            return Err(
                "--header needs two names with a tab between them. If the line is a title, \
                        remove it. Save a CSV file as tab-separated text"
                    .to_owned(),
            );
        }
        check_order(&names)?;
        if names == ["key", "value"] {
            return Ok(None);
        }
        self.may_have_skipped_title = !is_header(&names);
        // The other cells are never shown: if the line is a record, its value may be a secret.
        let first = escape(bare(row.split(|byte| *byte == b'\t').next().unwrap_or_default()));
        Ok(Some(format!(
            "--header skips this line, which has {} columns. The keys are taken from the column \
             \"{first}\"",
            names.len()
        )))
    }

    /// Checks a record that begins in this line.
    pub(super) fn check(&mut self, record: &Record, line: u64, cells: Cells) -> HeaderCheck {
        let Record { key, value } = record;
        let is_first = self.rows == 0;
        let is_at_top = is_first || self.may_follow();
        self.rows += 1;
        if !is_at_top {
            let is_repeated =
                key.eq_ignore_ascii_case(b"key") && value.eq_ignore_ascii_case(b"value");
            return Ok(
                is_repeated.then(|| taken_as_record(key, "remove it if it names the columns"))
            );
        }
        let has_value = !value.trim_ascii().is_empty();
        self.has_seen_value |= has_value;
        let names = names(&[&key[..], value].join(&b'\t'));
        if cells == Cells::Plain && !is_header(&names) {
            return Ok(None);
        }
        if cells != Cells::Plain && is_header(&names) {
            return Err(format!(
                "{}. If all lines are records, use --plain",
                refusal(&names, line, is_first)
            ));
        }
        let advice = match is_first {
            true if !has_value => "it has no value, so remove it if it is a title",
            true if are_words(&names) => "--header skips the line, if it names the columns",
            false if is_header(&names) => {
                "if it names the columns, remove it and any title above it"
            }
            true | false => return Ok(None),
        };
        Ok(Some(taken_as_record(key, advice)))
    }
}

/// Why a header that `--header` has not skipped is refused.
fn refusal(names: &[String], line: u64, is_first: bool) -> String {
    match check_order(names) {
        Err(why) => why,
        Ok(()) if is_first => "this line names the columns: --header skips it".to_owned(),
        Ok(()) => format!(
            "this line names the columns, so what is above it is a title. Leave the title out: \
             tail -n +{line} FILE | quorate import --header"
        ),
    }
}

fn taken_as_record(key: &[u8], advice: &str) -> String {
    format!("\"{}\" is treated as an ordinary record: {advice}", escape(key))
}

fn check_order(names: &[String]) -> Result<(), String> {
    match names.iter().position(|name| name == "value") {
        None | Some(1) => Ok(()),
        Some(at) => Err(format!(
            "\"value\" is column {}, but the keys must be in the first column, and the values in \
             the second",
            at + 1
        )),
    }
}

fn is_header(names: &[String]) -> bool {
    are_words(names) && names.iter().any(|name| name == "key" || name == "value")
}

/// A column may lack a name, as that of the row numbers often does.
fn are_words(names: &[String]) -> bool {
    let is_word = |name: &String| name.chars().all(|it| it.is_alphabetic() || " _".contains(it));
    names.len() >= 2 && names.iter().all(is_word)
}

/// The first cells of a row, in lower case.
fn names(row: &[u8]) -> Vec<String> {
    let cells = row.trim_ascii_end().split(|byte| *byte == b'\t').take(MOST_COLUMNS);
    cells.map(|cell| String::from_utf8_lossy(bare(cell)).to_lowercase()).collect()
}

/// A cell without the spaces and quotes around it.
fn bare(cell: &[u8]) -> &[u8] {
    let cell = cell.trim_ascii();
    cell.strip_prefix(b"\"").and_then(|it| it.strip_suffix(b"\"")).unwrap_or(cell).trim_ascii()
}
