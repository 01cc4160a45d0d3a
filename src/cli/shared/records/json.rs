//! Parses a JSON object from Quorate, etcd or Consul as a record.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Map, Value};

use super::detect_etcd_json::JsonOrigin;
use super::{CR_ALONE, Record};
use crate::cli::shared::suggestions::meant;

/// The fields that hold a record's data.
const FIELDS: [&str; 4] = ["key", "value", "key_base64", "value_base64"];
/// Extra fields in the JSON output of `get`, `range` and `watch`, accepted so that it can be
/// imported.
const METADATA_FIELDS: [&str; 8] = [
    "create_revision",
    "mod_revision",
    "version",
    "lease",
    "revision",
    "kind",
    "previous",
    "previous_base64",
];

/// JSON must be UTF-8 (RFC 8259, 8.1). Anything else usually comes from an editor's default
/// encoding.
const NOT_UTF8: &str =
    "is not valid UTF-8. For Windows text: iconv -f WINDOWS-1252 -t UTF-8 FILE | quorate import";

/// The error for a plain object that maps keys to values, such as a configuration file.
const NO_RECORD: &str = "an object without \"key\" and \"value\". To import each of its fields as \
    a key: jq -c 'to_entries[]' FILE | quorate import";

pub(super) type Object = Map<String, Value>;

/// An attribute that a key had in its original store, and that an import cannot keep.
pub(super) enum Lost {
    Nothing,
    Lease,
    Flags,
}

/// Parses a line that has one object.
pub(super) fn object(line: &[u8]) -> Result<Object, String> {
    let text = std::str::from_utf8(line).map_err(|_| NOT_UTF8)?;
    serde_json::from_str(text).map_err(|error| syntax_error(text, &error))
}

/// Takes the key and the value from an object.
pub(super) fn record(object: &Object, origin: &mut JsonOrigin) -> Result<(Record, Lost), String> {
    let is_set = |name| object.get(name).is_some_and(|it| !it.is_null() && it != 0 && it != "0");
    let lost = if is_set("lease") { Lost::Lease } else { Lost::Nothing };
    if origin.is_etcd(object)? {
        let key = decoded(object, "key")?;
        let value = decoded(object, "value")?;
        return Ok((Record { key, value }, lost));
    }
    for (key, value, flags) in [("key", "value", "flags"), ("Key", "Value", "Flags")] {
        if object.contains_key(flags) {
            let name = object.get(key).and_then(Value::as_str);
            let name = name.ok_or_else(|| format!("`{key}` must be a string"))?;
            let key = Bytes::copy_from_slice(name.as_bytes());
            let lost = if is_set(flags) { Lost::Flags } else { Lost::Nothing };
            return Ok((Record { key, value: decoded(object, value)? }, lost));
        }
    }
    if let (Some(Value::Number(_)), Some(message)) = (object.get("code"), object.get("message")) {
        return Err(format!("the export failed, and this is its error: {message}"));
    }
    check_fields(object)?;
    Ok((Record { key: field(object, "key")?, value: field(object, "value")? }, lost))
}

fn syntax_error(text: &str, error: &serde_json::Error) -> String {
    if text.contains("}\r{") { CR_ALONE.to_owned() } else { error.to_string() }
}

/// Decodes a base64 field. A missing or null field is empty.
fn decoded(object: &Object, name: &str) -> Result<Bytes, String> {
    match object.get(name) {
        None | Some(Value::Null) => Ok(Bytes::new()),
        Some(Value::String(text)) => {
            STANDARD.decode(text).map(Bytes::from).map_err(|error| format!("`{name}`: {error}"))
        }
        Some(_) => Err(format!("`{name}` must be a string")),
    }
}

/// Rejects unknown fields, since ignoring one would silently drop part of what the user asked for.
fn check_fields(record: &Object) -> Result<(), String> {
    let is_known = |name: &str| FIELDS.contains(&name) || METADATA_FIELDS.contains(&name);
    if !record.keys().any(|name| is_known(name)) && !record.is_empty() {
        return Err(NO_RECORD.to_owned());
    }
    match record.keys().find(|name| !is_known(name)) {
        None => Ok(()),
        Some(name) => Err(format!("a record has no \"{name}\"{}", meant(name, &FIELDS))),
    }
}

fn field(record: &Object, name: &str) -> Result<Bytes, String> {
    if let Some(text) = record.get(name).and_then(Value::as_str) {
        return Ok(Bytes::copy_from_slice(text.as_bytes()));
    }
    let encoded = format!("{name}_base64");
    let Some(text) = record.get(&encoded).and_then(Value::as_str) else {
        return Err(format!("`{name}` (or `{encoded}`) must be a string"));
    };
    STANDARD.decode(text).map(Bytes::from).map_err(|error| error.to_string())
}
