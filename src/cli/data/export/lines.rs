//! Prints an export so that only a whole one can be parsed.
//!
//! JSON lines have no mark for their end. So each record's closing brace is written only with the
//! next record, or once the export has succeeded. However else the command ends, even by `kill -9`,
//! its last line is not valid JSON.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;

use serde_json::{Map, Value};

use crate::cli::shared::output::{Failed, insert_bytes, print_line, unread_is_fine};
use crate::cli::shared::records::Expiry;

const BUFFER_BYTES: usize = 64 << 10;

/// The output of an export.
pub(super) struct Lines {
    /// Standard output without its own buffer, which writes whole lines. `None` for a terminal.
    file: Option<File>,
    buffer: String,
    has_record: bool,
}

impl Lines {
    pub(super) fn new() -> Result<Self, Failed> {
        let out = io::stdout().as_fd().try_clone_to_owned();
        let out = out.map_err(|error| Failed::file("standard output", &error))?;
        let file = Some(File::from(out)).filter(|file| !file.is_terminal());
        Ok(Self { file, buffer: String::new(), has_record: false })
    }

    pub(super) fn print(&mut self, key: &[u8], value: &[u8], expiry: Expiry) -> Result<(), Failed> {
        let mut record = Map::new();
        insert_bytes(&mut record, "key", key);
        insert_bytes(&mut record, "value", value);
        expiry.write(&mut record);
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
