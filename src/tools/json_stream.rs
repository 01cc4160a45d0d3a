//! Streams the records of `import` from JSON of any size, keeping only one in memory. They may be in
//! an array, follow each other, or be in the `kvs` field of an etcd response.

use std::cell::Cell;
use std::fmt;
use std::io::{self, Read};
use std::ops::ControlFlow;

use quorate_net::text::Source;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::error::Category;
use serde_json::{Map, Value};

/// The longest record to accept. A value has at most 64 MiB, and escaping can turn one byte into six.
pub const LONGEST_BYTES: u64 = 512 << 20;

/// Why JSON that ends too early is refused.
pub const CUT_SHORT: &str =
    "the JSON ends in the middle: its export has failed, or the file was cut short";

/// The fields of an etcd response that has found no keys.
const EMPTY_RESPONSE: [&str; 3] = ["header", "count", "more"];

/// One record, and where it is.
pub struct Object {
    /// Its fields.
    pub fields: Map<String, Value>,
    /// Whether it is in the `kvs` of an etcd response.
    pub in_response: bool,
    /// The line in which it begins.
    pub line: u64,
    /// How many bytes have been read.
    pub read_bytes: u64,
    /// See [`Responses::revision`].
    pub etcd_revision: u64,
}

/// What etcd's responses say apart from their keys.
#[derive(Clone, Copy, Default)]
pub struct Responses {
    /// The highest revision that they have named so far; 0 for none.
    pub revision: u64,
    /// Whether a limit cut the latest one short.
    pub is_partial: bool,
}

/// Why the input cannot be read.
pub struct Invalid {
    /// The line of the mistake.
    pub line: u64,
    /// The cause. It never quotes the input.
    pub why: String,
}

/// Passes each record to `each`.
///
/// # Errors
/// If the input is not JSON of that shape, or `each` stops.
pub fn read(
    source: Source<'_>,
    each: &mut dyn FnMut(Object) -> ControlFlow<()>,
) -> Result<Responses, Invalid> {
    let position = Position::default();
    let mut json = serde_json::Deserializer::from_reader(Counted { source, position: &position });
    let mut stream = Stream { position: &position, each, responses: Responses::default() };
    let error = loop {
        // `end` skips white space, and fails if another value follows.
        let next = match json.end() {
            Ok(()) => return Ok(stream.responses),
            Err(error) if error.is_io() => Err(error),
            Err(_) => Objects { stream: &mut stream, in_response: false }.deserialize(&mut json),
        };
        if let Err(error) = next {
            break error;
        }
    };
    let why = match error.classify() {
        Category::Eof => CUT_SHORT.to_owned(),
        // serde's own text would quote the value.
        Category::Data => "a record must be a JSON object".to_owned(),
        Category::Io | Category::Syntax => error.to_string(),
    };
    Err(Invalid { line: position.line(), why })
}

/// How far the parser has read. It takes one byte at a time, and shows its place only in errors.
#[derive(Default)]
struct Position {
    line_ends: Cell<u64>,
    bytes: Cell<u64>,
    /// The value of `bytes` where the latest record began.
    record_start: Cell<u64>,
}

impl Position {
    fn line(&self) -> u64 {
        self.line_ends.get() + 1
    }
}

struct Counted<'a, 'b> {
    source: Source<'a>,
    position: &'b Position,
}

impl Read for Counted<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Position { line_ends, bytes, record_start } = self.position;
        if bytes.get() - record_start.get() > LONGEST_BYTES {
            return Err(io::Error::other("the object is longer than any record can be"));
        }
        let length = self.source.read(buffer)?;
        let ends = buffer[..length].iter().filter(|byte| **byte == b'\n').count();
        line_ends.update(|earlier| earlier + ends as u64);
        bytes.update(|earlier| earlier + length as u64);
        Ok(length)
    }
}

struct Stream<'a> {
    position: &'a Position,
    each: &'a mut dyn FnMut(Object) -> ControlFlow<()>,
    responses: Responses,
}

impl Stream<'_> {
    /// etcdctl writes a number, and the JSON gateway a string.
    fn note_revision(&mut self, named: Option<&Value>) {
        let revision = named.and_then(|it| it.as_u64().or_else(|| it.as_str()?.parse().ok()));
        self.responses.revision = self.responses.revision.max(revision.unwrap_or(0));
    }

    fn note_header(&mut self, response: &Map<String, Value>) {
        self.note_revision(response.get("header").and_then(|header| header.get("revision")));
    }
}

/// Visits a record, a response, or an array of them.
struct Objects<'a, 'b> {
    stream: &'a mut Stream<'b>,
    in_response: bool,
}

impl<'de> DeserializeSeed<'de> for Objects<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, json: D) -> Result<(), D::Error> {
        json.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Objects<'_, '_> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut array: A) -> Result<(), A::Error> {
        let Self { stream, in_response } = self;
        while array.next_element_seed(Objects { stream, in_response })?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<(), A::Error> {
        let Self { stream, in_response } = self;
        let line = stream.position.line();
        stream.position.record_start.set(stream.position.bytes.get());
        let mut fields = Map::new();
        let mut has_kvs = false;
        while let Some(name) = object.next_key::<String>()? {
            if name == "kvs" {
                has_kvs = true;
                stream.note_header(&fields);
                object.next_value_seed(Objects { stream, in_response: true })?;
            } else {
                fields.insert(name, object.next_value()?);
            }
        }
        let is_empty_response = fields.contains_key("header")
            && fields.keys().all(|name| EMPTY_RESPONSE.contains(&name.as_str()));
        if has_kvs || is_empty_response {
            stream.note_header(&fields);
            stream.responses.is_partial = fields.get("more") == Some(&Value::Bool(true));
            return Ok(());
        }
        // The header may come last, or be missing.
        stream.note_revision(fields.get("mod_revision").filter(|_| in_response));
        let read_bytes = stream.position.bytes.get();
        let etcd_revision = stream.responses.revision;
        match (stream.each)(Object { fields, in_response, line, read_bytes, etcd_revision }) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(de::Error::custom("the caller has stopped")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_passed_on_before_the_rest_of_its_response_is_read() {
        let start: &[u8] = br#"{"header":{"revision":"7"},"kvs":[{"key":"YQ=="}"#;
        let endless = io::BufReader::new(start.chain(io::repeat(b',')));
        let mut found = None;
        let stopped = read(Box::new(endless), &mut |object| {
            found = Some((object.in_response, object.etcd_revision, object.read_bytes));
            ControlFlow::Break(())
        });
        assert!(stopped.is_err());
        assert_eq!(found, Some((true, 7, start.len() as u64)));
    }
}
