//! The configuration of a node that runs inside a program.

use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_config::{Warning, this_machine};
use quorate_protocol::types::NodeId;
use quorate_server::run::Listeners;
use quorate_sync::Mutex;
use tempfile::TempDir;

use crate::Error;
use crate::file_checks::Reread;
use crate::loopback::{self, LoopbackAddresses};
use crate::start::Launcher;

/// The most nodes of a temporary cluster.
const MOST_TEMPORARY_NODES: u64 = 9;

/// What a node starts from: the keys of `config.toml`, and which of its nodes to run.
///
/// A clone describes the same node, so keep one to start that node again after it has stopped.
/// Environment variables have no effect.
#[derive(Clone)]
pub struct Config {
    source: ConfigSource,
    id: Option<NodeId>,
    overrides: Vec<(String, String)>,
    /// Removed when the last clone and the last node that uses it are gone.
    pub(crate) temporary: Option<Arc<TempDir>>,
    launcher: Launcher,
}

#[derive(Clone)]
enum ConfigSource {
    Text(Text),
    /// A cluster of one node in this directory, on free ports.
    Alone(PathBuf),
    /// A node of a temporary cluster. Its listeners keep its ports until its first start.
    Reserved(Text, Arc<Mutex<Option<Listeners>>>),
}

#[derive(Clone)]
struct Text {
    name: String,
    toml: String,
    /// The directory from which relative paths are resolved.
    folder: PathBuf,
    /// The regular file that the text was read from.
    file: Option<PathBuf>,
}

/// A checked configuration, and the node to run.
pub(crate) struct Resolved {
    pub(crate) config: quorate_config::Config,
    pub(crate) node: quorate_config::Node,
    /// Present if the ports had to be opened to know the addresses.
    pub(crate) listeners: Option<Listeners>,
    pub(crate) layout: Layout,
    pub(crate) launcher: Launcher,
    pub(crate) reread: Option<Reread>,
}

/// Where a node's addresses come from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Layout {
    Configured,
    Alone,
    TemporaryCluster,
}

impl Config {
    /// Reads a configuration file, the same one that `quorate node` reads. Relative paths in it
    /// begin at the file's directory.
    ///
    /// # Errors
    /// If the file cannot be read or is invalid. The text lists every problem with its line.
    pub fn load(path: impl AsRef<Path>) -> Result<Self, Error> {
        let path = path.as_ref();
        let toml = quorate_config::read_text(path)?;
        let folder = absolute(path)?.parent().map(Path::to_owned).unwrap_or_default();
        let file = Some(absolute(path)?).filter(|file| file.is_file());
        Self::checked(Text { name: path.display().to_string(), toml, folder, file })
    }

    /// Like [`load`](Self::load), but takes the file's text. Relative paths in it begin at the
    /// current directory.
    ///
    /// # Errors
    /// If the text is invalid.
    pub fn parse(toml: &str) -> Result<Self, Error> {
        let name = "the configuration".to_owned();
        Self::checked(Text {
            name,
            toml: toml.to_owned(),
            folder: absolute(Path::new("."))?,
            file: None,
        })
    }

    /// A cluster of one node that keeps its data in `dir`, which is created if needed. It must be on
    /// a disk, unless `storage.allow_tmpfs` is [set](Self::set).
    ///
    /// The node listens on free loopback ports, and on the same ones after a restart unless they
    /// are taken. It syncs like any other node, but has smaller files, caches and history.
    /// Its heartbeat is 20 ms, and it accepts at most 256 connections.
    #[must_use]
    pub fn alone(dir: impl AsRef<Path>) -> Self {
        Self::of(ConfigSource::Alone(dir.as_ref().to_owned()))
    }

    /// Like [`alone`](Self::alone), in a new temporary directory. The directory is removed when
    /// this value, its clones and their nodes have all been dropped.
    ///
    /// # Errors
    /// If the directory cannot be created.
    pub fn temporary() -> Result<Self, Error> {
        let dir = temporary_dir()?;
        Ok(Self::alone(dir.path()).within(&dir))
    }

    /// Like [`temporary`](Self::temporary), for each node of a cluster. The ids begin at 1. Start
    /// all of them before waiting for any to be ready.
    ///
    /// # Errors
    /// If `size` is not from 1 to 9, or the system has no directory or ports to spare.
    pub fn temporary_cluster(size: u64) -> Result<Vec<Self>, Error> {
        if !(1..=MOST_TEMPORARY_NODES).contains(&size) {
            let most = MOST_TEMPORARY_NODES;
            return Err(Error::config(format!(
                "a temporary cluster has 1 to {most} nodes, not {size}"
            )));
        }
        let dir = temporary_dir()?;
        let mut toml = loopback::settings("temporary");
        let mut all_listeners = Vec::new();
        for id in 1..=size {
            let (listeners, addresses) = loopback::listen(None)?;
            toml.push_str(&addresses.node(id, &format!("n{id}")));
            all_listeners.push(listeners);
        }
        let name = "the temporary cluster".to_owned();
        let text = Text { name, toml, folder: dir.path().to_owned(), file: None };
        let config = |(id, listeners)| {
            let source =
                ConfigSource::Reserved(text.clone(), Arc::new(Mutex::new(Some(listeners))));
            Self::of(source).node(id).within(&dir)
        };
        Ok((1..).zip(all_listeners).map(config).collect())
    }

