//! Parses a transaction's JSON and rejects what is ambiguous: an unknown field, a delete without a
//! bound, and a number in byte order.

use std::fmt;

use quorate_protocol::wire::client::Op;
use quorate_protocol::wire::client::argument_names::{COMPARE, arguments_of};
use serde::de::{DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};

use super::parse::looks_like_number;
use crate::cli::shared::output::Failed;
use crate::cli::shared::suggestions::meant;

/// The position in a comparison's list of fields at which the operands begin.
const OPERANDS: usize = 3;

/// Parses the JSON and checks every field name.
///
/// # Errors
/// For invalid JSON or an unknown field. The message has the line number and a suggestion.
pub(super) fn read(text: &str) -> Result<Value, Failed> {
    let mut reader = serde_json::Deserializer::from_str(text);
    let read = Part::Arguments("transaction").deserialize(&mut reader);
    read.and_then(|value| reader.end().map(|()| value)).map_err(|error| {
        let line = error.line();
        let column = error.column();
        let text = error.to_string();
        let what = text.strip_suffix(&format!(" at line {line} column {column}"));
        Failed::usage(format!("line {line}: {}", what.unwrap_or(&text)))
    })
}

/// The role of a JSON value, determined by its position in the transaction.
#[derive(Clone, Copy)]
enum Part {
    /// A list whose elements all have the given role.
    List(&'static Part),
    /// `{"put": ..}`.
    Operation,
    /// The arguments of an operation, or of the transaction itself.
    Arguments(&'static str),
    /// An element of `compare`.
    Comparison,
    /// A key, a value, a number or a boolean.
    Plain,
}

impl Part {
    /// Returns the role of the field `name`, or an error if the field is not allowed here.
    fn under(self, name: &str) -> Result<Part, String> {
        let bytes = name.strip_suffix("_base64").filter(|name| is_bytes(name));
        let (what, known) = match self {
            Part::Operation => return operation(name),
            Part::Arguments("delete_range") if matches!(name, "all" | "to_end") => {
                return Ok(Part::Plain);
            }
            Part::Arguments(op) => (op, arguments_of(op).unwrap_or_default()),
            Part::Comparison => ("a comparison", &COMPARE[..]),
            // An object is invalid here, and the request decoder rejects it later.
            Part::List(_) | Part::Plain => return Ok(Part::Plain),
        };
        if !known.contains(&bytes.unwrap_or(name)) {
            return Err(format!("{what} has no \"{name}\"{}", meant(name, known)));
        }
        Ok(match (self, name) {
            (Part::Arguments("transaction"), "compare") => Part::List(&Part::Comparison),
            (Part::Arguments("transaction"), _) => Part::List(&Part::Operation),
            _ => Part::Plain,
        })
    }

    /// Rejects a comparison with two operands, since one of them would be ignored.
    fn check_operands(self, map: &Map<String, Value>) -> Result<(), String> {
        let is_there = |name: &str| map.get(name).is_some_and(|value| !value.is_null());
        let operands = COMPARE.iter().skip(OPERANDS);
        let operands =
            operands.filter(|name| is_there(name) || is_there(&format!("{name}_base64")));
        let operands: Vec<&str> = operands.copied().collect();
        match (self, operands.as_slice()) {
            (Part::Comparison, [one, another, ..]) => Err(format!(
                "a comparison has one target, but this one has {one} and {another}: write two \
                 comparisons"
            )),
            _ => Ok(()),
        }
    }
}

/// Makes `<` and `>` compare an integer as a number, and rejects a number that is written as text.
fn settle_order(map: &mut Map<String, Value>) -> Result<(), String> {
    let text = |name| map.get(name).and_then(Value::as_str);
    if text("target") != Some("value") || !matches!(text("op"), Some("<" | ">")) {
        return Ok(());
    }
    if text("value").is_some_and(looks_like_number) {
        return Err("a number in quotes is ambiguous with < and >: write an integer without \
                    quotes, or \"value_base64\" for byte order"
            .into());
    }
    if map.get("value").is_some_and(Value::is_number) {
        map.insert("target".into(), "number".into());
    }
    Ok(())
}

/// Rejects a delete with a missing or empty bound, unless `all` or `to_end` asks for that. The
/// protocol has neither field, so they are removed.
fn settle_bounds(map: &mut Map<String, Value>) -> Result<(), String> {
    let [all, to_end] = ["all", "to_end"].map(|name| map.remove(name) == Some(true.into()));
    let is_filled = ["prefix", "start", "end"].map(|name| {
        let bound = map.get(name).or_else(|| map.get(&format!("{name}_base64")));
        bound.filter(|bound| !bound.is_null()).map(|bound| bound.as_str() != Some(""))
    });
    match (all, to_end, is_filled) {
        (true, false, [None, None, None]) => _ = map.insert("prefix".into(), "".into()),
        (false, true, [None, Some(true), None])
        | (false, false, [Some(true), _, _] | [_, Some(true), Some(true)]) => {}
        _ => {
            return Err(
                "delete_range needs a \"prefix\", or a \"start\" and an \"end\", that are \
                        not empty; or else a \"start\" with \"to_end\": true, or only \"all\": true"
                    .into(),
            );
        }
    }
    Ok(())
}

/// Returns the role of the value under an operation's name.
fn operation(name: &str) -> Result<Part, String> {
    let mut known = Op::NAMES.iter().copied();
    let Some(op) = known.find(|known| *known == name) else {
        let known: Vec<&str> = known_in_transactions().collect();
        return Err(format!("there is no operation \"{name}\"{}", meant(name, &known)));
    };
    // The request decoder later rejects operations that a transaction may not contain.
    Ok(arguments_of(op).map_or(Part::Plain, |_| Part::Arguments(op)))
}

fn known_in_transactions() -> impl Iterator<Item = &'static str> {
    Op::NAMES.iter().copied().filter(|name| arguments_of(name).is_some())
}

/// Whether the argument `name` holds bytes, and so may be written in base64.
fn is_bytes(name: &str) -> bool {
    ["key", "value", "start", "end", "prefix"].contains(&name)
}

impl<'de> DeserializeSeed<'de> for Part {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Part {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_bool<E>(self, truth: bool) -> Result<Value, E> {
        Ok(truth.into())
    }

    fn visit_i64<E>(self, number: i64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<Value, E> {
        Ok(number.into())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Value, E> {
        Err(E::custom(format!("{number} is not an integer")))
    }

    fn visit_str<E>(self, text: &str) -> Result<Value, E> {
        Ok(text.into())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Value, A::Error> {
        let part = if let Part::List(part) = self { *part } else { Part::Plain };
        let mut list = Vec::new();
        while let Some(element) = elements.next_element_seed(part)? {
            list.push(element);
        }
        Ok(list.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<Value, A::Error> {
        let mut map = Map::new();
        while let Some(name) = fields.next_key::<String>()? {
            let part = self.under(&name).map_err(A::Error::custom)?;
            let plain = name.strip_suffix("_base64").unwrap_or(&name);
            if map.contains_key(plain) || map.contains_key(&format!("{plain}_base64")) {
                return Err(A::Error::custom(format!("\"{plain}\" appears twice")));
            }
            let value = fields.next_value_seed(part)?;
            map.insert(name, value);
            self.check_operands(&map).map_err(A::Error::custom)?;
        }
        match self {
            Part::Comparison => settle_order(&mut map),
            Part::Arguments("delete_range") => settle_bounds(&mut map),
            Part::List(_) | Part::Operation | Part::Arguments(_) | Part::Plain => Ok(()),
        }
        .map_err(A::Error::custom)?;
        Ok(map.into())
    }
}
