//! The members' levels ([`quorate_core::levels`]), shared between the actors, and the random numbers
//! of sessions, leases and stores, which depend on them.
//!
//! Each side of a connection between nodes sends its level in a header of the websocket's upgrade.
//! Version 0.1.0 neither sends nor reads it, so a node without the header is at level 0.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_core::gateway::Upgrade;
use quorate_core::kv::{Command, WriteOp, drawn};
use quorate_core::levels::{Levels as Known, V0_1, V0_4, of_command};
use quorate_core::store::Incarnations;
use quorate_core::types::{Membership, NodeId, StoreId};
use quorate_core::wire::client::{ErrorCode, Failure, MemberLevel};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, http};

use super::View;
use crate::runtime::tasks;

pub use quorate_core::levels::LEVEL;

/// The header that carries a node's level.
pub const HEADER: &str = "x-quorate-level";

/// What this node knows of the members' levels.
#[derive(Debug, Default)]
pub struct Levels {
    known: Mutex<Known>,
    /// Lets requests skip the lock when no upgrade is in progress.
    allows_everything: AtomicBool,
    /// The common level that was last read from the disk or sent to it.
    saved: AtomicU64,
    /// The highest level among the applied commands.
    used: AtomicU64,
    /// The used level that was last sent to the disk.
    required: AtomicU64,
    /// Held while a level is saved, so that two saves never overlap.
    saving: Mutex<()>,
}

impl Levels {
    /// Call it before any peer connects; see [`Known::at_start`].
    pub(crate) fn start(&self, own: NodeId, members: &Membership, met: impl Fn(NodeId) -> bool) {
        self.change(|known| *known = Known::at_start(own, members, met));
    }

    /// See [`Known::restore_common`].
    pub(crate) fn restore_common(&self, level: u64) {
        self.saved.store(level, Ordering::Relaxed);
        self.change(|known| known.restore_common(level));
    }

    /// Records the level from an authenticated peer's header.
    pub fn learn(&self, node: NodeId, header: Option<&[u8]>) {
        let text = header.and_then(|value| std::str::from_utf8(value).ok());
        let level = text.and_then(|text| text.parse().ok()).unwrap_or(V0_1);
        if self.change(|known| known.learn(node, level)) && level < LEVEL {
            log::info!("peer: node {node} runs an older version: newer features are held back");
        }
    }

    /// Notes that a command of this level was applied.
    pub(crate) fn note_used(&self, level: u64) {
        self.used.fetch_max(level, Ordering::Relaxed);
    }

    /// See [`Known::follow`].
    pub(crate) fn follow(&self, store: StoreId, is_current: bool) {
        if !self.allows_everything() {
            self.change(|known| known.follow(store, is_current));
        }
    }

    /// Whether all features are allowed.
    pub(crate) fn allows_everything(&self) -> bool {
        self.allows_everything.load(Ordering::Relaxed)
    }

    /// Whether all members support this level.
    pub(crate) fn reach(&self, level: u64, members: &Membership) -> bool {
        self.lock().reach(level, members)
    }

    /// See [`Known::rows`].
    pub fn rows(&self, members: &Membership) -> Vec<MemberLevel> {
        self.lock().rows(members)
    }