    /// Chooses the `[[node]]` to run. Without it, that is the only node, or else the one that has
    /// this machine's host name or address.
    #[must_use]
    pub fn node(mut self, id: u64) -> Self {
        self.id = Some(NodeId(id));
        self
    }

    /// Overrides a key outside `[[node]]`, as `quorate --set KEY=VALUE` does. An unknown key or an
    /// invalid value makes [`Node::start`](crate::Node::start) fail before anything is written.
    ///
    /// ```
    /// let config = quorate_node::Config::alone("data").set("limits.value_bytes", 4096);
    /// ```
    #[must_use]
    pub fn set(mut self, key: &str, value: impl std::fmt::Display) -> Self {
        self.overrides.push((key.to_owned(), value.to_string()));
        self
    }

    fn of(source: ConfigSource) -> Self {
        Self {
            source,
            id: None,
            overrides: Vec::new(),
            temporary: None,
            launcher: Launcher::Config,
        }
    }

    /// Makes it a trial, whose data ends with `dir`.
    fn within(self, dir: &Arc<TempDir>) -> Self {
        Self { temporary: Some(Arc::clone(dir)), launcher: Launcher::Trial, ..self }
    }

    fn checked(text: Text) -> Result<Self, Error> {
        text.parse(&[])?;
        Ok(Self::of(ConfigSource::Text(text)))
    }

    /// Applies the overrides, and finds the node. It may block, and writes nothing.
    pub(crate) fn resolve(&self) -> Result<Resolved, Error> {
        let (text, listeners, layout) = match &self.source {
            ConfigSource::Text(text) => (text.clone(), None, Layout::Configured),
            ConfigSource::Alone(dir) => {
                let folder = absolute(dir)?;
                let (listeners, addresses) = loopback::listen(LoopbackAddresses::load(&folder))?;
                let toml = loopback::settings("alone") + &addresses.node(1, ".");
                let name = "Config::alone".to_owned();
                (Text { name, toml, folder, file: None }, Some(listeners), Layout::Alone)
            }
            ConfigSource::Reserved(text, listeners) => {
                let listeners = listeners.lock().take();
                (text.clone(), listeners, Layout::TemporaryCluster)
            }
        };
        let (config, warnings) = text.parse(&self.overrides)?;
        for warning in warnings {
            log::warn!("config: {}", warning.to_string().trim());
        }
        let mut node = self.choose(&config)?.clone();
        // Drop `.` components, because a new directory cannot be created through such a path.
        node.data_dir = node.data_dir.components().collect();
        Ok(Resolved {
            config,
            node,
            listeners,
            layout,
            launcher: self.launcher,
            reread: text.reread(self.overrides.clone()),
        })
    }

    fn choose<'a>(
        &self,
        config: &'a quorate_config::Config,
    ) -> Result<&'a quorate_config::Node, Error> {
        if let Some(id) = self.id {
            return config.node(id).map_err(Error::config);
        }
        if let [only] = &config.nodes[..] {
            return Ok(only);
        }
        let count = match this_machine::candidates(config)[..] {
            [node] => return Ok(node),
            [] => "no node",
            _ => "more than one node",
        };
        let mismatch = this_machine::mismatch(config, count);
        Err(Error::config(format!("{mismatch}: choose one with Config::node")))
    }
}

/// Leaves out the values, which may hold a secret by mistake.
impl std::fmt::Debug for Config {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let source = match &self.source {
            ConfigSource::Text(text) | ConfigSource::Reserved(text, _) => text.name.clone(),
            ConfigSource::Alone(dir) => dir.display().to_string(),
        };
        out.debug_struct("Config").field("source", &source).field("id", &self.id).finish()
    }
}

impl Text {
    /// Reads the file again, as the program's next start would.
    fn reread(self, overrides: Vec<(String, String)>) -> Option<Reread> {
        let file = self.file.clone()?;
        Some(Box::new(move || {
            let toml = quorate_config::read_text(&file).map_err(|errors| errors.to_string())?;
            let parsed = Self { toml, ..self.clone() }.parse(&overrides);
            parsed.map(|(config, _)| config).map_err(|error| error.to_string())
        }))
    }

    fn parse(
        &self,
        overrides: &[(String, String)],
    ) -> Result<(quorate_config::Config, Vec<Warning>), Error> {
        let Self { name, toml, folder, .. } = self;
        Ok(quorate_config::Config::parse(name, toml, folder, &BTreeMap::new(), overrides, None)?)
    }
}

/// Makes a path absolute, because the program may change its working directory while the node runs.
fn absolute(path: &Path) -> Result<PathBuf, Error> {
    std::path::absolute(path)
        .map_err(|error| Error::config(format!("the path \"{}\": {error}", path.display())))
}

fn temporary_dir() -> Result<Arc<TempDir>, Error> {
    let dir = tempfile::Builder::new()
        .prefix("quorate-")
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir();
    dir.map(Arc::new).map_err(|error| Error::file(&std::env::temp_dir(), &error))
}
