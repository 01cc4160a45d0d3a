//! Exchanges the members' [levels](quorate_core::feature_levels) and saves them on the disk. Also
//! draws the random numbers of sessions, leases and stores.
//!
//! Each side of a connection between nodes sends its level in a header of the websocket's upgrade.

use quorate_core::replica::{AppliedSummary, Shared};
use quorate_core::wire::peer::{Refused, RefusedWhy};
use quorate_protocol::types::{Membership, NodeId, SessionId, StoreId};
use quorate_protocol::wire::client::MemberLevel;
use quorate_state::feature_levels::FLOOR;
pub use quorate_state::feature_levels::LEVEL;
use quorate_state::kv::drawn;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, http};

use super::NodeStatus;
use super::metadata_handle::{Metadata, Write};

/// The header that carries a node's level.
pub const HEADER: &str = "x-quorate-level";

impl NodeStatus {
    /// Records the level of an authenticated peer.
    pub fn learn_level(&self, node: NodeId, level: u64) {
        if self.shared.change_levels(|levels| levels.learn(node, level)) && level < LEVEL {
            log::info!("peer: node {node} runs an older version: newer features are held back");
        }
    }

    /// The level that each member has reported, or is assumed to have.
    pub fn level_rows(&self, members: &Membership) -> Vec<MemberLevel> {
        self.shared.levels().rows(members)
    }
}

/// Reads the level in the header that node `peer` has sent to node `own`.
///
/// # Errors
/// If the peer has no level, or one below the floor. It would stop at an entry of this node, or
/// compute another state. A node that gets this refusal goes on running.
pub fn judge_level(own: NodeId, peer: NodeId, header: Option<&[u8]>) -> Result<u64, Refused> {
    let level = header.and_then(|value| str::from_utf8(value).ok()?.parse().ok());
    level.filter(|level| *level >= FLOOR).ok_or_else(|| Refused {
        why: RefusedWhy::Version,
        reason: format!(
            "node {peer} runs a version before 0.9.0, which node {own} cannot work with: upgrade \
             node {peer} to 0.9.0 first, or stop all nodes and start them all with the version of \
             node {own}"
        ),
    })
}

/// The levels and the store id that were last read from the disk or sent to it.
pub(crate) struct SavedLevels {
    common: u64,
    used: u64,
    store: StoreId,
}

impl SavedLevels {
    pub(crate) fn new(shared: &Shared, metadata: &Metadata) -> Self {
        Self { common: shared.levels().common(), used: 0, store: metadata.store.copy() }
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

/// Draws the number of a new session.
pub(crate) fn session_number() -> SessionId {
    SessionId::new(draw()).expect("a drawn number is not 0")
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
    fn a_peer_is_refused_unless_it_names_a_level_from_the_floor_up() {
        let judge = |header: Option<&str>| {
            judge_level(NodeId(1), NodeId(2), header.map(str::as_bytes)).map_err(|it| it.why)
        };
        assert_eq!([None, Some("x"), Some("5")].map(judge), [Err(RefusedWhy::Version); 3]);
        assert_eq!([Some("6"), Some("7"), Some("8")].map(judge), [Ok(6), Ok(7), Ok(8)]);
    }
}
