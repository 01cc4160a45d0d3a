//! Parses the file, the environment and the flags, and records where each value was set.

use std::collections::BTreeMap;
use std::ops::Range;

use quorate_protocol::types::NodeId;
use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::diagnostics::{ConfigText, Problem};
use super::jwt::{self, NamedIssuers};
use super::keys::{KEYS, Key, Kind, LATER, NODE_KEYS, find, nearest, underscored};
use super::secrets::{HIDDEN, is_secret_name, quotable};

/// A key's value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Integer(u64),
    Bool(bool),
    Text(String),
    List(Vec<String>),
}

impl Value {
    /// The value as TOML.
    pub(super) fn text(&self) -> String {
        match self {
            Self::Integer(number) => underscored(*number),
            Self::Bool(flag) => flag.to_string(),
            Self::Text(text) => toml::Value::from(text.as_str()).to_string(),
            Self::List(items) => toml::Value::from(items.clone()).to_string(),
        }
    }
}

/// A value, and where it comes from.
#[derive(Clone, Debug)]
pub(super) struct Setting {
    pub(super) value: Value,
    pub(super) origin: String,
    /// The value's position, if it comes from the file.
    pub(super) span: Option<Range<usize>>,
}

/// A `[[node]]` before validation.
#[derive(Clone, Debug, Default)]
pub(super) struct RawNode {
    pub(super) span: Range<usize>,
    pub(super) fields: BTreeMap<String, (String, Range<usize>)>,
    /// The environment variable of each field that was not set by the file.
    pub(super) variables: BTreeMap<String, String>,
    pub(super) id: Option<(i64, Range<usize>)>,
    pub(super) dial: Vec<(String, String, Range<usize>)>,
    pub(super) insecure_listen: bool,
}

/// Everything read so far.
#[derive(Debug, Default)]
pub(super) struct RawConfig {
    pub(super) values: BTreeMap<&'static str, Setting>,
    pub(super) issuers: NamedIssuers,
    pub(super) nodes: Vec<RawNode>,
    pub(super) problems: Vec<Problem>,
}

impl RawConfig {
    /// Parses the file.
    pub(super) fn file(&mut self, source: &ConfigText<'_>) {
        let (table, errors) = DeTable::parse_recoverable(source.text);
        // With single brackets, each key of a later node is also a duplicate, which hides the cause.
        let is_misspelt = source.text.lines().any(|line| line.trim() == "[node]")
            && table.get_ref().get("node").is_some_and(|it| it.get_ref().is_table());
        for error in errors.into_iter().filter(|_| !is_misspelt) {
            let span = error.span().unwrap_or(0..0);
            let problem =
                source.with_excerpt(&span, "not TOML".to_owned(), error.message().to_owned());
            self.problems.push(problem);
        }
        for (name, value) in table.get_ref() {
            let section = name.get_ref().as_ref();
            match (section, value.get_ref()) {
                ("node", DeValue::Array(nodes)) => {
                    for node in nodes.iter() {
                        self.node(source, node);
                    }
                }
                ("node", _) => {
                    let what = "each node needs its own [[node]] section".to_owned();
                    self.problems.push(source.with_help(
                        &name.span(),
                        what,
                        "use two brackets".to_owned(),
                    ));
                }
                (_, DeValue::Table(keys)) if sections().any(|known| known == section) => {
                    self.section(source, section, keys);
                }
                _ => self.problems.push(unknown(source, &name.span(), section, sections())),
            }
        }
    }

    fn section(&mut self, source: &ConfigText<'_>, section: &str, keys: &DeTable<'_>) {
        for (name, value) in keys {
            let full = format!("{section}.{}", name.get_ref());
            if let DeValue::Table(keys) = value.get_ref()
                && jwt::is_named_section(&full)
            {
                self.issuers.entry(full.clone()).or_default();
                self.section(source, &full, keys);
                continue;
            }
            let Some(key) = find(&full) else {
                let names = KEYS.iter().map(|key| key.name);
                self.problems.push(unknown(source, &name.span(), &full, names));
                continue;
            };
            match parse(key, value.get_ref()) {
                Ok(value_) => {
                    let (line, _) = source.position(name.span().start);
                    let origin = format!("{} line {line}", source.name);
                    let span = Some(value.span());
                    self.set(&full, key, Setting { value: value_, origin, span });
                }
                Err(why) => {
                    let what = format!("{full} {why}");
                    let remark = format!("expected {}", key.kind.describe());
                    self.problems.push(source.with_excerpt(&value.span(), what, remark));
                }
            }
        }
    }

