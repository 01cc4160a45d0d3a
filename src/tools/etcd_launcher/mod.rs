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
mod stray_characters;
mod takeover;
#[cfg(test)]
mod tests;
mod tls_flags;
mod translation;
mod yaml;

use std::path::Path;

use quorate_config::{Config, Warning};

use self::takeover::Preparation;
use self::translation::Translation;
use crate::{Cause, Error, Frontend};

pub use self::bootstrap::cluster_at;
pub use self::flag_set::FlagSet;
pub use self::flag_support::help;
pub use self::saved_config::FromFlags;
pub use self::takeover::read_and_decide;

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
}

impl<'a> Launcher<'a> {
    /// Translates the flags of a command line, and applies `overrides` to the configuration. With
    /// `--print-config`, nothing is written.
    ///
    /// # Errors
    /// If a flag is wrong or refused, or the data directory cannot be used.
    pub fn new(
        frontend: &dyn Frontend,
        line: FlagSet,
        overrides: &'a [(String, String)],
    ) -> Result<Self, Error> {
        let prints = line.is_on("print-config");
        let flag_set = line.with_environment(&flag_set::environment()?)?;
        let explain = |failed| stray_characters::explain(&flag_set, failed);
        let mut notes = flag_support::check(&flag_set).map_err(explain)?;
        let preparation = if prints {
            Preparation::Nothing
        } else {
            Preparation::find(frontend, &flag_set).map_err(explain)?
        };
        let translation = Translation::of(&flag_set, preparation.bootstrap(), prints, &mut notes)
            .map_err(explain)?;
        let (config, warnings) = parse(overrides, &translation).map_err(explain)?;
        Ok(Self { flag_set, config, warnings, notes, overrides, translation, preparation })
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
        if preparation.run(frontend, &translation, &config)? {
            translation = Translation::of(&flag_set, None, false, &mut Vec::new())?;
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
