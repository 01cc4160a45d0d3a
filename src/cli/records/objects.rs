//! JSON objects out of a text of any length, one after the other: in an array, over several lines, or in the
//! `kvs` of etcd's answer. Only one is held at a time.

use std::io::BufRead;

use super::{LONGEST_BYTES, Source};

/// Reads objects.
pub(super) struct Objects {
    source: Source,
    /// How many lines were begun.
    lines: u64,
    /// In which the newest object began.
    line: u64,
    read: u64,
    /// Arrays that are open.
    open: u32,
    /// The array is a part of etcd's answer, of which more follows.
    in_answer: bool,
}

const CUT_SHORT: &str = "the JSON ends in the middle: was the file cut short?";

impl Objects {
    pub(super) fn new(source: Source) -> Self {
        Self { source, lines: 1, line: 1, read: 0, open: 0, in_answer: false }
    }

    /// The line in which the newest object began.
    pub(super) fn line(&self) -> u64 {
        self.line
    }

    /// Whether the newest object is one of the `kvs` of etcd's answer.
    pub(super) fn in_answer(&self) -> bool {
        self.in_answer
    }

    /// How many bytes were read.
    pub(super) fn read(&self) -> u64 {
        self.read
    }

    /// The next object's text; `None` behind the last one.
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
                        return Ok(Some(object));
                    }
                }
                Some(other) => {
                    return Err(format!("\"{}\" where an object is to be", other.escape_ascii()));
                }
            }
        }
    }

    /// An object of which the first byte is read; `None` where it is etcd's answer, whose `kvs` follow.
    fn object(&mut self) -> Result<Option<Vec<u8>>, String> {
        let mut text = vec![b'{'];
        if self.open == 0 {
            while let Some(name) = self.name(&mut text)? {
                match &name[..] {
                    b"\"header\"" => {
                        self.value(&mut Vec::new())?;
                        // Else the name of what is skipped would stay in the text.
                        text.truncate(1);
                        self.in_answer = true;
                    }
                    b"\"kvs\"" => {
                        self.in_answer = true;
                        return Ok(None);
                    }
                    // The first field where they are sorted. Its name stays, for the message about
                    // an object that is not etcd's.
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
            // An answer without `kvs` has found nothing.
            return Ok((!std::mem::take(&mut self.in_answer)).then_some(text));
        }
        self.rest(&mut text, 1)?;
        Ok(Some(text))
    }

    /// What comes behind the `kvs`: how many there are.
    fn end_answer(&mut self) -> Result<(), String> {
        self.in_answer = false;
        self.rest(&mut Vec::new(), 1)
    }

    /// The next field's name with its quotes, which is copied with its colon; `None` at the object's end.
    fn name(&mut self, text: &mut Vec<u8>) -> Result<Option<Vec<u8>>, String> {
        loop {
            match self.next_byte()? {
                Some(b',') => text.push(b','),
                Some(b'}') => {
                    text.push(b'}');
                    return Ok(None);
                }
                Some(b'"') => break,
                Some(_) => return Err("a field's name is to be in quotes".to_owned()),
                None => return Err(CUT_SHORT.to_owned()),
            }
        }
        let mut name = vec![b'"'];
        self.string(&mut name)?;
        if self.next_byte()? != Some(b':') {
            return Err("a colon is missing behind a field's name".to_owned());
        }
        text.extend_from_slice(&name);
        text.push(b':');
        Ok(Some(name))
    }

    /// A whole value of a field.
    fn value(&mut self, text: &mut Vec<u8>) -> Result<(), String> {
        match self.next_byte()? {
            Some(open @ (b'{' | b'[')) => {
                text.push(open);
                self.rest(text, 1)
            }
            Some(b'"') => self.string(text),
            // A number or a word: the comma or bracket behind it is left to whoever asks next.
            Some(_) => {
                while self.peek()?.is_some_and(|byte| !b",}] \t\r\n".contains(&byte)) {
                    self.take();
                }
                Ok(())
            }
            None => Err(CUT_SHORT.to_owned()),
        }
    }

    /// Everything up to the bracket that closes the outermost of those that are open.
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
            // What stands apart stays apart: two words must not become one.
            if open > 0 && self.peek()?.is_some_and(|byte| byte.is_ascii_whitespace()) {
                text.push(b' ');
            }
            if text.len() as u64 > LONGEST_BYTES {
                return Err("the object is longer than any record".to_owned());
            }
        }
        Ok(())
    }

    /// The rest of a string, with its last quote.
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

    /// The next byte that is no white space.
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
