//! Writes the reports for operators as JSON, within a limit on their bytes.
//!
//! A row may have keys of any length, so the number of rows says nothing about a report's size. Rows
//! are therefore encoded one at a time, and a list ends when the report is full.

use std::io::{self, Write};

use actix_web::HttpResponse;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_actors::gateway::Client;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use serde::Serialize;

use super::Answer;
use super::send_in_pieces::charged;

/// From this size on, a list gets no row but its first.
const FULL_BYTES: usize = 2 << 20;
/// The most bytes of a report that has no pages.
const WHOLE_BYTES: usize = 4 * FULL_BYTES;

/// The JSON of a report so far.
pub(super) struct Report(Vec<u8>);

impl Report {
    /// Encodes an object with the fields that `write` adds.
    pub(super) fn of<E>(write: impl FnOnce(&mut Self) -> Result<(), E>) -> Result<Vec<u8>, E> {
        let mut report = Self(Vec::new());
        report.object(write)?;
        Ok(report.0)
    }

    /// Writes an object with the fields that `write` adds.
    pub(super) fn object<T>(&mut self, write: impl FnOnce(&mut Self) -> T) -> T {
        self.separate();
        self.0.push(b'{');
        let written = write(self);
        self.0.push(b'}');
        written
    }

    /// Writes a value that is short.
    pub(super) fn value(&mut self, value: impl Serialize) {
        self.separate();
        serde_json::to_writer(&mut self.0, &value).expect("every report has a JSON form");
    }

    /// Begins a field. Its value must follow.
    pub(super) fn name(&mut self, name: &str) -> &mut Self {
        self.value(name);
        self.0.push(b':');
        self
    }

    pub(super) fn field(&mut self, name: &str, value: impl Serialize) {
        self.name(name).value(value);
    }

    /// Writes the field `NAME` if the bytes are UTF-8, and then `NAME_base64`.
    pub(super) fn bytes(&mut self, name: &str, bytes: &[u8]) {
        if let Ok(text) = str::from_utf8(bytes) {
            self.field(name, text);
        }
        self.field(&format!("{name}_base64"), STANDARD.encode(bytes));
    }

    /// Writes a list of as many rows as fit, and returns their number. The first always fits, so that
    /// paging makes progress.
    pub(super) fn list<T>(
        &mut self,
        name: &str,
        rows: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T),
    ) -> usize {
        self.name(name).0.push(b'[');
        let mut count = 0;
        for row in rows {
            write(self, row);
            count += 1;
            if self.0.len() >= FULL_BYTES {
                break;
            }
        }
        self.0.push(b']');
        count
    }

    /// Ends a page that reaches to row `end` of `all`: says how many rows follow, and how to get them.
    pub(super) fn rest(&mut self, end: usize, all: usize) {
        self.field("omitted", all.saturating_sub(end));
        if end < all {
            self.field("next", end);
        }
    }

    fn separate(&mut self) {
        if !matches!(self.0.last(), None | Some(b'{' | b'[' | b':')) {
            self.0.push(b',');
        }
    }
}

/// The response with a report. It is charged until it has been sent.
pub(super) fn send(client: &Client, json: Vec<u8>) -> HttpResponse {
    HttpResponse::Ok().content_type("application/json").body(charged(client, json))
}

/// The same for a report without pages, whose source limits the number of its rows and their length.
pub(super) fn short_report(client: &Client, report: &impl Serialize) -> Answer {
    Ok(send(client, whole(report)?))
}

/// Encodes such a report. If its source has failed to limit it, this stops at [`WHOLE_BYTES`].
pub(super) fn whole(report: &impl Serialize) -> Result<Vec<u8>, Failure> {
    let mut json = Limited(Vec::new());
    serde_json::to_writer(&mut json, report).map(|()| json.0).map_err(|_| {
        Failure::new(ErrorCode::TooLarge, format!("the report has over {WHOLE_BYTES} bytes"))
    })
}

struct Limited(Vec<u8>);

impl Write for Limited {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = WHOLE_BYTES - self.0.len();
        self.0.write(&bytes[..room.min(bytes.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    #[test]
    fn a_report_without_pages_is_refused_beyond_its_limit() {
        let text = "a".repeat(WHOLE_BYTES - 2);
        assert_eq!(whole(&text).unwrap().len(), WHOLE_BYTES);
        assert_eq!(whole(&[text]).unwrap_err().code, ErrorCode::TooLarge);
    }

    #[test]
    fn lists_of_long_rows_end_when_the_report_is_full_and_it_says_where_to_go_on() {
        let key = [1; 64 << 10];
        let json = Report::of(|out| {
            let listed = out.list("rows", 0..1_000, |out, _| {
                out.object(|out| {
                    out.list("inner", 0..1_000, |out, _| out.object(|out| out.bytes("key", &key)));
                });
            });
            out.rest(listed, 1_000);
            Ok::<_, ()>(())
        });
        let json = json.unwrap();
        assert!((FULL_BYTES..2 * FULL_BYTES).contains(&json.len()));
        let report: Value = serde_json::from_slice(&json).unwrap();
        assert_eq!([&report["next"], &report["omitted"]], [1, 999]);
        assert_eq!(report["rows"][0]["inner"][1]["key"].as_str().unwrap().as_bytes(), key);
    }
}
