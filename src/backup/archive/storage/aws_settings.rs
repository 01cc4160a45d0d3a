//! Reads AWS's usual variables and files.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

use configparser::ini::Ini;
use quorate_net::text;

const FILE_BYTES: u64 = 16 << 20;

/// The keys of a section. A key that is indented under `s3 =` is named `s3.KEY`.
#[derive(Default)]
pub(super) struct Section(pub(super) BTreeMap<String, String>);

impl Section {
    /// The value of a key that takes no spaces, so that anything after a space is a comment.
    pub(super) fn word(&self, key: &str) -> Option<&str> {
        let word = self.0.get(key)?.split_whitespace().next()?.trim_matches('"');
        Some(word).filter(|word| !word.is_empty())
    }

    /// Adds a key. As in AWS's own parser, the lines that are indented under it are part of `value`.
    fn add(&mut self, key: &str, value: &str) {
        let (own, indented) = value.split_once('\n').unwrap_or((value, ""));
        let has_value = self.insert(key, own);
        for (inner, value) in indented.lines().filter_map(|line| line.split_once(['=', ':'])) {
            self.insert(
                &if has_value { inner.to_owned() } else { format!("{key}.{inner}") },
                value,
            );
        }
    }

    /// Returns whether the value is more than a comment.
    fn insert(&mut self, key: &str, value: &str) -> bool {
        let value = value.trim();
        let has_value = !value.is_empty() && !value.starts_with(['#', ';']);
        if has_value {
            self.0.insert(key.trim().to_ascii_lowercase(), value.to_owned());
        }
        has_value
    }
}

/// What a process inherits.
pub(super) struct Environment {
    pub(super) variables: BTreeMap<String, String>,
    pub(super) home: Option<PathBuf>,
}

impl Environment {
    pub(super) fn of_process() -> Self {
        let text = |text: std::ffi::OsString| text.to_string_lossy().trim().to_owned();
        let variables = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
        let variables = variables.filter(|(_, value)| !value.is_empty()).collect();
        Self { variables, home: std::env::home_dir() }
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
        match text::read_file(&path, FILE_BYTES) {
            Ok(text) => {
                if let Err(why) = self.parse(&text) {
                    self.unread = Some(format!("{} is not valid ({why})", path.display()));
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

    /// Adds the sections of a file. A line may hold a secret, so the error quotes none.
    fn parse(&mut self, text: &str) -> Result<(), String> {
        let mut syntax = Ini::new_cs().defaults();
        syntax.multiline = true;
        // The command in `credential_process` may have comment signs.
        syntax.enable_inline_comments = false;
        syntax.default_section = String::new();
        let sections = BTreeMap::from_iter(Ini::new_from_defaults(syntax).read(text.to_owned())?);
        let mut outcome = Ok(());
        for (name, keys) in sections {
            if name.is_empty() {
                outcome = Err("its keys need a section such as [default] above them".to_owned());
                continue;
            }
            let name = Vec::from_iter(name.split_whitespace()).join(" ").replace('"', "");
            let name = name.strip_prefix("profile ").unwrap_or(&name).to_owned();
            let section = self.sections.entry(name).or_default();
            for (key, value) in BTreeMap::from_iter(keys) {
                let value = value.as_deref();
                let indented = value.unwrap_or_default().lines().skip(1);
                let mut lines = indented.chain(value.is_none().then_some(key.as_str()));
                if let Some(wrong) = lines.find(|it| !it.is_empty() && !it.contains(['=', ':'])) {
                    let above = text.lines().take_while(|line| line.trim() != wrong).count();
                    outcome = Err(format!("line {} has no =", above + 1));
                }
                section.add(&key, value.unwrap_or_default());
            }
        }
        outcome
    }
}

/// An error in the settings, which a person must correct.
pub(super) fn invalid(text: impl Into<String>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, text.into())
}