    fn change<T>(&self, change: impl FnOnce(&mut Known) -> T) -> T {
        let mut known = self.lock();
        let result = change(&mut known);
        self.allows_everything.store(known.allows_everything(), Ordering::Relaxed);
        result
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Updates the members' common level, and saves a change in the background. Call it at each tick.
pub(crate) fn follow_members(view: &Arc<View>, disk: &Arc<Mutex<dyn Incarnations>>) {
    require_used_level(view, disk);
    if view.levels.allows_everything() {
        return;
    }
    let status = view.lock();
    let common = view.levels.change(|known| {
        known.follow_members(&status);
        known.common()
    });
    if view.levels.saved.swap(common, Ordering::Relaxed) == common {
        return;
    }
    save(view, disk, "which version the members run", |levels, disk| {
        disk.remember_level(levels.saved.load(Ordering::Relaxed))
    });
}

/// Marks the disk in the background, so that older versions refuse it with a clear message.
/// Safety does not depend on the mark: without it they stop at the entry that they cannot read.
fn require_used_level(view: &Arc<View>, disk: &Arc<Mutex<dyn Incarnations>>) {
    let used = view.levels.used.load(Ordering::Relaxed);
    if view.levels.required.swap(used, Ordering::Relaxed) != used {
        save(view, disk, "which level the data needs", move |_, disk| disk.require_level(used));
    }
}

/// Handshakes lock the disk on the network's threads, so it is not locked while it is written.
fn save(
    view: &Arc<View>,
    disk: &Arc<Mutex<dyn Incarnations>>,
    what: &'static str,
    prepare: impl FnOnce(&Levels, &mut dyn Incarnations) -> quorate_core::store::DeferredWrite
    + Send
    + 'static,
) {
    let view = Arc::clone(view);
    let disk = Arc::clone(disk);
    tasks::spawn_blocking(move || {
        let _saving = view.levels.saving.lock().unwrap_or_else(PoisonError::into_inner);
        let write =
            prepare(&view.levels, &mut *disk.lock().unwrap_or_else(PoisonError::into_inner));
        if let Err(error) = write() {
            log::warn!("node: cannot save {what}: {error}");
        }
    });
}

/// Asks a question that depends on the members' versions. Without an upgrade, it takes no lock.
pub(crate) fn with_upgrade<T>(view: &View, ask: impl FnOnce(Upgrade<'_>) -> T) -> T {
    if view.levels.allows_everything() {
        return ask(None);
    }
    let status = view.lock();
    ask(Some((&view.levels.lock(), &status.membership)))
}

/// The number of a new session; 0 if it must be named by its log index.
pub(crate) fn session_number(view: &View) -> u64 {
    let leads = view.leads();
    let is_random = with_upgrade(view, |upgrade| {
        upgrade.is_none_or(|(known, members)| known.numbers_sessions(leads, members))
    });
    if is_random { draw() } else { 0 }
}

/// Whether all members can read a command that the leader itself wants to propose.
pub(crate) fn all_read(command: &Command, view: &View) -> bool {
    view.members_reach(of_command(command))
}

/// Refuses to mark a lease while the store can still go back to 0.3.0. Clients send that write
/// unasked with every key that has a time to live, and do without it.
pub(crate) fn keep_way_back(op: &WriteOp, view: &View) -> Result<(), Failure> {
    if !matches!(op, WriteOp::EndLeaseWhenEmpty { .. }) {
        return Ok(());
    }
    let history = view.state.mark().history;
    let used = view.levels.used.load(Ordering::Relaxed);
    if history.has_times || history.retention.is_some() || used >= V0_4 {
        return Ok(());
    }
    let text = "after this request, version 0.3.0 could no longer read the store: set \
                `storage.start_times` to allow that";
    Err(Failure::new(ErrorCode::Unsupported, text))
}

/// Builds a websocket request to a peer, with this node's level in a header.
pub(crate) fn upgrade(address: &str, path: &str) -> tungstenite::Result<http::Request<()>> {
    let mut request = format!("ws://{address}{path}").into_client_request()?;
    request.headers_mut().insert(HEADER, LEVEL.into());
    Ok(request)
}

/// The level header of a peer's response.
pub(crate) fn level_header<T>(response: &http::Response<T>) -> Option<&[u8]> {
    response.headers().get(HEADER).map(http::HeaderValue::as_bytes)
}

/// Draws a random number for a session, lease or store.
///
/// # Panics
/// If the operating system cannot provide random bytes.
pub fn draw() -> u64 {
    drawn(getrandom::u64().expect("the operating system gives random bytes"))
}

#[cfg(test)]
mod tests {
    use quorate_core::types::Member;

    use super::*;

    #[test]
    fn new_forms_wait_for_members_that_are_known_to_be_old() {
        let member = |id| Member::voter(NodeId(id), String::new(), String::new());
        let members = Membership::of(vec![member(1), member(2)]);
        let levels = Levels::default();
        levels.start(NodeId(1), &members, |_| false);
        assert!(levels.reach(1, &members), "a founder that was never met");
        levels.learn(NodeId(3), None);
        assert!(levels.reach(1, &members), "who is no member does not count");
        for (header, reaches) in [(None, false), (Some("1"), true), (Some("x"), false)] {
            levels.learn(NodeId(2), header.map(str::as_bytes));
            assert_eq!(levels.reach(1, &members), reaches, "{header:?}");
        }
        levels.learn(NodeId(2), Some(b"7"));
        assert!(levels.reach(1, &members), "a later version reads it, too");
    }
}
