//! Translates etcd's flags into the configuration of an ordinary node, and prepares its directory.
//!
//! ```text
//! flags, ETCD_*, --config-file ─► flag_set ─► flag_support: translated, ignored or refused
//!                                   └───────► addresses, bootstrap, *_flags, settings ─► config.toml
//! ```

mod addresses;
mod auto_tls;
pub mod bitnami;
mod bootstrap;
mod flag_set;
mod flag_support;
mod flag_table;
mod http_flags;
mod login_flags;
pub mod saved_config;
mod settings;
mod takeover;
#[cfg(test)]
mod tests;
mod tls_flags;
mod translation;
mod yaml;

use std::path::{Path, PathBuf};

use quorate_backup::etcd_directory::DATABASE;
use quorate_config::{Config, Warning};

use self::takeover::Preparation;
use self::translation::Translation;
use crate::{Cause, Error, Frontend};

pub use self::bootstrap::cluster_at;
pub use self::flag_set::FlagSet;
pub use self::flag_support::help;
pub use self::saved_config::FromFlags;
pub use self::takeover::{Findings, read_and_decide};

/// What a command line asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Run the node.
    Start,
    /// `--print-config`. It needs none of the node's files, so it works on any machine.
    Print,
    /// `--check-takeover`. It reads what a start reads, but changes and locks nothing of it.
    Check,
}

impl Purpose {
    /// The purpose of a command line.
    #[must_use]
    pub fn of(line: &FlagSet) -> Self {
        if line.asks_for_check() {
            Self::Check
        } else if line.is_on("print-config") {
            Self::Print
        } else {
            Self::Start
        }
    }
}

/// A node with etcd's flags that has not started yet.
pub struct Launcher<'a> {
    /// The flags, with those from the environment or the file.
    pub flag_set: FlagSet,
    /// The node's configuration. [`Self::prepare`] returns the final one.
    pub config: Config,
    /// The warnings about that configuration.
    pub warnings: Vec<Warning>,
    /// Notes on flags that are ignored or adjusted.
    pub notes: Vec<String>,
    overrides: &'a [(String, String)],
    translation: Translation,
    preparation: Preparation,
    /// The files of `--check-clients`.
    clients: Vec<PathBuf>,
}

impl<'a> Launcher<'a> {
    /// Translates the flags of a command line, and applies `overrides` to the configuration. Only
    /// for [`Purpose::Start`] does this write to the data directory.
    ///
    /// # Errors
    /// If a flag is wrong or refused, or the data directory cannot be used.
    pub fn new(
        frontend: &dyn Frontend,
        line: FlagSet,
        overrides: &'a [(String, String)],
    ) -> Result<Self, Error> {
        let purpose = Purpose::of(&line);
        let clients = line.list("check-clients").into_iter().map(PathBuf::from).collect();
        let flag_set = line.with_environment(&flag_set::environment()?)?;
        if purpose == Purpose::Start && flag_set.asks_for_check() {
            let text = "--check-takeover and --check-clients work only on the command line";
            return Err(Error::usage(text));
        }
        let mut notes = flag_support::check(&flag_set)?;
        let preparation = Preparation::find(frontend, &flag_set, purpose)?;
        let translation = Translation::of(&flag_set, preparation.bootstrap(), purpose, &mut notes)?;
        let (config, warnings) = parse(overrides, &translation)?;
        Ok(Self { flag_set, config, warnings, notes, overrides, translation, preparation, clients })
    }

    /// A warning if the node is less secure than its flags suggest.
    pub fn security_warning(&self) -> Option<&str> {
        self.translation.warning.as_deref()
    }

    /// Whether the data directory seems to be etcd's.
    pub fn has_etcds_data(&self) -> bool {
        self.translation.data_dir.join(DATABASE).exists()
    }

    /// Finds what would keep a takeover from working.
    pub fn check(&self) -> Findings {
        self.preparation.check(&self.translation, &self.config, &self.clients)
    }

    /// The equivalent `config.toml`.
    pub fn config_text(&self) -> String {
        self.translation.text()
    }

    /// Whether [`Self::prepare`] needs the node's addresses, which a booting machine may lack.
    pub fn contacts_peers(&self) -> bool {
        !matches!(self.preparation, Preparation::Nothing | Preparation::IgnoreForce)
    }

    /// Takes over etcd's data or forces a new cluster, if the directory and the flags call for it.
    ///
    /// # Errors
    /// If that is refused, or the disk fails.
    pub fn prepare(self, frontend: &dyn Frontend) -> Result<(Config, FromFlags), Error> {
        let Self { flag_set, mut config, overrides, mut translation, preparation, .. } = self;
        quorate_node::jwt::open(&config, &config.nodes[0])?;
        if preparation.run(frontend, &translation, &config)? {
            drop(std::fs::remove_dir_all(auto_tls::in_takeover(&translation.data_dir)));
            translation = Translation::of(&flag_set, None, Purpose::Start, &mut Vec::new())?;
            (config, _) = parse(overrides, &translation)?;
        }
        Ok((config, FromFlags::new(translation, flag_set.is_on("force-new-cluster"))))
    }
}

fn parse(
    overrides: &[(String, String)],
    translation: &Translation,
) -> Result<(Config, Vec<Warning>), Error> {
    let name = "the configuration from etcd's flags";
    let id = Some(translation.bootstrap.id);
    let parse = |env| Config::parse(name, &translation.text(), Path::new(""), &env, overrides, id);
    quorate_config::environment().and_then(parse).map_err(|errors| refused(errors.to_string()))
}

fn refused(text: impl Into<String>) -> Error {
    Error::new(Cause::Config, text)
}
