//! Finds two processes that claim to be one member, as when a copy of its disk was started too.
//!
//! A process closes its Raft connection before it opens the next. So if an older connection keeps
//! sending pings while a newer one is open, the two belong to different processes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::types::{Moment, NodeId};
use quorate_sync::Published;

/// A connection that was given up can still deliver a late ping or two.
const PINGS: u32 = 3;
/// Pings that arrive closer together than this count as one.
const APART: Duration = Duration::from_secs(1);
/// A connection without a ping for this long no longer counts.
const SILENCE: Duration = Duration::from_secs(10);

/// The incoming Raft connections, by peer and in the order of their opening.
#[derive(Debug, Default)]
pub struct Duplicates(Published<BTreeMap<NodeId, Vec<Connection>>>);

#[derive(Clone, Debug)]
struct Connection {
    from: String,
    /// The pings since a newer connection was opened.
    pings: u32,
    pinged: Moment,
}

impl Duplicates {
    /// Notes a connection from this socket address.
    pub fn opened(&self, now: Moment, peer: NodeId, from: &str) {
        let connection = Connection { from: from.to_owned(), pings: 0, pinged: now };
        self.0.update(|all| all.entry(peer).or_default().push(connection.clone()));
    }

    /// Notes a ping on that connection.
    pub fn pinged(&self, now: Moment, peer: NodeId, from: &str) {
        self.0.update(|all| {
            let Some(open) = all.get_mut(&peer) else { return };
            let is_newest = open.last().is_some_and(|it| it.from == from);
            if let Some(it) = open.iter_mut().find(|it| it.from == from)
                && now.since(it.pinged) >= APART
            {
                it.pings = if is_newest { 0 } else { it.pings + 1 };
                it.pinged = now;
            }
        });
    }

    /// Notes the end of that connection.
    pub fn closed(&self, peer: NodeId, from: &str) {
        self.0.update(|all| {
            all.retain(|id, open| {
                open.retain(|it| *id != peer || it.from != from);
                !open.is_empty()
            });
        });
    }

    /// A member that runs as two processes, and the addresses that they connect from.
    pub(super) fn find(&self, now: Moment) -> Option<(NodeId, [String; 2])> {
        self.0.get().iter().find_map(|(peer, open)| {
            let mut alive = open.iter().filter(|it| now.since(it.pinged) < SILENCE);
            let older = alive.find(|it| it.pings >= PINGS)?;
            Some((*peer, [older.from.clone(), alive.next()?.from.clone()]))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_pings_of_a_replaced_connection_are_not_a_second_process() {
        let duplicates = Duplicates::default();
        let peer = NodeId(2);
        let at = |seconds: u64| Moment(seconds * 1_000_000);
        ["old", "new"].iter().for_each(|from| duplicates.opened(at(0), peer, from));
        [2, 2, 2, 4].iter().for_each(|seconds| duplicates.pinged(at(*seconds), peer, "old"));
        assert_eq!(duplicates.find(at(4)), None);
        duplicates.pinged(at(6), peer, "old");
        assert_eq!(duplicates.find(at(6)), Some((peer, ["old", "new"].map(String::from))));
        duplicates.closed(peer, "new");
        assert_eq!(duplicates.find(at(6)), None);
    }
}
