//! A request before it is encoded, and its encoding in each protocol.
//!
//! A *turn* numbers the copies of a term, across a list and across repeated requests. A term that varies
//! takes its key or number from its turn.

use std::fmt;

use base64::prelude::{BASE64_STANDARD, Engine};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use prost::encoding::encode_varint;

use crate::plan::Family;

#[derive(Clone)]
pub(crate) enum Term {
    True,
    Number(u64),
    /// Counts from 1 to this number, and then starts again.
    Counter(usize),
    Text(String),
    /// A text of the same length for each turn.
    Name(usize),
    Bytes(Vec<u8>),
    /// One of the family's first keys: this many.
    Key(Family, usize),
    Map(Vec<Field>),
    /// Runs of equal elements.
    List(Vec<(usize, Term)>),
}

#[derive(Clone)]
pub(crate) struct Field {
    pub(crate) name: String,
    /// Its number in protobuf.
    pub(crate) tag: u64,
    pub(crate) term: Term,
}

impl Term {
    /// Adds up a figure of all terms within this one, and of itself.
    pub(crate) fn sum(&self, figure: fn(&Self) -> usize) -> usize {
        let inner: usize = match self {
            Self::Map(fields) => fields.iter().map(|it| it.term.sum(figure)).sum(),
            Self::List(runs) => runs.iter().map(|(count, it)| count * it.sum(figure)).sum(),
            _ => 0,
        };
        figure(self) + inner
    }

    /// About how long the encoding is.
    pub(crate) fn bytes(&self) -> usize {
        self.sum(|term| match term {
            Self::Text(text) => text.len(),
            Self::Name(length) => *length,
            Self::Bytes(bytes) => bytes.len(),
            Self::Key(family, _) => family.name_bytes + 32,
            Self::Map(fields) => 2 + fields.iter().map(|it| it.name.len()).sum::<usize>(),
            _ => 2,
        })
    }

    /// What the lists within this term repeat, by the name of an element's first field.
    pub(crate) fn outline(&self) -> String {
        match self {
            Self::Map(fields) => fields.iter().map(|it| it.term.outline()).collect(),
            Self::List(runs) if let Some((_, each @ Self::Map(fields))) = runs.last() => {
                format!("[{}{}]", fields.first().map_or("", |it| &it.name), each.outline())
            }
            _ => String::new(),
        }
    }

    /// What a term that varies is in this turn.
    fn at(&self, turn: usize) -> Self {
        match self {
            Self::Counter(most) => Self::Number((1 + turn % most) as u64),
            Self::Name(length) => Self::Text(format!("{turn}{}", "n".repeat(*length))),
            Self::Key(family, keys) => Self::Bytes(family.key(turn % keys)),
            other => other.clone(),
        }
    }

    pub(crate) fn msgpack(&self, turn: usize, out: &mut Vec<u8>) {
        match self {
            Self::True => out.push(0xc3),
            Self::Number(number) => match u8::try_from(*number) {
                Ok(short @ ..128) => out.push(short),
                _ => out.extend([0xcf].into_iter().chain(number.to_be_bytes())),
            },
            Self::Text(text) => msgpack_text(text.as_bytes(), out),
            // A node takes a string for its bytes, and these are all ASCII.
            Self::Bytes(bytes) => msgpack_text(bytes, out),
            Self::Map(fields) => {
                msgpack_length(fields.len(), [0x80, 0xdf], out);
                for field in fields {
                    msgpack_text(field.name.as_bytes(), out);
                    field.term.msgpack(turn, out);
                }
            }
            Self::List(runs) => {
                msgpack_length(runs.iter().map(|run| run.0).sum(), [0x90, 0xdd], out);
                elements(runs, turn).for_each(|(term, turn)| term.msgpack(turn, out));
            }
            varying => varying.at(turn).msgpack(turn, out),
        }
    }

    pub(crate) fn json(&self, turn: usize, out: &mut Vec<u8>) {
        match self {
            Self::True => out.extend(b"true"),
            Self::Number(number) => out.extend(number.to_string().as_bytes()),
            Self::Text(text) => serde_json::to_writer(out, text).expect("a vector takes any text"),
            Self::Bytes(bytes) => {
                out.extend(format!("\"{}\"", BASE64_STANDARD.encode(bytes)).as_bytes());
            }
            Self::Map(fields) => {
                for (index, field) in fields.iter().enumerate() {
                    out.push(if index == 0 { b'{' } else { b',' });
                    Self::Text(field.name.clone()).json(turn, out);
                    out.push(b':');
                    field.term.json(turn, out);
                }
                out.extend(if fields.is_empty() { "{}" } else { "}" }.as_bytes());
            }
            Self::List(runs) => {
                for (index, (term, turn)) in elements(runs, turn).enumerate() {
                    out.push(if index == 0 { b'[' } else { b',' });
                    term.json(turn, out);
                }
                out.push(b']');
            }
            varying => varying.at(turn).json(turn, out),
        }
    }

