//! Parses the input of `import` and `verify`: JSON objects with `key` and `value` (or `key_base64`
//! and `value_base64`) as written by `export`, `KEY<tab>VALUE` lines, and etcd or Consul exports.
//! An input has one format, and is refused if that is in doubt.

use std::collections::BTreeSet;
use std::io::{self, BufRead, Read};
use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use quorate_client::Limits;
use quorate_net::text::{self, Source};
use quorate_protocol::wire::client::is_wait_queue_key;
use quorate_tools::json_stream::{self, LONGEST_BYTES, Responses};

use self::detect_format::Form;
use self::header::Header;
use self::json_format::FormatChoice;
use self::queue_items::{HeldItem, is_delay};
use self::repeated_keys::RepeatedKeys;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;

mod detect_format;
mod expiry;
mod header;
mod input;
mod json;
mod json_format;
mod queue_items;
mod repeated_keys;
mod tsv;

pub use expiry::Expiry;
pub(crate) use input::{Input, Opened};
pub use json_format::JsonFormat;
pub(crate) use queue_items::is_item;
pub use tsv::Cells;

const CR_ALONE: &str = "the lines end with CR alone: run tr '\\r' '\\n' < FILE | quorate import";

/// A key and its value, read from the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// When the key expires.
    pub expiry: Expiry,
}

impl Record {
    fn lasting(key: Bytes, value: Bytes) -> Self {
        Self { key, value, expiry: Expiry::default() }
    }
}

/// A record, and what is known about the input up to it.
pub struct Found {
    /// The record.
    pub record: Record,
    /// If it is a queue's item, the keys with its attempts, its last error and its origin.
    pub notes: Vec<Record>,
    /// How many bytes have been read.
    pub read: u64,
    /// The highest revision of etcd that the input has named so far; 0 for none.
    pub etcd_revision: u64,
}

/// Takes each record. An error ends the reading.
pub type Each<'a> = &'a mut dyn FnMut(Found) -> Result<(), Failed>;

/// The records of a file, or of standard input.
pub struct Records<'a> {
    name: String,
    source: Source<'a>,
    form: Form,
    cells: Cells,
    csv: csv_core::Reader,
    limits: Option<Limits>,
    /// The line on which the latest record began.
    line: u64,
    /// Lines read so far.
    lines: u64,
    /// Suppresses warnings, so that reading a file twice does not print them twice.
    quiet: bool,
    /// The warnings already printed.
    remarks: BTreeSet<String>,
    format: FormatChoice,
    /// The next line that is not blank names the columns.
    skip_header: bool,
    /// `None` if the user has said that every row is a record.
    header: Option<Header>,
    repeated: RepeatedKeys,
    /// The name of a table's third column.
    expiry_column: Option<&'static str>,
    /// Whether to leave out all keys that expire.
    skip_leased: bool,
    /// Whether each record is passed on before the next one is read.
    is_stream: bool,
    /// Whether there was a record, even one that was left out.
    has_record: bool,
    /// Bytes read so far.
    read: u64,
}

impl<'a> Records<'a> {
    /// Reads from `source`, which messages call `name`.
    ///
    /// # Errors
    /// If it cannot be read, or has an unsupported format such as gzip.
    pub fn of(name: &str, source: Source<'a>, cells: Cells) -> Result<Self, Failed> {
        let unreadable = |error| Failed::text_file(name, &error);
        let mut source = text::decoded(source).map_err(unreadable)?;
        let head = detect_format::head(&mut source).map_err(unreadable)?;
        let form = detect_format::detect_form(&head, cells)
            .map_err(|what| Failed::new(exit::USAGE, "bad_record", format!("{name} {what}")))?;
        Ok(Self {
            name: name.to_owned(),
            source: Box::new(io::Cursor::new(head).chain(source)),
            form,
            cells,
            csv: tsv::csv_parser(),
            limits: None,
            line: 0,
            lines: 0,
            quiet: false,
            remarks: BTreeSet::new(),
            format: FormatChoice::default(),
            skip_header: false,
            header: (cells != Cells::Plain).then(Header::default),
            repeated: RepeatedKeys::default(),
            expiry_column: None,
            skip_leased: false,
            is_stream: false,
            has_record: false,
            read: 0,
        })
    }

