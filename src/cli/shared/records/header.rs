//! Checks the top of a table, so that no title, header or swapped column is silently taken as data,
//! and no record is silently skipped.
//!
//! A first row of nothing but words may name the columns, in any language, so an option must say
//! whether it does. It certainly does if one of the words is `key` or `value`.

use super::tsv::without_tab;
use super::{Expiry, Record};

/// The most rows that a title is expected to have.
const TITLE_ROWS: u64 = 5;
/// The most cells of a row to look at. A value may have millions of tabs.
const MOST_COLUMNS: usize = 100;

const IF_RECORD: &str = "If it is a record, use --no-header or --plain";

/// What the rows so far show about a table's header.
#[derive(Default)]
pub(super) struct Header {
    /// The rows so far, including a skipped one.
    rows: u64,
    /// Whether `--header` has skipped a row with unknown names, which may have been a title.
    may_have_skipped_title: bool,
    /// Whether a row has had a value. A spreadsheet ends a title in a tab.
    has_seen_value: bool,
    /// The line of the first row, and why that may not be a record.
    doubt: Option<(u64, &'static str)>,
}

impl Header {
    /// Checks the row that `--header` skips.
    pub(super) fn skip(&mut self, row: &[u8]) -> Result<(), String> {
        let names = names(row);
        self.rows += 1;
        self.has_seen_value = true;
        if names.len() < 2 {
            return Err(format!(
                "--header needs two names with a tab between them: {}",
                without_tab(row)
            ));
        }
        self.may_have_skipped_title = !is_header(&names);
        check_order(&names)
    }

    /// Checks a record that begins in this line.
    pub(super) fn check(&mut self, record: &Record, line: u64) -> Result<(), String> {
        let Record { key, value, .. } = record;
        let is_first = self.rows == 0;
        let is_at_top =
            self.rows <= TITLE_ROWS && (self.may_have_skipped_title || !self.has_seen_value);
        self.rows += 1;
        if !is_at_top {
            let is_repeated =
                key.eq_ignore_ascii_case(b"key") && value.eq_ignore_ascii_case(b"value");
            let text = "this line names the columns: remove it and any title above it, or import \
                        joined files one by one";
            return if is_repeated { Err(format!("{text}. {IF_RECORD}")) } else { Ok(()) };
        }
        let has_value = !value.trim_ascii().is_empty();
        self.has_seen_value |= has_value;
        let names = names(&[&key[..], value].join(&b'\t'));
        if is_header(&names) {
            return Err(format!("{}. {IF_RECORD}", refusal(&names, line, is_first)));
        }
        if is_first && !has_value {
            self.doubt = Some((line, "this line has no value, so remove it if it is a title"));
        } else if is_first && are_words(&names) {
            self.doubt =
                Some((line, "this line has only words: if it names the columns, use --header"));
        }
        Ok(())
    }

    /// The line and the text of a refusal, once all rows are read. A row by itself heads nothing.
    pub(super) fn doubt(&self) -> Option<(u64, String)> {
        let (line, text) = self.doubt.filter(|_| self.rows > 1)?;
        Some((line, format!("{text}. {IF_RECORD}")))
    }
}

/// The name of a header's third and last column, if that says when the keys expire.
pub(super) fn expiry_column(row: &[u8]) -> Option<&'static str> {
    let [_, _, third] = <[String; 3]>::try_from(names(row)).ok()?;
    Expiry::FIELDS.into_iter().find(|name| *name == third)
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
