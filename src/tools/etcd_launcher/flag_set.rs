//! Reads the flags as Go's package `flag` does, and then the variables or the file as etcd does
//! (`etcd:server/etcdmain/config.go`).

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use quorate_config::keys::nearest;

use super::flag_support::{self, Value};
use super::{bitnami, refused, yaml};
use crate::Error;
use crate::text::escape;

/// The flags that have a value, by their names in the table.
#[derive(Debug, Default)]
pub struct FlagSet {
    pub(super) values: BTreeMap<&'static str, String>,
    /// Notes for the log about settings that were given but are not read.
    pub(super) notes: Vec<String>,
}

/// The variables that begin with `ETCD_`, and are not empty.
pub(super) fn environment() -> Result<BTreeMap<String, String>, Error> {
    let all = std::env::vars_os().map(|(name, value)| (name.to_string_lossy().into_owned(), value));
    let ours = all.filter(|(name, value)| name.starts_with("ETCD_") && !value.is_empty());
    let as_text = |(name, value): (String, std::ffi::OsString)| match value.into_string() {
        Ok(value) => Ok((name, value)),
        Err(_) => Err(refused(format!("{name} is not UTF-8"))),
    };
    ours.map(as_text).collect()
}

impl FlagSet {
    /// Parses a command line.
    ///
    /// # Errors
    /// If a flag is unknown, or has a wrong value.
    pub fn of_line(words: &[String]) -> Result<Self, Error> {
        let mut flag_set = Self::default();
        let mut words = words.iter().filter(|word| *word != "--");
        while let Some(word) = words.next() {
            let Some(flag) = word.strip_prefix("--").or_else(|| word.strip_prefix('-')) else {
                return Err(Error::usage(match word.as_str() {
                    "gateway" | "grpc-proxy" => {
                        format!("Quorate has no {word}: run etcd's {word} in front of it")
                    }
                    _ => "an argument is not a flag, which begins with a hyphen (-). To give a \
                          switch a value, use =, as in --debug=false"
                        .to_owned(),
                }));
            };
            let (name, value) =
                flag.split_once('=').map_or((flag, None), |(it, value)| (it, Some(value)));
            let row = flag_support::find(name).ok_or_else(|| unknown(name))?;
            let value = match (value, row.1) {
                (None, Value::Switch) => "true",
                (Some(value), _) => value,
                (None, _) => {
                    words.next().ok_or_else(|| Error::usage(format!("--{name} needs a value")))?
                }
            };
            flag_set.set(name, value)?;
        }
        Ok(flag_set)
    }

    /// Checks a value, and replaces an earlier one. Returns whether there is such a flag.
    pub(super) fn set(&mut self, name: &str, value: &str) -> Result<bool, Error> {
        let Some((flag, kind, _)) = flag_support::find(name) else { return Ok(false) };
        let wanted = match kind {
            Value::Switch => switch(value).is_none().then_some("true or false"),
            Value::Number => number(value).is_none().then_some("a whole number"),
            Value::Time => duration(value).is_none().then_some("a time such as 5s"),
            // A carriage return from a file with Windows line ends would silently change a path.
            Value::Text => value.contains(char::is_control).then_some("one line of text"),
        };
        if let Some(wanted) = wanted {
            // The value is not quoted, since it may be a secret.
            return Err(Error::usage(format!(
                "--{name} takes {wanted}. Look for a stray quote, space or carriage return"
            )));
        }
        // Only these flags add to their earlier values.
        let earlier = self.text(flag).filter(|_| ["feature-gates", "check-clients"].contains(flag));
        let value = earlier.map_or(value.to_owned(), |earlier| format!("{earlier},{value}"));
        self.values.insert(flag, value);
        Ok(true)
    }

