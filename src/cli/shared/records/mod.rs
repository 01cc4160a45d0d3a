//! Parses the input of `import` and `verify`: JSON objects with `key` and `value` (or `key_base64`
//! and `value_base64`) as written by `export`, `KEY<tab>VALUE` lines, and etcd or Consul exports.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::ops::ControlFlow;
use std::path::Path;

use bytes::Bytes;
use quorate_client::Limits;
use quorate_net::text::{self, Source};
use quorate_protocol::wire::client::is_wait_queue_key;
use quorate_tools::json_stream::{self, LONGEST_BYTES, Responses};

use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::stderr::say;

mod detect_etcd_json;
mod detect_format;
mod header;
mod json;
mod repeated_keys;
mod tsv;

pub use tsv::Cells;

const CR_ALONE: &str = "the lines end with CR alone: run tr '\\r' '\\n' < FILE | quorate import";

/// A key and its value, read from the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
}

/// A record, and what is known about the input up to it.
pub struct Found {
    /// The record.
    pub record: Record,
    /// How many bytes have been read.
    pub read: u64,
    /// The highest revision of etcd that the input has named so far; 0 for none.
    pub etcd_revision: u64,
}

/// Takes each record. An error ends the reading.
type Each<'a> = &'a mut dyn FnMut(Found) -> Result<(), Failed>;

/// The records of a file, or of standard input.
pub struct Records {
    name: String,
    source: Source<'static>,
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
    origin: JsonOrigin,
    /// The next line that is not blank names the columns.
    skip_header: bool,
    header: Header,
    repeated: RepeatedKeys,
    /// Whether to leave out keys that had a lease.
    skip_leased: bool,
    /// Whether the latest record had a lease.
    had_lease: bool,
    /// Whether every record so far is from etcd and has no value; `None` before the first one.
    only_keys: Option<bool>,
    /// Whether every record so far looks like base64; `None` before the first one.
    all_encoded: Option<bool>,
    /// Bytes read so far.
    read: u64,
    /// The size of the input in bytes, if known.
    pub total: Option<u64>,
}

impl Records {
    /// Opens a file, or `-` for standard input.
    ///
    /// # Errors
    /// If the file cannot be opened, or has an unsupported format such as gzip.
    pub fn open(file: &str, cells: Cells) -> Result<Self, Failed> {
        let file = without_at(file);
        let (source, total): (Source<'_>, _) = if file == "-" {
            (Box::new(BufReader::new(io::stdin())), None)
        } else {
            let opened = File::open(file).map_err(|error| Failed::file(file, &error))?;
            let total = opened.metadata().ok().map(|metadata| metadata.len());
            (Box::new(BufReader::with_capacity(1 << 20, opened)), total)
        };
        let name = if file == "-" { "standard input" } else { file };
        Self::of(name, source, total, cells)
    }

