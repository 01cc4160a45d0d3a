//! Distinguishes etcd's records, whose keys and values are base64, from Quorate's, which are text.
//!
//! Both have the same field names. For a key without a lease, etcd omits `lease` and Quorate writes
//! null. For a key with a lease, the origin is inferred from the lease's number, and else from
//! the earlier records.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Map, Value};

/// Quorate's lease numbers are below 2^53. etcd's have a member id in their top bits.
const OUR_LEASES: std::ops::Range<f64> = 1.0..9_007_199_254_740_992.0;
const NUMBERS: [&str; 3] = ["create_revision", "mod_revision", "version"];

/// What the records so far show about the store that wrote the file.
#[derive(Default)]
pub(super) struct JsonOrigin {
    /// Whether the next record is in the `kvs` of an etcd response.
    pub(super) in_etcd_answer: bool,
    /// Whether the last unambiguous record came from etcd.
    last_was_etcd: Option<bool>,
    /// Whether a record was taken as Quorate's, although nothing showed that.
    has_assumed_ours: bool,
}

impl JsonOrigin {
    /// Whether etcd wrote this object.
    pub(super) fn is_etcd(&mut self, object: &Map<String, Value>) -> Result<bool, &'static str> {
        self.last_was_etcd = self.certainly_etcd(object).or(self.last_was_etcd);
        match self.last_was_etcd {
            Some(true) if self.has_assumed_ours => {
                Err("this record is etcd's, but the first ones were taken as Quorate's, and not \
                 decoded: import the whole output of `etcdctl get -w json`")
            }
            Some(is_etcd) => Ok(is_etcd),
            None => {
                self.has_assumed_ours = true;
                Ok(false)
            }
        }
    }

    fn certainly_etcd(&self, object: &Map<String, Value>) -> Option<bool> {
        if self.in_etcd_answer {
            return Some(true);
        }
        let has_numbers = NUMBERS.iter().all(|name| object.get(*name).and_then(number).is_some());
        let only_ours = ["key_base64", "value_base64", "revision"];
        if !has_numbers || only_ours.iter().any(|it| object.contains_key(*it)) {
            return Some(false);
        }
        let mut texts = ["key", "value"].into_iter().filter_map(|name| object.get(name)?.as_str());
        match object.get("lease") {
            None => Some(true),
            Some(Value::Null) => Some(false),
            Some(lease) if !number(lease).is_some_and(|lease| OUR_LEASES.contains(&lease)) => {
                Some(true)
            }
            Some(_) => texts.any(|text| STANDARD.decode(text).is_err()).then_some(false),
        }
    }
}

/// Over HTTP etcd writes numbers as strings, and some tools write them with a decimal point.
fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok())
}

/// Whether a record looks like etcd's after a filter removed everything but key and value.
pub(super) fn looks_encoded(record: &super::Record) -> bool {
    let key = STANDARD.decode(&record.key);
    key.is_ok_and(|key| key.iter().all(u8::is_ascii_graphic))
        && STANDARD.decode(&record.value).is_ok()
}
