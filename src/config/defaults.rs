//! Defaults that depend on other keys.

use super::keys::LONGEST_KEY_BYTES;
use super::raw_config::{RawConfig, Setting, Value};
use super::{Values, default_integer};

/// The default of `limits.value_bytes` is never lowered below this. A file that leaves room only for
/// values of this size is valid.
const LEAST_VALUE_BYTES: u64 = 1 << 20;

/// What a request needs in addition to its key and value.
const REQUEST_OVERHEAD: u64 = 64 << 10;

impl RawConfig {
    /// Changes the defaults that do not suit the values of other keys. Call this after all sources
    /// were read.
    pub(super) fn adapt_defaults(&mut self) {
        let values = Values(&self.values);
        let beside_value = values.integer("limits.key_bytes") + REQUEST_OVERHEAD;
        let room = values.integer("limits.request_bytes").saturating_sub(beside_value);
        self.lower_default(
            "limits.value_bytes",
            room.max(LEAST_VALUE_BYTES),
            "limits.request_bytes",
        );
        self.allow_etcds_keys();
    }

    /// etcd has no limit for keys. They get only the room that values leave in a request, so that
    /// a configuration that is valid with short keys stays so.
    fn allow_etcds_keys(&mut self) {
        let values = Values(&self.values);
        let beside_key = values.integer("limits.value_bytes") + REQUEST_OVERHEAD;
        let room = values.integer("limits.request_bytes").saturating_sub(beside_key);
        if !values.text("etcd.name").is_empty() && room > default_integer("limits.key_bytes") {
            let value = Value::Integer(room.min(LONGEST_KEY_BYTES));
            let origin = "default, raised by etcd.name".to_owned();
            self.values.entry("limits.key_bytes").or_insert(Setting { value, origin, span: None });
        }
    }

    fn lower_default(&mut self, name: &'static str, to: u64, cause: &str) {
        if to < default_integer(name) {
            let origin = format!("default, lowered by {cause}");
            let setting = Setting { value: Value::Integer(to), origin, span: None };
            self.values.entry(name).or_insert(setting);
        }
    }
}
