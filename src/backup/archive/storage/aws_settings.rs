//! Reads AWS's usual variables and files.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use ureq::Proxy;

/// The keys of a section. A key that is indented under `s3 =` is named `s3.KEY`.
#[derive(Default)]
pub(super) struct Section(pub(super) BTreeMap<String, String>);

impl Section {
    /// The value of a key that takes no spaces, so that anything after a space is a comment.
    pub(super) fn word(&self, key: &str) -> Option<&str> {
        let word = self.0.get(key)?.split_whitespace().next()?.trim_matches('"');
        Some(word).filter(|word| !word.is_empty())
    }
}

/// What a process inherits.
pub(super) struct Environment {
    pub(super) variables: BTreeMap<String, String>,
    pub(super) home: Option<PathBuf>,
    pub(super) proxy: Option<Proxy>,
}

impl Environment {
    pub(super) fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().trim().to_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        let variables = variables.filter(|(_, value)| !value.is_empty()).collect();
        Self { variables, home: std::env::home_dir(), proxy: Proxy::try_from_env() }
    }

    /// The first of these variables that is set.
    pub(super) fn variable(&self, names: &[&str]) -> Option<&str> {
        names.iter().find_map(|name| self.variables.get(*name)).map(String::as_str)
    }

    /// Expands a leading `~/`.
    pub(super) fn path(&self, path: &str) -> PathBuf {
        match (path.strip_prefix("~/"), &self.home) {
            (Some(rest), Some(home)) => home.join(rest),
            _ => PathBuf::from(path),
        }
    }

    /// Reads the files as they are now.
    pub(super) fn settings(&self) -> io::Result<Settings<'_>> {
        let profile = self.variable(&["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]).unwrap_or("default");
        let mut settings =
            Settings { environment: self, profile, sections: BTreeMap::new(), unread: None };
        settings.read("config", "AWS_CONFIG_FILE")?;
        settings.read("credentials", "AWS_SHARED_CREDENTIALS_FILE")?;
        if profile != "default" && !settings.sections.contains_key(profile) {
            settings.unread.get_or_insert(format!("the profile {profile} is missing"));
        }
        Ok(settings)
    }
}

/// The variables and the files together.
pub(super) struct Settings<'a> {
    pub(super) environment: &'a Environment,
    /// The chosen profile's name.
    pub(super) profile: &'a str,
    /// A profile is under its bare name, and other sections under names such as `services NAME`.
    pub(super) sections: BTreeMap<String, Section>,
    /// Why some settings may have been missed.
    pub(super) unread: Option<String>,
}

impl Settings<'_> {
    /// The first of these variables that is set, or else the first of these keys in the profile.
    pub(super) fn get(&self, variables: &[&str], keys: &[&str]) -> Option<&str> {
        let in_profile = |key: &&str| self.sections.get(self.profile)?.word(key);
        self.environment.variable(variables).or_else(|| keys.iter().find_map(in_profile))
    }

    /// Adds `~/.aws/NAME`, or the file that a variable names.
    fn read(&mut self, name: &str, variable: &str) -> io::Result<()> {
        let named = self.environment.variable(&[variable]);
        let usual = format!("~/.aws/{name}");
        let path = self.environment.path(named.unwrap_or(&usual));
        match std::fs::read(&path) {
            Ok(bytes) => {
                if let Some((line, why)) = self.parse(&String::from_utf8_lossy(&bytes)) {
                    self.unread =
                        Some(format!("line {line} of {} is not valid ({why})", path.display()));
                }
            }
            Err(error) => {
                let why = format!("cannot read {}: {error}", path.display());
                if named.is_some() && error.kind() != ErrorKind::NotFound {
                    return Err(io::Error::new(error.kind(), why));
                }
                // The Debian package names a file of credentials that need not exist.
                if path.exists() || (named.is_some() && name == "config") {
                    self.unread = Some(why);
                }
            }
        }
        Ok(())
    }

    /// Returns the number of the first line that is not valid, and the reason.
    fn parse(&mut self, text: &str) -> Option<(usize, &'static str)> {
        let mut section = None;
        let mut parent: Option<(String, usize)> = None;
        let mut first_invalid = None;
        for (whole, number) in text.trim_start_matches('\u{feff}').lines().zip(1..) {
            let line = whole.trim();
            let indent = whole.len() - whole.trim_start().len();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }
            if let Some((name, _)) = line.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
                let name = Vec::from_iter(name.split_whitespace()).join(" ").replace('"', "");
                let name = name.strip_prefix("profile ").unwrap_or(&name).to_owned();
                section = Some(self.sections.entry(name).or_default());
                parent = None;
            } else if let Some(((key, value), keys)) =
                line.split_once(['=', ':']).zip(section.as_mut())
            {
                let key = key.trim().to_ascii_lowercase();
                let value = value.trim();
                parent = parent.filter(|(_, outer)| indent > *outer);
                if value.is_empty() || value.starts_with(['#', ';']) {
                    parent.get_or_insert((key, indent));
                } else if let Some((parent, _)) = &parent {
                    keys.0.insert(format!("{parent}.{key}"), value.to_owned());
                } else {
                    keys.0.insert(key, value.to_owned());
                }
            } else {
                first_invalid.get_or_insert((number, flaw(line)));
            }
        }
        first_invalid
    }
}

/// Why a line is not valid. It may hold a secret, so it is not quoted.
fn flaw(line: &str) -> &'static str {
    if line.contains(['\0', char::REPLACEMENT_CHARACTER]) {
        "the file is not UTF-8"
    } else if line.starts_with('[') {
        "it has no closing ]"
    } else if line.contains(['=', ':']) {
        "it needs a section such as [default] above it"
    } else {
        "it has no ="
    }
}

/// An error in the settings, which a person must correct.
pub(super) fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, text.into())
}