    /// Reads the input as JSON in this format, if one is given.
    #[must_use]
    pub fn with_format(mut self, format: Option<JsonFormat>) -> Self {
        self.format.named = format;
        if format.is_some() && self.form == Form::Table {
            self.form = Form::Objects;
        }
        self
    }

    /// Takes every row of a table as a record, if `no_header` is set.
    #[must_use]
    pub fn without_header(self, no_header: bool) -> Self {
        Self { header: self.header.filter(|_| !no_header), ..self }
    }

    /// Skips the first line of a table, if `header` is set.
    #[must_use]
    pub fn with_header(self, header: bool) -> Self {
        Self { skip_header: header, ..self }
    }

    /// Holds no record back, if `is_stream` is set.
    #[must_use]
    pub fn streaming(self, is_stream: bool) -> Self {
        Self { is_stream, ..self }
    }

    /// Skips all keys that expire, if `skip_leased` is set.
    #[must_use]
    pub fn without_leased(self, skip_leased: bool) -> Self {
        Self { skip_leased, ..self }
    }

    /// Turns warnings off.
    #[must_use]
    pub fn silent(self) -> Self {
        Self { quiet: true, ..self }
    }

    /// Rejects records that a node with these limits would refuse.
    #[must_use]
    pub fn within(self, limits: Limits) -> Self {
        Self { limits: Some(limits), ..self }
    }

    /// Passes each record to `each`. Returns the highest revision of etcd that the input names, or 0.
    ///
    /// # Errors
    /// At the first record that is invalid, or that `each` fails for. At the end, if the input is
    /// empty, incomplete or ambiguous.
    pub fn for_each(mut self, each: Each<'_>) -> Result<u64, Failed> {
        let is_stream = self.is_stream;
        let mut held = HeldItem::default();
        let mut pass = |found| if is_stream { each(found) } else { held.pass(found, each) };
        let responses = match self.form {
            Form::Table | Form::Lines => self.read_lines(&mut pass).map(|()| Responses::default()),
            Form::Objects => self.read_objects(&mut pass),
        }?;
        held.flush(each)?;
        if let Some((line, what)) = self.header.as_ref().and_then(Header::doubt) {
            self.line = line;
            return Err(self.wrong(&what));
        }
        self.check_whole(responses).map_err(|what| {
            Failed::new(exit::USAGE, "bad_record", format!("{}: {what}", self.name))
        })?;
        Ok(responses.revision)
    }

    fn check_whole(&self, responses: Responses) -> Result<(), String> {
        if !self.has_record {
            return Err(
                "it is empty, or has no records: its export may have failed, or found no keys"
                    .to_owned(),
            );
        }
        if responses.is_partial {
            return Err("etcd has more keys than this file: export them without --limit, or join \
                        all pages in one file"
                .to_owned());
        }
        self.format.finish(self.form == Form::Lines)
    }

    fn read_lines(&mut self, each: Each<'_>) -> Result<(), Failed> {
        while let Some(line) = self.next_line()? {
            self.line = self.lines;
            let record = if is_blank(&line) {
                None
            } else if self.form == Form::Lines {
                self.parse_object(&line)?
            } else if std::mem::take(&mut self.skip_header) {
                self.read_header(line).map(|()| None)?
            } else {
                self.parse_row(line)?
            };
            if let Some(record) = record {
                each(Found { record, notes: Vec::new(), read: self.read, etcd_revision: 0 })?;
            }
        }
        Ok(())
    }

