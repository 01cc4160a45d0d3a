//! What housekeeping needs of a node's files. `quorate-node` implements it.

use quorate_core::corruption_check::Copies;
use quorate_core::health::Archives;
use quorate_protocol::store::TokenRequest;
use quorate_protocol::types::{Membership, NodeId};

use crate::events::event_log::{Earlier, Unsaved};
use crate::settings::Settings;

/// Checks a node's files with the same code as at startup. Every call may block.
pub trait NodeFiles: Send + Sync {
    /// Checks the data directory.
    ///
    /// # Errors
    /// If it is not what the node has open, or a start would refuse it.
    fn directory(&self) -> Result<(), String>;

    /// Whether the data directory has this file.
    fn has_file(&self, path: &str) -> bool;

    /// Reads the configuration again, and puts usable certificates, keys and secrets into `settings`.
    fn reload(&self, settings: &Settings, members: &Membership) -> Reloaded;

    /// Whether the node listens at a host name, and not only at IP addresses.
    fn has_host_name(&self) -> bool;

    /// Looks up the node's own names. Returns why the members could not reach it after a restart.
    fn loopback_fault(&self, members: &Membership) -> Option<String>;

    /// Takes a request for an admin token, with the id of the user that made it.
    fn take_request(&self) -> Option<(TokenRequest, u32)>;

    /// Answers that request.
    fn answer(&self, request: &TokenRequest, result: Result<(), String>);

    /// Reads the event log of the node's earlier runs.
    fn load_event_log(&self) -> Earlier;

    /// Saves event log records, and notes that the node still runs. Returns whether the next call
    /// must be given all records, as after a failure.
    fn save_event_log(&self, records: Unsaved) -> bool;

    /// Reads the notes that the node saved in its earlier runs.
    fn load_notes(&self) -> Notes;

    /// Saves the notes. Returns whether that succeeded.
    fn save_notes(&self, notes: &Notes) -> bool;
}

/// What a node has heard from others and keeps across a restart, although no data depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(default)]
pub struct Notes {
    /// The continuous backups.
    pub archives: Archives,
    pub(super) copies: Copies,
}

/// The result of [`NodeFiles::reload`].
#[derive(Debug, Default)]
pub struct Reloaded {
    /// Why the node would fail to start if it were restarted.
    pub fault: Option<String>,
    /// The nodes in the configuration.
    pub listed: Vec<NodeId>,
    /// The settings that were changed, and need a restart.
    pub awaits_restart: Vec<String>,
    /// Whether new connections use other certificates or secrets than before.
    pub has_changed: bool,
}