    /// Stores the value of `key`, whose name was written as `full`.
    fn set(&mut self, full: &str, key: &'static Key, setting: Setting) {
        let values = match jwt::split_named(full) {
            Some((section, _)) => self.issuers.entry(section.to_owned()).or_default(),
            None => &mut self.values,
        };
        values.insert(key.name, setting);
    }

    /// The value that was set for a key, which may be one of a `[jwt.NAME]`.
    pub(super) fn get(&self, full: &str) -> Option<&Setting> {
        match jwt::split_named(full) {
            Some((section, key)) => self.issuers.get(section)?.get(key.as_str()),
            None => self.values.get(full),
        }
    }

    fn node(&mut self, source: &ConfigText<'_>, node: &Spanned<DeValue<'_>>) {
        let DeValue::Table(keys) = node.get_ref() else {
            let what = "a node is a table".to_owned();
            self.problems.push(source.with_help(&node.span(), what, "write [[node]]".to_owned()));
            return;
        };
        let mut raw = RawNode { span: node.span(), ..RawNode::default() };
        for (name, value) in keys {
            let key = name.get_ref().as_ref();
            let span = value.span();
            match (key, value.get_ref()) {
                ("id", DeValue::Integer(_)) => {
                    raw.id = integer(value.get_ref()).map(|id| (id, span));
                }
                ("insecure_listen", DeValue::Boolean(allowed)) => raw.insecure_listen = *allowed,
                ("priority", DeValue::Integer(written)) => {
                    let text =
                        integer(value.get_ref()).map_or(written.to_string(), |it| it.to_string());
                    raw.fields.insert(key.to_owned(), (text, span));
                }
                ("dial", DeValue::Table(dials)) => {
                    for (to, address) in dials {
                        let text = address.get_ref().as_str().unwrap_or_default().to_owned();
                        raw.dial.push((to.get_ref().to_string(), text, address.span()));
                    }
                }
                (_, DeValue::String(text)) if is_node_text(key) => {
                    raw.fields.insert(key.to_owned(), (text.to_string(), span));
                }
                _ if NODE_KEYS.iter().any(|(known, _)| *known == key) => {
                    let what = format!("node.{key} has a value of the wrong type");
                    self.problems.push(source.with_excerpt(&span, what, node_type(key).to_owned()));
                }
                _ => {
                    let names = NODE_KEYS.iter().map(|(known, _)| *known);
                    let full = format!("node.{key}");
                    if LATER.contains(&full.as_str()) {
                        self.problems.push(later(source, &name.span(), &full));
                    } else {
                        self.problems.push(unknown(source, &name.span(), key, names));
                    }
                }
            }
        }
        self.nodes.push(raw);
    }

    /// Applies the `QUORATE__SECTION__KEY` environment variables.
    pub(super) fn environment(&mut self, env: &BTreeMap<String, String>) {
        for (name, text) in env {
            let Some(path) = name.strip_prefix("QUORATE__") else {
                self.problems.extend(nearly_a_key(name).map(|key| not_read(name, &key)));
                continue;
            };
            let full = path.replace("__", ".").to_ascii_lowercase();
            let place = format!("environment {name}=\"{}\"", shown(&full, text));
            self.word(&full, text, &place, format!("environment {name}"));
        }
    }

    /// Applies `QUORATE_NODE_CLIENT` and similar variables to the node being started. They are
    /// validated like values from the file.
    pub(super) fn node_environment(
        &mut self,
        env: &BTreeMap<String, String>,
        node: Option<NodeId>,
    ) {
        let runs = |raw: &&mut RawNode| {
            let id = raw.id.as_ref().and_then(|(id, _)| u64::try_from(*id).ok());
            id.is_some() && id.map(NodeId) == node
        };
        let Some(raw) = self.nodes.iter_mut().find(runs) else { return };
        for (name, text) in env {
            let Some(field) = name.strip_prefix("QUORATE_NODE_") else { continue };
            let field = field.to_ascii_lowercase();
            if has_variable(&field) {
                raw.variables.insert(field.clone(), name.clone());
                raw.fields.insert(field, (text.clone(), raw.span.clone()));
            } else if let Some(problem) = nearly_read(name, &field) {
                self.problems.push(problem);
            }
        }
    }

    /// Applies the `--set KEY=VALUE` flags.
    pub(super) fn flags(&mut self, flags: &[(String, String)]) {
        for (full, text) in flags {
            self.word(
                full,
                text,
                &format!("--set {full}={}", shown(full, text)),
                "--set".to_owned(),
            );
        }
    }

