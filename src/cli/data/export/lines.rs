//! Prints an export so that only a whole one can be parsed.
//!
//! JSON lines have no mark for their end. So each record's closing brace is written only with the
//! next record, or once the export has succeeded. However else the command ends, even by `kill -9`,
//! its last line is not valid JSON.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use serde_json::{Map, Value};

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, insert_bytes, print_line, unread_is_fine, warn};

const BUFFER_BYTES: usize = 64 << 10;

/// The lines have no field for a lease, and programs compare them with earlier exports.
const LEASES_ARE_LOST: &str = "leases are not exported: after an import such keys never expire. \
    From a running cluster, `quorate range --prefix PREFIX -o jsonl` marks them for \
    `import --skip-leased`";

/// The output of an export.
pub(super) struct Lines<'a> {
    common: &'a Common,
    /// Standard output without its own buffer, which writes whole lines. `None` for a terminal.
    file: Option<File>,
    buffer: String,
    has_record: bool,
    has_warned: bool,
}

impl<'a> Lines<'a> {
    pub(super) fn new(common: &'a Common) -> Result<Self, Failed> {
        let out = io::stdout().as_fd().try_clone_to_owned();
        let out = out.map_err(|error| Failed::file("standard output", &error))?;
        let file = Some(File::from(out)).filter(|file| !file.is_terminal());
        Ok(Self { common, file, buffer: String::new(), has_record: false, has_warned: false })
    }

    pub(super) fn print(
        &mut self,
        key: &[u8],
        value: &[u8],
        is_leased: bool,
    ) -> Result<(), Failed> {
        if is_leased && !self.common.quiet && !std::mem::replace(&mut self.has_warned, true) {
            warn(self.common.json(), LEASES_ARE_LOST);
        }
        let mut record = Map::new();
        insert_bytes(&mut record, "key", key);
        insert_bytes(&mut record, "value", value);
        let line = Value::from(record).to_string();
        if self.file.is_none() {
            return print_line(line);
        }
        if std::mem::replace(&mut self.has_record, true) {
            self.buffer.push_str("}\n");
        }
        self.buffer.push_str(line.strip_suffix('}').expect("it is an object"));
        if self.buffer.len() < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    /// Writes the rest, and returns the export's outcome.
    pub(super) fn end(mut self, outcome: Result<(), Failed>) -> Result<(), Failed> {
        self.buffer.push_str(match (outcome.is_ok(), self.has_record) {
            (true, true) => "}\n",
            // An empty file would look like an export of no keys.
            (false, false) => "{",
            (true, false) | (false, true) => "",
        });
        outcome.and(self.flush())
    }

    fn flush(&mut self) -> Result<(), Failed> {
        let written = self.file.iter_mut().try_for_each(|it| it.write_all(self.buffer.as_bytes()));
        self.buffer.clear();
        written.or_else(unread_is_fine)
    }
}
