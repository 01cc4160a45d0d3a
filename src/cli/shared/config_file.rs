//! Finds and loads the configuration.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use quorate_node::bootstrap::is_from_flags;
use quorate_node::start::Launcher;
use quorate_protocol::types::NodeId;
use quorate_tools::files::LOCAL_CONFIG;

use crate::cli::args::Common;
use crate::cli::shared::output::{Failed, exit};
use crate::config::{Config, Warning, shipped};

/// The data directory of the built-in configuration, relative to the current directory.
pub(crate) const BUILT_IN_DATA: &str = "quorate-data";
/// The configuration file of an installed node.
pub(crate) const SYSTEM_CONFIG: &str = "/etc/quorate/config.toml";

/// The configuration that `quorate etcd` has saved in one of etcd's usual data directories.
fn of_etcd() -> Option<PathBuf> {
    let here = std::fs::read_dir(".").into_iter().flatten().flatten().map(|entry| entry.path());
    let here: Vec<PathBuf> =
        here.filter(|it| it.extension().is_some_and(|it| it == "etcd")).collect();
    let usual =
        ["/var/lib/etcd", "/var/lib/etcd/default", "/var/lib/etcd/default.etcd", "/etcd-data"];
    let named = std::env::var_os("ETCD_DATA_DIR").filter(|dir| !dir.is_empty()).map(PathBuf::from);
    let dirs = named.into_iter().chain(<[_; 1]>::try_from(here).into_iter().flatten());
    dirs.chain(usual.map(PathBuf::from)).map(|dir| dir.join(LOCAL_CONFIG)).find(|it| it.is_file())
}

impl Common {
    /// A directory stands for its `config.toml`. Without any configuration, a command that
    /// `only_connects` uses the file that `quorate etcd` has saved.
    pub(crate) fn find_config(&mut self, only_connects: bool) {
        if let Some(path) = self.config.as_mut() {
            if path.join(LOCAL_CONFIG).is_file() {
                path.push(LOCAL_CONFIG);
            }
        } else if only_connects
            && !is_there(self.config_file())
            && !Path::new(BUILT_IN_DATA).is_dir()
        {
            self.config = of_etcd();
        }
    }

    /// The file given with `--config`, or else the default one, which may not exist. A cluster in
    /// the current directory comes first, so that commands meant for a demo never reach the
    /// installed cluster.
    pub(crate) fn config_file(&self) -> &Path {
        self.config.as_deref().unwrap_or_else(|| {
            let local = Path::new(LOCAL_CONFIG);
            let system = Path::new(SYSTEM_CONFIG);
            let has_local_cluster = is_there(local) || Path::new(BUILT_IN_DATA).is_dir();
            if !has_local_cluster && is_there(system) { system } else { local }
        })
    }
}

/// Checks that the file given with `--config` exists. Otherwise a client would fall back to the
/// default addresses, which may belong to another cluster. With `--endpoints` no file is needed.
///
/// # Errors
/// Exit code 78 if the file is missing.
pub(crate) fn require_named_config(common: &Common) -> Result<(), Failed> {
    match &common.config {
        Some(file) if common.endpoints.is_empty() && !file.exists() => load(common).map(drop),
        Some(_) | None => Ok(()),
    }
}

/// The configuration, if it exists and is valid.
pub(crate) fn found_config(common: &Common) -> Option<Config> {
    (is_built_in(common) || is_there(common.config_file())).then(|| load(common).ok())?
}

/// Loads the configuration for a client. Warnings are dropped, since they only concern nodes.
///
/// # Errors
/// If the configuration is invalid. The message lists every problem.
pub(crate) fn load(common: &Common) -> Result<Config, Failed> {
    load_for(common, None).map(|(config, _)| config)
}

/// Loads the configuration and its warnings. `node` is the node this process runs, if any.
///
/// # Errors
/// The same as [`load`].
pub(crate) fn load_for(
    common: &Common,
    node: Option<NodeId>,
) -> Result<(Config, Vec<Warning>), Failed> {
    read(common, is_built_in(common), node)
}

/// Loads the built-in configuration, although its data directory may not exist yet.
///
/// # Errors
/// If a variable or `--set` makes it invalid.
pub(crate) fn load_built_in(common: &Common) -> Result<Config, Failed> {
    read(common, true, None).map(|(config, _)| config)
}

fn read(
    common: &Common,
    is_built_in: bool,
    node: Option<NodeId>,
) -> Result<(Config, Vec<Warning>), Failed> {
    let loaded = crate::config::environment().and_then(|env| {
        if is_built_in {
            let name = "the built-in configuration";
            let text = shipped(BUILT_IN_DATA);
            return Config::parse(name, &text, Path::new(""), &env, &common.set, node);
        }
        Config::load(common.config_file(), &env, &common.set, node)
    });
    loaded.map_err(|errors| Failed::new(exit::CONFIG, "config", errors.to_string()))
}

/// Whether the built-in configuration applies: there is no file, and its data directory exists.
#[must_use]
pub(crate) fn is_built_in(common: &Common) -> bool {
    common.config.is_none() && !is_there(common.config_file()) && Path::new(BUILT_IN_DATA).is_dir()
}

/// Which kind of nodes the configuration is for. The built-in one is for trials.
pub(crate) fn launcher(common: &Common) -> Launcher {
    let file = common.config_file();
    if common.config.is_none() && !is_there(file) {
        Launcher::Trial
    } else if file.is_file() && is_from_flags(file) {
        Launcher::Etcd
    } else {
        Launcher::Config
    }
}

/// Whether the path exists. Inaccessible paths and dangling links count as existing.
pub(crate) fn is_there(file: &Path) -> bool {
    !file.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound)
}