    fn read_objects(&mut self, each: Each<'_>) -> Result<Responses, Failed> {
        let source = std::mem::replace(&mut self.source, Box::new(io::empty()));
        let mut outcome = Ok(());
        let responses = json_stream::read(source, &mut |object| {
            self.line = object.line;
            outcome = self.object(&object.fields, object.in_response).and_then(|record| {
                let Some(record) = record else { return Ok(()) };
                let (read, etcd_revision) = (object.read_bytes, object.etcd_revision);
                each(Found { record, notes: Vec::new(), read, etcd_revision })
            });
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        outcome?;
        responses.map_err(|invalid| {
            self.line = invalid.line;
            self.wrong(&invalid.why)
        })
    }

    fn wrong(&self, what: &str) -> Failed {
        let text = format!("{}:{}: {what}", self.name, self.line);
        Failed::new(exit::USAGE, "bad_record", text)
    }

    /// Says what an import leaves out, unless that was said before.
    fn remark(&mut self, what: &str) {
        if !self.quiet && !self.remarks.contains(what) {
            self.remarks.insert(what.to_owned());
            say(format_args!("quorate: {}:{}: {what}", self.name, self.line));
        }
    }

    /// Checks a record of any format. Returns `None` if it is left out.
    fn admit(&mut self, record: Record, had_lease: bool) -> Result<Option<Record>, Failed> {
        self.has_record = true;
        if is_delay(&record) {
            return self.admit_delay(record);
        }
        if let Some(which) = self.omission(&record, had_lease) {
            self.remark(which);
            return Ok(None);
        }
        if let Some(what) = self.limits.and_then(|limits| limit_violation(&record, &limits)) {
            return Err(self.wrong(&what));
        }
        if !self.quiet
            && let Some(warning) = self.repeated.check(&record.key)
        {
            self.remark(&warning);
        }
        Ok(Some(record))
    }

    /// Why a record is left out, if it is.
    fn omission(&self, record: &Record, had_lease: bool) -> Option<&'static str> {
        if is_wait_queue_key(&record.key) {
            return Some(
                "the keys of clients that hold or wait for locks, elections and queues are left \
                 out: without their owners they would only block other clients",
            );
        }
        match record.expiry.left_ms() {
            None if had_lease => Some(
                "keys that had a lease are left out, because the file does not say when they \
                 expire. To import them, give them a field `ttl_ms`",
            ),
            // The last record of a key counts, so this one removes the value of an earlier one.
            Some(0) if self.repeated.has(&record.key) => None,
            Some(_) if self.skip_leased => Some("keys that expire are left out"),
            Some(0) => Some("keys that have expired are left out"),
            Some(_) | None => None,
        }
    }

    /// Refuses a delay that cannot be kept, because its item would run early.
    fn admit_delay(&self, delay: Record) -> Result<Option<Record>, Failed> {
        let remedy = match delay.expiry.left_ms() {
            None => "the file does not say for how long: export it again with this version",
            Some(_) if self.is_stream => "--stream has written the item already: leave that out",
            Some(0) => return Ok(None),
            Some(_) => return Ok(Some(delay)),
        };
        Err(self.wrong(&format!(
            "this key delays an item of a queue, but {remedy}, or remove this record to make the \
             item ready at once"
        )))
    }

    fn parse_object(&mut self, line: &[u8]) -> Result<Option<Record>, Failed> {
        if !line.trim_ascii_start().starts_with(b"{") {
            return Err(self.wrong(
                "a file has one format, but the first line is a JSON object, and this one is not",
            ));
        }
        let object = json::object(line).map_err(|what| self.wrong(&what))?;
        self.object(&object, false)
    }

    fn object(
        &mut self,
        object: &json::Object,
        in_response: bool,
    ) -> Result<Option<Record>, Failed> {
        let format =
            json::check_for_error(object).and_then(|()| self.format.of(object, in_response));
        let record = format.and_then(|format| json::record(object, format));
        let record = record.map_err(|what| self.wrong(&what))?;
        self.format.note(&record, self.form == Form::Lines);
        if json::has_flags(object) {
            self.remark(
                "this key has Consul flags. Such flags are not imported: Quorate has no field for them",
            );
        }
        self.admit(record, json::had_lease(object))
    }

    /// Reads the next line without its newline. Returns `None` at the end of the input.
    fn next_line(&mut self) -> Result<Option<Vec<u8>>, Failed> {
        let mut line = Vec::new();
        let read = self.source.by_ref().take(LONGEST_BYTES).read_until(b'\n', &mut line);
        let read = read.map_err(|error| Failed::text_file(&self.name, &error))?;
        if read == 0 {
            return Ok(None);
        }
        self.read += read as u64;
        self.lines += 1;
        if line.len() as u64 == LONGEST_BYTES && line.last() != Some(&b'\n') {
            self.line = self.lines;
            return Err(self.wrong("the line is longer than any record can be"));
        }
        if line.last() == Some(&b'\n') {
            line.pop();
        }
        Ok(Some(line))
    }

    /// Reads the rest of the table's row that begins with this line.
    fn row(&mut self, mut line: Vec<u8>) -> Result<Vec<u8>, Failed> {
        let mut is_open = self.cells == Cells::Quoted && tsv::is_open(&line);
        while is_open {
            // A quoted cell may have several lines.
            let Some(more) = self.next_line()?.filter(|_| (line.len() as u64) < LONGEST_BYTES)
            else {
                return Err(self.wrong("a quoted cell has no closing quote"));
            };
            is_open = !tsv::is_open(&more);
            line.push(b'\n');
            line.extend(more);
        }
        if line.last() == Some(&b'\r') {
            line.pop();
        }
        Ok(line)
    }

    /// Checks and drops the header that begins with this line.
    fn read_header(&mut self, line: Vec<u8>) -> Result<(), Failed> {
        if line.trim_ascii_end().contains(&b'\r') && !tsv::is_open(&line) {
            return Err(self.wrong(CR_ALONE));
        }
        let row = self.row(line)?;
        if row.contains(&b'\n') {
            // A stray quote must not make records a part of the header.
            tsv::record(&row, self.cells, &mut self.csv).map_err(|what| self.wrong(&what))?;
        }
        self.expiry_column = header::expiry_column(&row);
        let checked = self.header.as_mut().unwrap_or(&mut Header::default()).skip(&row);
        checked.map_err(|what| self.wrong(&what))
    }

    /// Parses the record that begins with this line.
    fn parse_row(&mut self, line: Vec<u8>) -> Result<Option<Record>, Failed> {
        let row = self.row(line)?;
        let record = tsv::split_expiry(&row, self.expiry_column).and_then(|(row, expiry)| {
            let record = tsv::record(row, self.cells, &mut self.csv)?;
            self.header.iter_mut().try_for_each(|header| header.check(&record, self.line))?;
            tsv::check(row, &record, self.cells)?;
            Ok(Record { expiry, ..record })
        });
        let record = record.map_err(|what| self.wrong(&what))?;
        self.admit(record, false)
    }
}

/// Strips the `@` that Consul's commands expect before a file name, unless the file really has that
/// name.
pub(crate) fn without_at(file: &str) -> &str {
    let is_there = |name: &str| Path::new(name).exists();
    file.strip_prefix('@').filter(|name| !is_there(file) && is_there(name)).unwrap_or(file)
}

/// Whether a line has only spaces, or only tabs, which is how a spreadsheet writes an empty row.
fn is_blank(line: &[u8]) -> bool {
    b" \t".iter().any(|blank| line.iter().all(|byte| byte == blank || *byte == b'\r'))
}

/// Why a node with these limits would refuse a record.
fn limit_violation(record: &Record, limits: &Limits) -> Option<String> {
    let longer = |what, bytes: &Bytes, most: u64| {
        let length = bytes.len() as u64;
        (length > most).then(|| format!("the {what} has {length} bytes, the limit is {most}"))
    };
    if record.key.is_empty() {
        return Some("the key is empty".to_owned());
    }
    longer("key", &record.key, limits.key_bytes)
        .or_else(|| longer("value", &record.value, limits.value_bytes))
}

#[cfg(test)]
mod tests;
