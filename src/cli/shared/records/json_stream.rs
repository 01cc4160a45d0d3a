//! Streams JSON objects from input of any size, keeping only one in memory. The objects may be in
//! an array, span several lines, or be in the `kvs` field of an etcd response.

use std::io::BufRead;

use serde_json::Value;

use super::{LONGEST_BYTES, RecordInput};

/// A streaming reader of JSON objects.
pub(super) struct JsonStream {
    source: RecordInput,
    /// The current line number.
    lines: u64,
    /// The line on which the latest object began.
    line: u64,
    read: u64,
    /// The number of open arrays.
    open: u64,
    /// Whether the reader is inside an etcd response.
    in_answer: bool,
    /// Whether a limit cut the latest etcd response short.
    partial: bool,
    /// The highest revision in the header of an etcd response, or in its keys if it has none.
    revision: u64,
    has_header: bool,
}

const CUT_SHORT: &str = "the JSON ends in the middle: was the file cut short?";

impl JsonStream {
    pub(super) fn new(source: RecordInput) -> Self {
        Self {
            source,
            lines: 1,
            line: 1,
            read: 0,
            open: 0,
            in_answer: false,
            partial: false,
            revision: 0,
            has_header: false,
        }
    }

    /// The line in which the newest object began.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Whether the latest object is in the `kvs` of an etcd response.
    pub(super) fn in_answer(&self) -> bool {
        self.in_answer
    }

    /// Whether the latest etcd response says that more keys follow it.
    pub(super) fn is_partial(&self) -> bool {
        self.partial
    }

    /// The highest revision that an etcd response has named so far; 0 for none.
    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    /// etcdctl writes a number, and the JSON gateway a string.
    fn note_revision(&mut self, named: Option<&Value>) {
        let revision = named.and_then(|it| it.as_u64().or_else(|| it.as_str()?.parse().ok()));
        self.revision = self.revision.max(revision.unwrap_or(0));
    }

    /// How many bytes were read.
    pub(super) fn read(&self) -> u64 {
        self.read
    }

    /// Returns the next object's text, or `None` at the end of the input.
    pub(super) fn next(&mut self) -> Result<Option<Vec<u8>>, String> {
        loop {
            let next = self.next_byte()?;
            self.line = self.lines;
            match next {
                None if self.open > 0 || self.in_answer => return Err(CUT_SHORT.to_owned()),
                None => return Ok(None),
                Some(b'[') => self.open += 1,
                Some(b']') if self.open > 0 => {
                    self.open -= 1;
                    if self.open == 0 && self.in_answer {
                        self.end_answer()?;
                    }
                }
                Some(b',') if self.open > 0 => {}
                Some(b'{') => {
                    if let Some(object) = self.object()? {
                        if self.in_answer && !self.has_header {
                            let entry = serde_json::from_slice(&object).unwrap_or(Value::Null);
                            self.note_revision(entry.get("mod_revision"));
                        }
                        return Ok(Some(object));
                    }
                }
                Some(other) => {
                    return Err(format!(
                        "found \"{}\" where an object was expected",
                        other.escape_ascii()
                    ));
                }
            }
        }
    }

    /// Reads an object after its opening brace. Returns `None` for an etcd response, whose `kvs`
    /// are read next.
    fn object(&mut self) -> Result<Option<Vec<u8>>, String> {
        let mut text = vec![b'{'];
        if self.open == 0 {
            while let Some(name) = self.name(&mut text)? {
                match &name[..] {
                    b"\"header\"" => {
                        let mut header = Vec::new();
                        self.value(&mut header)?;
                        let header = serde_json::from_slice(&header).unwrap_or(Value::Null);
                        self.note_revision(header.get("revision"));
                        self.has_header = true;
                        // Drop the name of the skipped field.
                        text.truncate(1);
                        self.in_answer = true;
                    }
                    b"\"kvs\"" => {
                        self.in_answer = true;
                        return Ok(None);
                    }
                    // This comes first if etcd's fields are sorted. Keep the name for the error
                    // message, in case the object is not from etcd.
                    b"\"count\"" if !self.in_answer => {
                        self.value(&mut Vec::new())?;
                        text.push(b'0');
                    }
                    _ if self.in_answer => {
                        self.value(&mut Vec::new())?;
                        text.truncate(1);
                    }
                    _ => {
                        self.rest(&mut text, 1)?;
                        return Ok(Some(text));
                    }
                }
            }
            // An etcd response without `kvs` has no records.
            return Ok((!std::mem::take(&mut self.in_answer)).then_some(text));
        }
        self.rest(&mut text, 1)?;
        Ok(Some(text))
    }

