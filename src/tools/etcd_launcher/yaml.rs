//! Reads etcd's configuration file, whose keys are the flags' names, apart from a few sections.

use std::collections::BTreeMap;
use std::path::Path;

use quorate_net::text;
use yaml_rust2::parser::{Event, MarkedEventReceiver, Parser};
use yaml_rust2::scanner::{Marker, ScanError};
use yaml_rust2::{Yaml, YamlLoader};

use super::flag_set::FlagSet;
use super::flag_support::{self, Value};
use super::refused;
use crate::Error;
use crate::text::escape;

const FILE_BYTES: u64 = 1 << 20;

pub(super) fn read(path: &Path) -> Result<FlagSet, Error> {
    let name = path.display();
    let text = text::read_file(path, FILE_BYTES);
    let text = text.map_err(|error| refused(format!("cannot read {name}: {error}")))?;
    parse(&text).map_err(|why| refused(format!("{name}: {why}")))
}

/// Appends a NUL and the position to each key, because the loader refuses a repeated key.
#[derive(Default)]
struct UniqueKeys {
    loader: YamlLoader,
    /// For each open mapping, whether a key comes next; `None` for a list.
    open: Vec<Option<bool>>,
    has_keys: bool,
}

impl MarkedEventReceiver for UniqueKeys {
    fn on_event(&mut self, mut event: Event, mark: Marker) {
        if let Some(Some(is_key)) = self.open.last_mut() {
            if let (Event::Scalar(key, ..), true) = (&mut event, *is_key) {
                *key = format!("{key}\0{}", mark.index());
            }
            self.has_keys = true;
            *is_key = !*is_key;
        }
        match event {
            Event::MappingStart(..) => self.open.push(Some(true)),
            Event::SequenceStart(..) => self.open.push(None),
            Event::MappingEnd | Event::SequenceEnd => _ = self.open.pop(),
            _ => {}
        }
        self.loader.on_event(event, mark);
    }
}

pub(super) fn parse(text: &str) -> Result<FlagSet, String> {
    let mut keys = UniqueKeys::default();
    let parsed = Parser::new_from_str(text).load(&mut keys, true);
    parsed.map_err(|error| syntax_error(&error))?;
    let documents = keys.loader.documents();
    if keys.has_keys && documents.is_empty() {
        return Err("every key must be a word".to_owned());
    }
    let mut flag_set = FlagSet::default();
    match documents.first() {
        None | Some(Yaml::Null) => {}
        Some(document) => add(&mut flag_set, "", document)?,
    }
    Ok(flag_set)
}

fn syntax_error(error: &ScanError) -> String {
    format!("line {} is not YAML ({})", error.marker().line(), escape(error.info().as_bytes()))
}

fn add(flag_set: &mut FlagSet, section: &str, keys: &Yaml) -> Result<(), String> {
    let keys = keys.as_hash().ok_or("it must have keys with values, such as `name: default`")?;
    let mut last = BTreeMap::new();
    for (key, value) in keys {
        // Go matches the keys in any case.
        let key = key.as_str().and_then(|key| key.split('\0').next()).unwrap_or_default();
        if last.insert(key.to_ascii_lowercase(), value).is_some() {
            let key = escape(key.as_bytes());
            flag_set
                .notes
                .push(format!("the key {key} is repeated: as in etcd, the last one counts"));
        }
    }
    for (key, value) in last.into_iter().filter(|(_, value)| !value.is_null()) {
        let name = flag_of(section, &key);
        if key == "<<" {
            return Err("merge keys (<<) are not read: write the keys out".to_owned());
        } else if name == "allowed-cn" && word(value, Value::Text).is_none_or(|it| !it.is_empty()) {
            return Err(
                "allowed-cn is refused for clients: use allowed-hostname, or etcd's logins"
                    .to_owned(),
            );
        } else if value.as_hash().is_some() {
            add(flag_set, &key, value)?;
        } else if let Some((_, kind, _)) = flag_support::find(&name) {
            let word =
                word(value, *kind).ok_or_else(|| format!("{key} has a value of the wrong type"))?;
            flag_set.set(&name, &word).map_err(|failed| failed.message)?;
        } else {
            flag_set.notes.push(format!(
                "the key {} is not read: etcd has no such key",
                escape(key.as_bytes())
            ));
        }
    }
    Ok(())
}

fn flag_of(section: &str, key: &str) -> String {
    match (section, key) {
        ("client-transport-security", "allowed-hostname") => {
            "client-cert-allowed-hostname".to_owned()
        }
        ("peer-transport-security", "allowed-cn" | "allowed-hostname") => {
            format!("peer-cert-{key}")
        }
        ("peer-transport-security", _) => format!("peer-{key}"),
        ("discovery-config", _) => format!("discovery-{}", key.trim_start_matches("discovery-")),
        ("socket-options", _) => format!("socket-{key}"),
        ("" | "client-transport-security", _) => key.replace("catch-up", "catchup"),
        _ => format!("{section}.{key}"),
    }
}

/// Converts a YAML value to the text that its flag would take on the command line.
fn word(value: &Yaml, kind: Value) -> Option<String> {
    Some(match (value, kind) {
        (Yaml::Integer(nanoseconds), Value::Time) => format!("{nanoseconds}ns"),
        // Helm writes large numbers with an exponent.
        (Yaml::Real(_), Value::Number) => value.as_f64()?.to_string(),
        // etcd reads YAML 1.1.
        (Yaml::String(word), Value::Switch) => match word.to_ascii_lowercase().as_str() {
            "y" | "yes" | "on" => "true".to_owned(),
            "n" | "no" | "off" => "false".to_owned(),
            _ => word.clone(),
        },
        (Yaml::String(word) | Yaml::Real(word), _) => word.trim().replace('\n', " "),
        (Yaml::Integer(number), _) => number.to_string(),
        (Yaml::Boolean(is_on), _) => is_on.to_string(),
        (Yaml::Array(items), Value::Text) => {
            items.iter().map(|item| word(item, kind)).collect::<Option<Vec<_>>>()?.join(",")
        }
        _ => return None,
    })
}