    fn word(&mut self, full: &str, text: &str, place: &str, origin: String) {
        let problem = |what: String| Problem::new(place.to_owned(), &what, None);
        let Some(key) = find(full) else {
            let near = nearest(full, KEYS.iter().map(|key| key.name));
            let near = near.map(|near| format!(": did you mean `{near}`?")).unwrap_or_default();
            self.problems.push(problem(format!("names the unknown key `{full}`{near}")));
            return;
        };
        match parse_word(key, text) {
            Ok(value) => {
                self.set(full, key, Setting { value, origin, span: None });
            }
            Err(why) => {
                let (kind, default) = (key.kind.describe(), key.describe_default());
                self.problems.push(problem(format!("{why} ({full}: {kind}, {default})")));
            }
        }
    }
}

/// The value of a variable or flag, with secrets hidden so that a report can quote it.
fn shown(key: &str, value: &str) -> String {
    let is_secret = is_secret_name(key) || quorate_net::secrets::kind_in(value).is_some();
    if is_secret { HIDDEN.to_owned() } else { quotable(value) }
}

fn sections() -> impl Iterator<Item = &'static str> {
    let mut names: Vec<&str> = KEYS
        .iter()
        .filter_map(|key| key.name.split_once('.'))
        .map(|(section, _)| section)
        .collect();
    names.dedup();
    names.push("node");
    names.into_iter()
}

/// The keys of a node that are strings.
const NODE_TEXTS: [&str; 5] = ["client", "peer", "data_dir", "client_advertise", "peer_advertise"];

/// Whether this environment variable sets a configuration value.
pub(super) fn is_read(name: &str) -> bool {
    let of_node = |field: &str| has_variable(&field.to_ascii_lowercase());
    name.starts_with("QUORATE__") || name.strip_prefix("QUORATE_NODE_").is_some_and(of_node)
}

/// The correct name of a variable that has single underscores where double ones are needed.
pub(super) fn nearly_a_key(name: &str) -> Option<String> {
    let written = name.strip_prefix("QUORATE_")?.to_ascii_lowercase();
    let key = KEYS.iter().find(|key| key.name.replace('.', "_") == written)?;
    Some(format!("QUORATE__{}", key.name.replace('.', "__").to_ascii_uppercase()))
}

fn not_read(name: &str, right: &str) -> Problem {
    let help = format!("did you mean {right}?");
    Problem::new(format!("environment {name}"), "sets nothing", Some(&help))
}

/// Refuses a misspelled `QUORATE_NODE_*` variable. Ignores names that mention ports or
/// services, such as `QUORATE_NODE_CLIENT_PORT`, because Kubernetes sets those.
fn nearly_read(name: &str, field: &str) -> Option<Problem> {
    let foreign = field == "id" || field.contains("port") || field.contains("service");
    let near = nearest(field, NODE_TEXTS.into_iter().chain(["priority"])).filter(|_| !foreign)?;
    Some(not_read(name, &format!("QUORATE_NODE_{}", near.to_ascii_uppercase())))
}

fn is_node_text(key: &str) -> bool {
    NODE_TEXTS.contains(&key)
}

/// Whether a `QUORATE_NODE_*` variable can set this key.
fn has_variable(key: &str) -> bool {
    is_node_text(key) || key == "priority"
}

fn node_type(key: &str) -> &'static str {
    match key {
        "id" => "expected an integer, 1 to 65535",
        "priority" => "expected an integer, 0 to 65535",
        "dial" => "expected a table, such as { 2 = \"127.0.0.1:9102\" }",
        "insecure_listen" => "expected true or false",
        "client" | "peer" => "expected \"host:port\", in quotes",
        _ => "expected a string",
    }
}

fn later(source: &ConfigText<'_>, span: &Range<usize>, name: &str) -> Problem {
    let what = format!("`{name}` is not supported by this version");
    source.with_excerpt(span, what, "leave it out".to_owned())
}

fn unknown<'a>(
    source: &ConfigText<'_>,
    span: &Range<usize>,
    name: &str,
    names: impl Iterator<Item = &'a str>,
) -> Problem {
    if LATER.contains(&name) {
        return later(source, span, name);
    }
    let remark = misplaced(name).or_else(|| Some(similar(name, nearest(name, names)?)));
    let remark = remark.or_else(|| jwt::naming_advice(name));
    let remark =
        remark.unwrap_or_else(|| "no such key; `quorate config print` lists all".to_owned());
    source.with_excerpt(span, format!("unknown key `{}`", quotable(name)), remark)
}

/// Splits a key's name into its section, which may be empty, and the rest.
fn parts(name: &str) -> (&str, &str) {
    name.rsplit_once('.').unwrap_or(("", name))
}

