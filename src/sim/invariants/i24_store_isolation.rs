//! I24: sessions and revisions of one store are never valid in another. After the store is
//! recreated at the same addresses, no request uses an old session, and every running watch ends.
//!
//! This catches reused session ids, which would give a client another client's replies, and watches
//! that continue at a revision of the old store. `world/clients/other_clusters.rs` reports the same
//! claim for the store of another cluster.

use std::collections::BTreeSet;

use quorate_protocol::types::NodeId;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The clients' sessions and watches, of the current store and of earlier ones.
#[derive(Debug, Default)]
pub(super) struct StoreIsolation {
    /// Sessions, each with its client.
    sessions: BTreeSet<(u64, u64)>,
    /// Watches that have begun, each with its client.
    watches: BTreeSet<(u64, u64)>,
    old_sessions: BTreeSet<(u64, u64)>,
    old_watches: BTreeSet<(u64, u64)>,
}

impl Invariant for StoreIsolation {
    fn id(&self) -> &'static str {
        "I24"
    }

    fn claim(&self) -> &'static str {
        "sessions and watches of one store never continue in another store"
    }

    fn outlives_stores(&self) -> bool {
        true
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::StoreRecreated => {
                self.old_sessions.append(&mut self.sessions);
                self.old_watches.append(&mut self.watches);
            }
            Fact::Posted { client, session, id, .. } if *session != 0 => {
                if self.old_sessions.contains(&(*client, *session)) {
                    return Err(format!(
                        "client {client} sends {session}:{id} to another store than the session's"
                    ));
                }
                self.sessions.insert((*client, *session));
            }
            // A new watch has received nothing yet, so it is valid in any store.
            Fact::Watched { client, token, .. } => {
                self.old_watches.remove(&(*client, *token));
            }
            Fact::WatchBegan { client, token, .. } => {
                self.watches.insert((*client, *token));
            }
            Fact::WatchDelivered { client, token, events }
                if self.old_watches.contains(&(*client, *token)) =>
            {
                let revision = events.revision;
                return Err(format!(
                    "watch {token} of client {client} gets revision {revision} of another store"
                ));
            }
            Fact::WatchEnded { client, token, .. } => {
                self.watches.remove(&(*client, *token));
                self.old_watches.remove(&(*client, *token));
            }
            _ => {}
        }
        Ok(())
    }

    fn at_end(&mut self, _: &GlobalState, _: &[NodeId]) -> Result<(), String> {
        match self.old_watches.first() {
            Some((client, token)) => Err(format!(
                "watch {token} of client {client} did not end when its store was replaced"
            )),
            None => Ok(()),
        }
    }
}