    /// Reads the fields after `kvs`, such as `more` and `count`.
    fn end_answer(&mut self) -> Result<(), String> {
        self.in_answer = false;
        let mut text = br#"{"kvs":[]"#.to_vec();
        self.rest(&mut text, 1)?;
        let fields: Value = serde_json::from_slice(&text).unwrap_or_default();
        self.note_revision(fields.pointer("/header/revision"));
        self.partial = fields.get("more") == Some(&Value::Bool(true));
        Ok(())
    }

    /// Returns the next field's quoted name, and appends it and its colon to `text`. Returns `None`
    /// at the end of the object.
    fn name(&mut self, text: &mut Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        loop {
            match self.next_byte()? {
                Some(b',') => text.push(b','),
                Some(b'}') => {
                    text.push(b'}');
                    return Ok(None);
                }
                Some(b'"') => break,
                Some(_) => return Err("a field's name must be in quotes".to_owned()),
                None => return Err(CUT_SHORT.to_owned()),
            }
        }
        let mut name = vec![b'"'];
        self.string(&mut name)?;
        if self.next_byte()? != Some(b':') {
            return Err("a colon is missing after a field's name".to_owned());
        }
        text.extend_from_slice(&name);
        text.push(b':');
        Ok(Some(name))
    }

    /// Reads past a field's value.
    fn value(&mut self, text: &mut Vec<u8>) -> Result<(), String> {
        match self.next_byte()? {
            Some(open @ (b'{' | b'[')) => {
                text.push(open);
                self.rest(text, 1)
            }
            Some(b'"') => self.string(text),
            // A number or literal. Leave the comma or bracket after it unread.
            Some(_) => {
                while self.peek()?.is_some_and(|byte| !b",}] \t\r\n".contains(&byte)) {
                    self.take();
                }
                Ok(())
            }
            None => Err(CUT_SHORT.to_owned()),
        }
    }

    /// Copies the input to `text` until all `open` brackets are closed.
    fn rest(&mut self, text: &mut Vec<u8>, mut open: u32) -> Result<(), String> {
        while open > 0 {
            let byte = self.next_byte()?.ok_or(CUT_SHORT)?;
            text.push(byte);
            match byte {
                b'{' | b'[' => open += 1,
                b'}' | b']' => open -= 1,
                b'"' => self.string(text)?,
                _ => {}
            }
            // Keep a space, so that two tokens do not merge into one.
            if open > 0 && self.peek()?.is_some_and(|byte| byte.is_ascii_whitespace()) {
                text.push(b' ');
            }
            if text.len() as u64 > LONGEST_BYTES {
                return Err("the object is longer than any record can be".to_owned());
            }
        }
        Ok(())
    }

    /// Copies the rest of a string to `text`, including the closing quote.
    fn string(&mut self, text: &mut Vec<u8>) -> Result<(), String> {
        loop {
            let there = self.source.fill_buf().map_err(|error| error.to_string())?;
            if there.is_empty() || text.len() as u64 > LONGEST_BYTES {
                return Err(CUT_SHORT.to_owned());
            }
            let end = there.iter().position(|byte| matches!(byte, b'"' | b'\\' | b'\n'));
            let taken = end.map_or(there.len(), |end| end + 1);
            text.extend_from_slice(there.get(..taken).unwrap_or_default());
            self.source.consume(taken);
            self.read += taken as u64;
            match end.and(text.last()) {
                Some(b'"') => return Ok(()),
                Some(b'\\') => {
                    let escaped = self.peek()?.ok_or(CUT_SHORT)?;
                    text.push(escaped);
                    self.take();
                }
                Some(b'\n') => return Err("a line end within a string".to_owned()),
                _ => {}
            }
        }
    }

    fn peek(&mut self) -> Result<Option<u8>, String> {
        let there = self.source.fill_buf().map_err(|error| error.to_string())?;
        Ok(there.first().copied())
    }

    fn take(&mut self) {
        self.source.consume(1);
        self.read += 1;
    }

    /// Reads the next byte that is not white space.
    fn next_byte(&mut self) -> Result<Option<u8>, String> {
        loop {
            let Some(byte) = self.peek()? else { return Ok(None) };
            self.take();
            self.lines += u64::from(byte == b'\n');
            if !byte.is_ascii_whitespace() {
                return Ok(Some(byte));
            }
        }
    }
}