    /// The fields of a message.
    pub(crate) fn protobuf(&self, turn: usize, out: &mut Vec<u8>) {
        let Self::Map(fields) = self else { return };
        fields.iter().for_each(|field| field.term.protobuf_field(field.tag, turn, out));
    }

    fn protobuf_field(&self, tag: u64, turn: usize, out: &mut Vec<u8>) {
        let mut write = |kind: u64, number: u64, bytes: &[u8]| {
            encode_varint((tag << 3) | kind, out);
            encode_varint(number, out);
            out.extend_from_slice(bytes);
        };
        match self {
            Self::True => write(0, 1, &[]),
            Self::Number(number) => write(0, *number, &[]),
            Self::Text(text) => write(2, text.len() as u64, text.as_bytes()),
            Self::Bytes(bytes) => write(2, bytes.len() as u64, bytes),
            Self::Map(_) => {
                let mut inner = Vec::new();
                self.protobuf(turn, &mut inner);
                write(2, inner.len() as u64, &inner);
            }
            Self::List(runs) => {
                elements(runs, turn).for_each(|(term, turn)| term.protobuf_field(tag, turn, out));
            }
            varying => varying.at(turn).protobuf_field(tag, turn, out),
        }
    }

    /// The path with its parameters, and the body.
    pub(crate) fn http(&self, path: &str, turn: usize) -> (String, String) {
        let Self::Map(fields) = self else { return (path.to_owned(), String::new()) };
        let (mut path, mut parameters, mut body) = (path.to_owned(), Vec::new(), String::new());
        for Field { name, term, .. } in fields {
            match name.as_str() {
                "body" => body = term.in_url(turn),
                "key" if path.contains("{key}") => path = path.replace("{key}", &term.in_url(turn)),
                _ => parameters.push(format!("{}={}", escaped(name), term.in_url(turn))),
            }
        }
        let mark = if parameters.is_empty() { "" } else { "?" };
        (format!("{path}{mark}{}", parameters.join("&")), body)
    }

    fn in_url(&self, turn: usize) -> String {
        match self.at(turn) {
            Self::Text(text) => escaped(&text),
            Self::Bytes(bytes) => String::from_utf8(bytes).expect("keys and values are ASCII"),
            other => {
                let mut json = Vec::new();
                other.json(turn, &mut json);
                escaped(&String::from_utf8_lossy(&json))
            }
        }
    }
}

fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

fn elements(runs: &[(usize, Term)], turn: usize) -> impl Iterator<Item = (&Term, usize)> {
    runs.iter().flat_map(move |(count, term)| (0..*count).map(move |it| (term, turn * count + it)))
}

fn msgpack_text(bytes: &[u8], out: &mut Vec<u8>) {
    msgpack_length(bytes.len(), [0xa0, 0xdb], out);
    out.extend_from_slice(bytes);
}

fn msgpack_length(length: usize, [short, long]: [u8; 2], out: &mut Vec<u8>) {
    match u8::try_from(length) {
        Ok(length @ ..16) => out.push(short | length),
        _ => out.extend([long].iter().chain(&(length as u64).to_be_bytes()[4..])),
    }
}

/// Long texts are shown by their first character and their length.
fn short(text: &str) -> String {
    match text.chars().next() {
        Some(first) if text.len() > 24 => format!("{first:?} × {}", text.len()),
        _ => format!("{text:?}"),
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::True => write!(f, "true"),
            Self::Number(number) => write!(f, "{number}"),
            Self::Counter(most) => write!(f, "1..={most}"),
            Self::Text(text) => write!(f, "{}", short(text)),
            Self::Name(length) => write!(f, "names of {length} bytes"),
            Self::Bytes(bytes) => write!(f, "{}", short(&String::from_utf8_lossy(bytes))),
            Self::Key(family, keys) => write!(f, "{keys} of {}", family.prefix()),
            Self::Map(fields) => {
                let fields = fields.iter().map(|it| format!("{}: {}", short(&it.name), it.term));
                write!(f, "{{{}}}", fields.collect::<Vec<_>>().join(", "))
            }
            Self::List(runs) => {
                let runs = runs.iter().map(|(count, term)| format!("{count} × {term}"));
                write!(f, "[{}]", runs.collect::<Vec<_>>().join(", "))
            }
        }
    }
}
