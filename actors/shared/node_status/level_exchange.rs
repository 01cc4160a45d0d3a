//! Exchanges the members' [levels](quorate_core::feature_levels) and saves them on the disk. Also
//! draws the random numbers of sessions, leases and stores, whose use depends on the levels.
//!
//! Each side of a connection between nodes sends its level in a header of the websocket's upgrade.
//! Version 0.1.0 neither sends nor reads it, so a node without the header is at level 0.

use quorate_core::replica::{AppliedSummary, Shared};
use quorate_protocol::types::{Membership, NodeId, SessionId, StoreId};
use quorate_protocol::wire::client::MemberLevel;
pub use quorate_state::feature_levels::LEVEL;
use quorate_state::feature_levels::V0_1;
use quorate_state::kv::drawn;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, http};

use super::NodeStatus;
use super::metadata_handle::{Metadata, Write};

/// The header that carries a node's level.
pub const HEADER: &str = "x-quorate-level";

impl NodeStatus {
    /// Records the level from an authenticated peer's header.
    pub fn learn_level(&self, node: NodeId, header: Option<&[u8]>) {
        let level = level_in(header);
        if self.shared.change_levels(|levels| levels.learn(node, level)) && level < LEVEL {
            log::info!("peer: node {node} runs an older version: newer features are held back");
        }
    }

    /// The level that each member has reported, or is assumed to have.
    pub fn level_rows(&self, members: &Membership) -> Vec<MemberLevel> {
        self.shared.levels().rows(members)
    }
}

fn level_in(header: Option<&[u8]>) -> u64 {
    let text = header.and_then(|value| std::str::from_utf8(value).ok());
    text.and_then(|text| text.parse().ok()).unwrap_or(V0_1)
}

/// The levels and the store's number that were last read from the disk or sent to it.
pub(crate) struct SavedLevels {
    common: u64,
    used: u64,
    store: StoreId,
}

impl SavedLevels {
    pub(crate) fn new(shared: &Shared, metadata: &Metadata) -> Self {
        Self { common: shared.levels().common(), used: V0_1, store: metadata.store.copy() }
    }

    /// Saves a change in the background. Call it at each tick.
    ///
    /// Saving the level that the data uses makes older versions refuse the disk with a clear
    /// message. Safety does not depend on it: otherwise they stop at the first entry that they
    /// cannot read.
    pub(crate) fn follow(&mut self, shared: &Shared, metadata: &Metadata) {
        let AppliedSummary { used_level: used, store, .. } = shared.applied_summary();
        if store.is_known() && self.store != store {
            self.store = store;
            metadata.write(Write::Store { number: store, done: None });
        }
        if used > self.used {
            self.used = used;
            metadata.write(Write::RequiredLevel(used));
        }
        let common = shared.levels().common();
        if self.common != common {
            self.common = common;
            metadata.write(Write::CommonLevel(common));
        }
    }
}

/// The number of a new session; `None` if it must be named by its log index.
pub(crate) fn session_number(node_status: &NodeStatus) -> Option<SessionId> {
    if node_status.shared.numbers_sessions() { SessionId::new(draw()) } else { None }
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
    use super::*;

    #[test]
    fn a_peer_without_a_readable_level_has_the_oldest() {
        for (header, level) in [(None, 0), (Some("1"), 1), (Some("x"), 0), (Some("7"), 7)] {
            assert_eq!(level_in(header.map(str::as_bytes)), level, "{header:?}");
        }
    }
}
