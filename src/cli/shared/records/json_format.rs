//! Decides, once for a file, whether its JSON is Quorate's, Consul's or etcd's.
//!
//! All three have `key` and `value`, and differ in which of these are base64. The first record
//! decides by its other fields. The file is refused if a later record disagrees, or if no field
//! shows the format and the data looks encoded.

use serde_json::Value;

use super::Record;
use super::json::{Object, base64};

/// Quorate's lease numbers are below 2^53. etcd's have a member id in their top bits.
const OUR_LEASES: std::ops::Range<f64> = 1.0..9_007_199_254_740_992.0;
const NUMBERS: [&str; 3] = ["create_revision", "mod_revision", "version"];

/// How the keys and values of JSON records are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum JsonFormat {
    /// Keys and values are text, as `quorate export` writes them
    Json,
    /// Values are base64
    Consul,
    /// Keys and values are base64
    Etcd,
}

/// What the fields of one record show.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    Certain(JsonFormat),
    /// It has only a key and a value: text, unless a filter or a person has left out the rest.
    Bare,
    /// It has a lease that Quorate or etcd may have granted.
    Leased,
}

/// The format of a file, and what its records have shown so far.
#[derive(Default)]
pub(super) struct FormatChoice {
    /// The user's word, which ends all doubts.
    pub(super) named: Option<JsonFormat>,
    of_first: Option<JsonFormat>,
    is_certain: bool,
    has_plain_key: bool,
    has_plain_value: bool,
    /// How many values are not empty, and how many of those are the base64 of a text.
    values: u64,
    encoded_texts: u64,
}

impl FormatChoice {
    /// The format in which to read this record. `in_response` says that it is in etcd's `kvs`.
    pub(super) fn of(&mut self, object: &Object, in_response: bool) -> Result<JsonFormat, String> {
        if let Some(named) = self.named {
            return Ok(named);
        }
        let sign = if in_response { Sign::Certain(JsonFormat::Etcd) } else { sign(object) };
        let own = match sign {
            Sign::Certain(format) => format,
            Sign::Leased if self.of_first == Some(JsonFormat::Etcd) => JsonFormat::Etcd,
            Sign::Bare | Sign::Leased => JsonFormat::Json,
        };
        self.is_certain |= matches!(sign, Sign::Certain(_));
        match *self.of_first.get_or_insert(own) {
            first if first == own => Ok(own),
            first => Err(format!(
                "a file has one format, but this record's fields differ from the first one's. Name \
                 the format of all records, {} or {}, or import them separately",
                option(first),
                option(own)
            )),
        }
    }

    /// Notes what a record looks like after it was read.
    pub(super) fn note(&mut self, Record { key, value, .. }: &Record, is_lines: bool) {
        self.values += u64::from(!value.is_empty());
        // Lines are never Consul's, so one plain key ends all doubts about them.
        if self.is_certain || self.named.is_some() || (is_lines && self.has_plain_key) {
            return;
        }
        self.has_plain_key |= !base64(key).is_ok_and(|key| key.iter().all(u8::is_ascii_graphic));
        match base64(value) {
            Ok(bytes) => self.encoded_texts += u64::from(!bytes.is_empty() && bytes.is_ascii()),
            Err(_) => self.has_plain_value = true,
        }
    }

    /// Refuses a whole file that can be read in two ways. Consul never writes one record a line, and
    /// `export` always does, so `is_lines` rules Consul out.
    pub(super) fn finish(&self, is_lines: bool) -> Result<(), String> {
        let ambiguous = |what, other| {
            let (other, text) = (option(other), option(JsonFormat::Json));
            Err(format!("its {what} look like base64, so name the format: {other} or {text}"))
        };
        // One mistyped value must not turn all others into text.
        let looks_encoded = !self.has_plain_value || self.encoded_texts * 2 > self.values;
        match self.of_first {
            Some(JsonFormat::Etcd) if self.values == 0 => Err("all values are empty: export them \
                without --keys-only. If they really are empty, add --format etcd"
                .to_owned()),
            Some(JsonFormat::Json) if !self.is_certain && looks_encoded && !self.has_plain_key => {
                ambiguous("keys and values", JsonFormat::Etcd)
            }
            Some(JsonFormat::Json)
                if !self.is_certain && looks_encoded && !is_lines && self.values > 0 =>
            {
                ambiguous("values", JsonFormat::Consul)
            }
            _ => Ok(()),
        }
    }
}

fn option(format: JsonFormat) -> &'static str {
    match format {
        JsonFormat::Json => "--format json (decodes nothing)",
        JsonFormat::Consul => "--format consul (decodes the values)",
        JsonFormat::Etcd => "--format etcd (decodes keys and values)",
    }
}

fn sign(object: &Object) -> Sign {
    let has_any = |names: &[&str]| names.iter().any(|name| object.contains_key(*name));
    if has_any(&["flags", "Flags"]) {
        return Sign::Certain(JsonFormat::Consul);
    }
    if has_any(&["key_base64", "value_base64", "revision"]) {
        return Sign::Certain(JsonFormat::Json);
    }
    if !NUMBERS.iter().all(|name| object.get(*name).and_then(number).is_some()) {
        return Sign::Bare;
    }
    // For a key without a lease, etcd omits the field, and Quorate writes null.
    match object.get("lease") {
        Some(Value::Null) => Sign::Certain(JsonFormat::Json),
        Some(lease) if number(lease).is_some_and(|it| OUR_LEASES.contains(&it)) => Sign::Leased,
        Some(_) | None => Sign::Certain(JsonFormat::Etcd),
    }
}

/// Over HTTP etcd writes numbers as strings, and some tools write them with a decimal point.
fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}
