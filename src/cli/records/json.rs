//! A record as a JSON object: ours, or one of another store's.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde_json::{Map, Value};

use super::Record;
use super::origin::Origin;
use crate::cli::meant::meant;

/// What a record has.
const FIELDS: [&str; 4] = ["key", "value", "key_base64", "value_base64"];
/// What `get`, `range` and `watch` tell beside that, as JSON: their lines are records, too.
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

/// JSON is always UTF-8 (RFC 8259, 8.1); what is not comes from an editor with another habit.
const NOT_UTF8: &str =
    "is no UTF-8. If it is Windows' own: iconv -f WINDOWS-1252 -t UTF-8 FILE | quorate import";

/// Said of a configuration that somebody has as one object.
const NO_RECORD: &str = "an object without \"key\" and \"value\". If its members are the keys: \
                         jq -c 'to_entries[]' FILE | quorate import";

type Object = Map<String, Value>;

/// The record, and whether it had a lease where it comes from.
pub(super) fn record(text: &[u8], origin: &mut Origin) -> Result<(Record, bool), String> {
    let text = std::str::from_utf8(text).map_err(|_| NOT_UTF8)?;
    let value: Value = serde_json::from_str(text).map_err(|error| error.to_string())?;
    let object = value.as_object().ok_or("a record is a JSON object")?;
    let has_lease = object.get("lease").is_some_and(|it| !it.is_null() && it != 0 && it != "0");
    if origin.is_etcd(object, text) {
        let key = decoded(object, "key")?;
        let value = decoded(object, "value")?;
        return Ok((Record { key, value }, has_lease));
    }
    for (key, value, flags) in [("key", "value", "flags"), ("Key", "Value", "Flags")] {
        if object.contains_key(flags) {
            let name = object.get(key).and_then(Value::as_str);
            let name = name.ok_or_else(|| format!("`{key}` is to be a string"))?;
            let key = Bytes::copy_from_slice(name.as_bytes());
            return Ok((Record { key, value: decoded(object, value)? }, false));
        }
    }
    check_fields(object)?;
    Ok((Record { key: field(object, "key")?, value: field(object, "value")? }, has_lease))
}

/// A field in base64; what is empty is left out or null.
fn decoded(object: &Object, name: &str) -> Result<Bytes, String> {
    match object.get(name) {
        None | Some(Value::Null) => Ok(Bytes::new()),
        Some(Value::String(text)) => {
            STANDARD.decode(text).map(Bytes::from).map_err(|error| format!("`{name}`: {error}"))
        }
        Some(_) => Err(format!("`{name}` is to be a string")),
    }
}

/// Whoever writes another field means something by it, which would not be done.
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
        return Err(format!("`{name}` (or `{encoded}`) is to be a string"));
    };
    STANDARD.decode(text).map(Bytes::from).map_err(|error| error.to_string())
}