    /// Reads from `source`, which messages call `name`. `total` is its size, if that is known.
    ///
    /// # Errors
    /// If it cannot be read, or has an unsupported format.
    pub fn of(
        name: &str,
        source: Source<'static>,
        total: Option<u64>,
        cells: Cells,
    ) -> Result<Self, Failed> {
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
            origin: JsonOrigin::default(),
            skip_header: false,
            header: Header::default(),
            repeated: RepeatedKeys::default(),
            skip_leased: false,
            had_lease: false,
            only_keys: None,
            all_encoded: None,
            read: 0,
            total,
        })
    }

    /// Skips the first line of a table, if `header` is set.
    #[must_use]
    pub fn with_header(self, header: bool) -> Self {
        Self { skip_header: header, ..self }
    }

    /// Skips keys that had a lease, if `skip_leased` is set.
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
    /// At the first record that is invalid, or that `each` fails for.
    pub fn for_each(mut self, each: Each<'_>) -> Result<u64, Failed> {
        let responses = match self.form {
            Form::Lines => self.read_lines(each).map(|()| Responses::default()),
            Form::Objects => self.read_objects(each),
        }?;
        self.remark_on_whole_input(responses);
        Ok(responses.revision)
    }

    fn read_lines(&mut self, each: Each<'_>) -> Result<(), Failed> {
        // A pipe cannot be checked beforehand, so what may be a title waits for the rows after it.
        let mut held = VecDeque::new();
        while let Some(line) = self.next_line()? {
            self.line = self.lines;
            self.had_lease = false;
            if is_blank(&line) {
                continue;
            }
            let is_header = std::mem::take(&mut self.skip_header);
            let is_row = !is_object(&line);
            if is_header && is_row {
                self.read_header(line)?;
                continue;
            }
            let record = if is_row { self.parse_row(line) } else { self.parse_object(&line) };
            let Some(record) = self.unless_skipped(record?) else { continue };
            let found = Found { record, read: self.read, etcd_revision: 0 };
            if is_row && self.header.may_follow() {
                held.push_back(found);
                continue;
            }
            while let Some(earlier) = held.pop_front() {
                each(earlier)?;
            }
            each(found)?;
        }
        held.into_iter().try_for_each(each)
    }

    fn read_objects(&mut self, each: Each<'_>) -> Result<Responses, Failed> {
        let source = std::mem::replace(&mut self.source, Box::new(io::empty()));
        let mut outcome = Ok(());
        let responses = json_stream::read(source, &mut |object| {
            self.line = object.line;
            self.origin.in_etcd_answer = object.in_response;
            outcome = self.object(&object.fields).and_then(|record| {
                let Some(record) = self.unless_skipped(record) else { return Ok(()) };
                each(Found { record, read: object.read_bytes, etcd_revision: object.etcd_revision })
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

    /// Prints a warning about suspicious input, unless it was printed before.
    fn remark(&mut self, what: &str) {
        if !self.quiet && !self.remarks.contains(what) {
            self.remarks.insert(what.to_owned());
            say(format_args!("quorate: {}:{}: {what}", self.name, self.line));
        }
    }

    fn validate(&mut self, record: Result<Record, String>) -> Result<Record, Failed> {
        let record = record.map_err(|what| self.wrong(&what))?;
        self.all_encoded =
            Some(self.all_encoded != Some(false) && detect_etcd_json::looks_encoded(&record));
        let only_key = self.origin.in_etcd_answer && record.value.is_empty();
        self.only_keys = Some(self.only_keys != Some(false) && only_key);
        let limits = self.limits.filter(|_| !(self.skip_leased && self.had_lease));
        match limits.and_then(|limits| limit_violation(&record, &limits)) {
            Some(what) => Err(self.wrong(&what)),
            None => Ok(record),
        }
    }

    fn parse_object(&mut self, line: &[u8]) -> Result<Record, Failed> {
        let object = json::object(line).map_err(|what| self.wrong(&what))?;
        self.object(&object)
    }

    fn object(&mut self, object: &json::Object) -> Result<Record, Failed> {
        let read = json::record(object, &mut self.origin);
        if matches!(read, Ok((_, Lost::Flags))) {
            self.remark("this key has Consul flags. Such flags are not imported: Quorate has no field for them");
        }
        self.had_lease = matches!(read, Ok((_, Lost::Lease)));
        if self.had_lease && !self.skip_leased {
            self.remark(
                "leases are not imported: such keys never expire, so a lock among them stays \
                 held. --skip-leased leaves them out",
            );
        }
        self.validate(read.map(|(record, _)| record))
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

    fn report(&mut self, check: HeaderCheck) -> Result<(), Failed> {
        if let Some(warning) = check.map_err(|what| self.wrong(&what))? {
            self.remark(&warning);
        }
        Ok(())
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
        let check = self.header.skip(&row);
        self.report(check)
    }

    /// Parses the record that begins with this line.
    fn parse_row(&mut self, line: Vec<u8>) -> Result<Record, Failed> {
        let row = self.row(line)?;
        let record = tsv::record(&row, self.cells, &mut self.csv);
        let record = record.map_err(|what| self.wrong(&what))?;
        let check = self.header.check(&record, self.line, self.cells);
        self.report(check)?;
        if self.cells == Cells::Undecided && !self.quiet {
            tsv::doubts(&record).into_iter().for_each(|doubt| self.remark(doubt));
        }
        self.validate(Ok(record))
    }
}

/// Strips the `@` that Consul's commands expect before a file name, unless the file really has that
/// name.
pub(crate) fn without_at(file: &str) -> &str {
    let is_there = |name: &str| Path::new(name).exists();
    file.strip_prefix('@').filter(|name| !is_there(file) && is_there(name)).unwrap_or(file)
}

fn is_object(line: &[u8]) -> bool {
    line.starts_with(b"{") || line.trim_ascii_start().starts_with(b"{\"")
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

impl Records {
    fn unless_skipped(&mut self, record: Record) -> Option<Record> {
        if let Some(reason) = self.reason_to_skip(&record) {
            self.remark(reason);
            return None;
        }
        self.remark_on_repeated(&record);
        Some(record)
    }

    fn reason_to_skip(&self, record: &Record) -> Option<&'static str> {
        if self.skip_leased && self.had_lease {
            return Some("keys that had a lease are left out");
        }
        is_wait_queue_key(&record.key).then_some(
            "the keys of clients that hold or wait for locks, elections and queues are left out: \
             without their owners they would block other clients for ever",
        )
    }

    fn remark_on_repeated(&mut self, record: &Record) {
        if !self.quiet
            && let Some(warning) = self.repeated.check(&record.key)
        {
            self.remark(&warning);
        }
    }

    /// Warns about input that is valid, but probably not what the user meant to export.
    fn remark_on_whole_input(&mut self, responses: Responses) {
        if self.all_encoded == Some(true) {
            self.remark(
                "all keys and values look like base64, and are taken as text. To decode them, name \
                 the fields key_base64 and value_base64, or import the whole output of `etcdctl \
                 get -w json`",
            );
        }
        if self.only_keys == Some(true) {
            self.remark("all values are empty: was the file exported with --keys-only?");
        }
        if responses.is_partial {
            self.remark("etcd has more keys than this file: export them without --limit");
        }
    }
}

#[cfg(test)]
mod tests;

use detect_etcd_json::JsonOrigin;
use detect_format::Form;
use header::{Header, HeaderCheck};
use json::Lost;
use repeated_keys::RepeatedKeys;
