//! Parses a JSON object from Quorate, etcd or Consul as a record.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use quorate_tools::json_stream::CUT_SHORT;
use serde_json::{Map, Value};

use super::{CR_ALONE, Expiry, JsonFormat, Record};
use crate::cli::shared::suggestions::meant;

/// The fields that hold a record's data.
const FIELDS: [&str; 6] = ["key", "value", "key_base64", "value_base64", "ttl_ms", "expires_ms"];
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

/// The fields of etcd's and Consul's records, in lower case.
const FOREIGN_FIELDS: [&str; 13] = [
    "key",
    "value",
    "create_revision",
    "mod_revision",
    "version",
    "lease",
    "flags",
    "namespace",
    "partition",
    "session",
    "lockindex",
    "createindex",
    "modifyindex",
];

/// JSON must be UTF-8 (RFC 8259, 8.1). Anything else usually comes from an editor's default
/// encoding.
const NOT_UTF8: &str =
    "is not valid UTF-8. For Windows text: iconv -f WINDOWS-1252 -t UTF-8 FILE | quorate import";

/// The error for a plain object that maps keys to values, such as a configuration file.
const NO_RECORD: &str = "an object without \"key\" and \"value\". To import each of its fields as \
    a key: jq -c 'to_entries[]' FILE | quorate import";

pub(super) type Object = Map<String, Value>;

/// Parses a line that has one object.
pub(super) fn object(line: &[u8]) -> Result<Object, String> {
    let text = std::str::from_utf8(line).map_err(|_| NOT_UTF8)?;
    serde_json::from_str(text).map_err(|error| syntax_error(text, &error))
}

/// Takes the key, the value and the expiry from an object.
pub(super) fn record(object: &Object, format: JsonFormat) -> Result<Record, String> {
    let (key, value) = match format {
        JsonFormat::Json => {
            check_fields(object)?;
            (field(object, "key")?, field(object, "value")?)
        }
        JsonFormat::Consul => {
            // Consul's HTTP API has capitals, and its exports do not.
            let [key, value] =
                if object.contains_key("Key") { ["Key", "Value"] } else { ["key", "value"] };
            (Bytes::copy_from_slice(text(object, key)?.as_bytes()), foreign_value(object, value)?)
        }
        JsonFormat::Etcd => (decoded(object, "key")?, foreign_value(object, "value")?),
    };
    // Other unknown fields of etcd and Consul are ignored, but this key would last for ever.
    let is_misnamed = |name: &&String| {
        let begins =
            |start: &str| name.get(..start.len()).is_some_and(|it| it.eq_ignore_ascii_case(start));
        let is_time = begins("ttl") || begins("expire");
        is_time && !Expiry::FIELDS.contains(&name.as_str())
    };
    if let Some(name) = object.keys().find(is_misnamed) {
        return Err(format!("a record has no \"{name}\": write \"ttl_ms\" or \"expires_ms\""));
    }
    Ok(Record { key, value, expiry: Expiry::of_object(object)? })
}

/// Fails if an object is not a record, but the error of a call to etcd.
pub(super) fn check_for_error(object: &Object) -> Result<(), String> {
    match (object.get("code"), object.get("message")) {
        (Some(Value::Number(_)), Some(message)) => {
            Err(format!("the export failed, and this is its error: {message}"))
        }
        _ => Ok(()),
    }
}

/// A session of Consul holds a key as a lease does.
pub(super) fn had_lease(object: &Object) -> bool {
    has_any(object, &["lease", "Session", "session"])
}

pub(super) fn has_flags(object: &Object) -> bool {
    has_any(object, &["flags", "Flags"])
}

fn has_any(object: &Object, names: &[&str]) -> bool {
    let is_set = |it: &Value| !it.is_null() && it != 0 && it != "0" && it != "";
    names.iter().filter_map(|name| object.get(*name)).any(is_set)
}

/// Decodes base64. Like Consul, it skips the line ends that the `base64` command writes.
pub(super) fn base64(text: &[u8]) -> Result<Vec<u8>, base64::DecodeError> {
    if !text.contains(&b'\n') && !text.contains(&b'\r') {
        return STANDARD.decode(text);
    }
    let joined: Vec<u8> = text.iter().copied().filter(|byte| !b"\r\n".contains(byte)).collect();
    STANDARD.decode(joined)
}

fn syntax_error(text: &str, error: &serde_json::Error) -> String {
    if text.contains("}\r{") {
        CR_ALONE.to_owned()
    } else if error.is_eof() {
        CUT_SHORT.to_owned()
    } else {
        error.to_string()
    }
}

fn text<'a>(object: &'a Object, name: &str) -> Result<&'a str, String> {
    object.get(name).and_then(Value::as_str).ok_or_else(|| format!("`{name}` must be a string"))
}

fn decoded(object: &Object, name: &str) -> Result<Bytes, String> {
    let bytes = base64(text(object, name)?.as_bytes());
    bytes.map(Bytes::from).map_err(|error| format!("`{name}` is not base64: {error}"))
}

/// etcd and Consul leave an empty value out, or write null. But a value may also be misnamed.
fn foreign_value(object: &Object, name: &str) -> Result<Bytes, String> {
    if object.get(name).is_some_and(|value| !value.is_null()) {
        return decoded(object, name);
    }
    let is_known = |other: &str| {
        let lower = other.to_lowercase();
        let is_foreign = FOREIGN_FIELDS.contains(&lower.as_str());
        is_foreign && (lower != "value" || other == name) || Expiry::FIELDS.contains(&other)
    };
    match object.keys().find(|other| !is_known(other)) {
        None => Ok(Bytes::new()),
        Some(other) => Err(format!("a record has \"{other}\", but no \"{name}\"")),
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
        return Err(format!(
            "`{name}` (or `{encoded}`) must be a string. If the file is Consul's or etcd's, add \
             --format consul or --format etcd"
        ));
    };
    STANDARD.decode(text).map(Bytes::from).map_err(|error| error.to_string())
}