/// Says where a setting belongs that exists in another section.
fn misplaced(name: &str) -> Option<String> {
    let (_, own) = parts(name);
    if ["port", "host", "address", "bind"].contains(&own) {
        return Some(
            "each [[node]] has client = \"host:port\" and peer = \"host:port\"".to_owned(),
        );
    }
    let keys = KEYS.iter().map(|key| parts(key.name));
    let keys = keys.chain(NODE_KEYS.iter().map(|(key, _)| ("[node]", *key)));
    let homes: Vec<&str> = keys.filter(|(_, key)| *key == own).map(|(home, _)| home).collect();
    (!homes.is_empty()).then(|| format!("move it to [{}]", homes.join("] or [")))
}

/// Suggests the key `near` in place of `name`.
fn similar(name: &str, near: &str) -> String {
    let (section, short) = parts(near);
    let is_here = section.is_empty() || name.split('.').next() == Some(section);
    let place = if is_here { String::new() } else { format!(" in [{section}]") };
    let kind = find(near).map(|key| format!(" ({})", key.kind.describe()));
    format!("did you mean `{short}`{place}?{}", kind.unwrap_or_default())
}

fn integer(value: &DeValue<'_>) -> Option<i64> {
    let number = value.as_integer()?;
    i64::from_str_radix(number.as_str(), number.radix()).ok()
}

fn parse(key: &Key, value: &DeValue<'_>) -> Result<Value, String> {
    let wrong = || format!("is {}", article(value.type_str()));
    let parsed = match (&key.kind, value) {
        (Kind::Integer { .. }, DeValue::Integer(_)) => {
            let number = integer(value).ok_or_else(|| "is too large".to_owned())?;
            Value::Integer(u64::try_from(number).map_err(|_| format!("= {number} is negative"))?)
        }
        (Kind::Bool(_), DeValue::Boolean(flag)) => Value::Bool(*flag),
        (
            Kind::Choice(_) | Kind::File(_) | Kind::Version(_) | Kind::Text { .. },
            DeValue::String(text),
        ) => Value::Text(text.to_string()),
        (Kind::List, DeValue::Array(items)) => {
            let texts: Option<Vec<String>> =
                items.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect();
            Value::List(texts.ok_or_else(|| "has an item that is not a string".to_owned())?)
        }
        _ => return Err(wrong()),
    };
    in_range(key, parsed)
}

fn article(kind: &str) -> String {
    let vowel = kind.starts_with(['a', 'e', 'i', 'o', 'u']);
    format!("{} {kind}", if vowel { "an" } else { "a" })
}

fn parse_word(key: &Key, text: &str) -> Result<Value, String> {
    let parsed = match &key.kind {
        Kind::Integer { .. } => {
            let number = text.replace('_', "").parse();
            Value::Integer(number.map_err(|_| "is not an integer".to_owned())?)
        }
        Kind::Bool(_) => Value::Bool(text.parse().map_err(|_| "is not true or false".to_owned())?),
        Kind::Choice(_) | Kind::File(_) | Kind::Version(_) | Kind::Text { .. } => {
            Value::Text(text.to_owned())
        }
        // A list in TOML syntax.
        Kind::List if text.trim_start().starts_with('[') => {
            let written =
                DeValue::parse(text.trim()).map_err(|error| error.message().to_owned())?;
            return parse(key, written.get_ref());
        }
        Kind::List => {
            let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
            Value::List(items.map(str::to_owned).collect())
        }
    };
    in_range(key, parsed)
}

/// Whether `text` is three plain numbers with dots, the only form that all clients can parse.
fn is_version(text: &str) -> bool {
    let is_number = |part: &str| part.parse::<u32>().is_ok_and(|number| number.to_string() == part);
    text.split('.').count() == 3 && text.split('.').all(is_number)
}

fn in_range(key: &Key, value: Value) -> Result<Value, String> {
    match (&key.kind, &value) {
        (Kind::Integer { min, max, .. }, Value::Integer(number))
            if number < min || number > max =>
        {
            Err(format!("= {number} is out of range"))
        }
        (Kind::Choice(words), Value::Text(text)) if !words.contains(&text.as_str()) => {
            Err(format!("= \"{text}\" is not an allowed value"))
        }
        (Kind::Version(_), Value::Text(text)) if !is_version(text) => {
            Err(format!("= \"{text}\" is not a version"))
        }
        (Kind::File(_), Value::Text(text)) => match quorate_net::secrets::kind_in(text) {
            Some(kind) => Err(format!("holds {kind} in place of a file name")),
            None => Ok(value),
        },
        _ => Ok(value),
    }
}