    /// A file overrides everything else. Otherwise variables set flags, but giving both is an error.
    pub(super) fn with_environment(
        mut self,
        env: &BTreeMap<String, String>,
    ) -> Result<Self, Error> {
        if let Some(file) =
            self.text("config-file").or(env.get("ETCD_CONFIG_FILE").map(String::as_str))
        {
            let mut flag_set = yaml::read(Path::new(file))?;
            flag_set.notes.push(format!(
                "{file} has the settings; as in etcd, other flags and variables are not read"
            ));
            return Ok(flag_set);
        }
        let flags: Vec<&str> = self.values.keys().copied().collect();
        for (variable, value) in env {
            let name = variable["ETCD_".len()..].to_ascii_lowercase().replace('_', "-");
            // Skip variables that are not flags. Kubernetes sets those with `PORT` or `SERVICE` for
            // a service named etcd, and container images set the others.
            if ["port", "service"].iter().any(|it| name.split('-').any(|word| word == *it))
                && flag_support::find(&name).is_none()
                || ["version", "unsupported-arch", "root-password", "root-password-file"]
                    .contains(&name.as_str())
            {
                continue;
            }
            if flag_support::find(&name).is_some_and(|row| flags.contains(&row.0)) {
                return Err(Error::usage(format!(
                    "{variable} and --{name} are both set: remove one"
                )));
            }
            let named = |failed: Error| Error::usage(format!("{variable}: {failed}"));
            if !self.set(&name, value).map_err(named)? {
                self.notes.push(format!(
                    "{} is not read: etcd has no such flag",
                    escape(variable.as_bytes())
                ));
            }
        }
        bitnami::find_data(&mut self, env)?;
        Ok(self)
    }

    /// An empty value counts as none.
    pub(super) fn text(&self, name: &str) -> Option<&str> {
        assert!(flag_support::find(name).is_some_and(|row| row.0 == name), "{name}");
        self.values.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, name: &str) -> Vec<&str> {
        let items = self.text(name).unwrap_or_default().split(',').map(str::trim);
        items.filter(|item| !item.is_empty()).collect()
    }

    /// Whether a check is asked for. An empty list of clients counts too, or the node would start.
    pub(super) fn asks_for_check(&self) -> bool {
        self.is_on("check-takeover") || self.values.contains_key("check-clients")
    }

    /// Whether a switch is set.
    pub fn is_on(&self, name: &str) -> bool {
        self.text(name).and_then(switch).unwrap_or(false)
    }

    /// Zero and negative numbers stand for defaults.
    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.text(name).and_then(number).filter(|number| *number > 0)
    }

    pub(super) fn duration(&self, name: &str) -> Option<Duration> {
        self.text(name).and_then(duration).filter(|time| !time.is_zero())
    }
}

fn unknown(name: &str) -> Error {
    let hint = nearest(name, flag_support::FLAGS.iter().map(|row| row.0))
        .map(|it| format!(": did you mean --{it}?"));
    Error::usage(format!(
        "etcd has no flag --{}{}",
        escape(name.as_bytes()),
        hint.unwrap_or_default()
    ))
}

/// As Go's `strconv.ParseBool`.
pub(super) fn switch(word: &str) -> Option<bool> {
    match word {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// As Go's `strconv.ParseInt` with base 0. A negative number gives 0.
fn number(word: &str) -> Option<u64> {
    let digits = word.trim_start_matches(['-', '+']).replace('_', "").to_ascii_lowercase();
    let prefixes = [("0x", 16), ("0b", 2), ("0o", 8), ("0", 8)];
    let prefixed = prefixes.iter().find_map(|(it, base)| Some((digits.strip_prefix(it)?, *base)));
    let (digits, base) = prefixed.filter(|_| digits != "0").unwrap_or((&digits, 10));
    u64::from_str_radix(digits, base)
        .ok()
        .map(|number| if word.starts_with('-') { 0 } else { number })
}

/// As Go's `time.ParseDuration`, which jiff's format includes.
pub(super) fn duration(word: &str) -> Option<Duration> {
    let time = if word == "0" { jiff::SignedDuration::ZERO } else { word.parse().ok()? };
    Some(time.try_into().unwrap_or_default())
}
