//! I24: nothing of one store fits another. When the nodes begin anew at the same addresses, no request
//! goes to the new store in a session of the old one, and each watch that had begun ends.
//!
//! Broken by sessions whose numbers are given out again, so that a client is told the replies of somebody
//! else to what was never executed, and by watches that wait for revisions that have another meaning.

use std::collections::BTreeSet;

use quorate_core::types::NodeId;

use super::Invariant;
use crate::facts::Fact;
use crate::known::Known;

/// What clients have, of the store that is there and of those before.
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

    fn check(&mut self, _: &Known, fact: &Fact<'_>) -> Result<(), String> {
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
            // It has been told nothing yet, and fits any store.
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
                    "watch {token} of client {client} is told revision {revision} of another store"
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

    fn at_end(&mut self, _: &Known, _: &[NodeId]) -> Result<(), String> {
        match self.old_watches.first() {
            Some((client, token)) => Err(format!(
                "watch {token} of client {client} outlives its store, and is told nothing"
            )),
            None => Ok(()),
        }
    }
}
