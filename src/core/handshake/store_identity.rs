//! Keeps stores apart by their numbers.
//!
//! Two bootstraps from one list, or two restores of one backup, have the same cluster id, and their
//! terms and indexes coincide. Raft would take them for one log. But the first leader of each draws
//! a number ([`Command::NameStore`]), and **a node that knows its number exchanges no message with a
//! node that knows another.**
//!
//! A number counts only once it is committed, because a deposed leader's entry is overwritten. Until
//! a node has applied its number, it could connect two stores. So it adopts the first number that a
//! member tells it. It then does not try to lead until its log has that number, and it stops rather
//! than apply another.

use quorate_protocol::types::{Entry, Index, Payload, StoreId};
use quorate_raft::{Boot, Message, Persist, Status};
use quorate_state::kv::Command;

use crate::replica::{Effects, Host};

/// Which store a node belongs to, as far as it knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoreNumber {
    number: StoreId,
    logged: Logged,
}

/// What the node's own log says about the number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Logged {
    #[default]
    Nothing,
    /// The first entry with a number. It may still be overwritten.
    At(Index, StoreId),
    /// The node has started without reading the part of its log that may have the number.
    Unread,
    /// The entry is committed, so nothing changes any more.
    Committed,
}

impl StoreNumber {
    /// For a starting node. The checkpoint's number, `applied`, overrides the recorded one, because
    /// a stored directory may have a record that was not updated when its state was replaced.
    #[must_use]
    pub fn at_start(recorded: StoreId, applied: StoreId, boot: &Boot) -> Self {
        if applied.is_known() {
            return Self { number: applied, logged: Logged::Committed };
        }
        let is_read = boot.base.index <= boot.state.index && boot.unloaded.last().is_none();
        let logged = if is_read { first_number(&boot.entries) } else { Logged::Unread };
        Self { number: recorded, logged }
    }

    /// The number that the node tells its peers; unknown until it is committed or adopted.
    #[must_use]
    pub fn number(&self) -> StoreId {
        self.number
    }

    /// Whether that number is certainly another store's. A snapshot that has it must be refused,
    /// because a peer may not have known its store yet when it connected.
    #[must_use]
    pub fn is_other(&self, theirs: StoreId) -> bool {
        self.number.is_known() && theirs.is_known() && self.number != theirs
    }

    /// Whether a peer with that number may connect.
    ///
    /// Another number in the log either belongs to another store, or was never committed. Only a peer
    /// that this node has met before shares its past, and so can show the second.
    pub(super) fn admits(&self, theirs: StoreId, has_met: bool) -> bool {
        if !theirs.is_known() || self.number.is_known() {
            return !self.is_other(theirs);
        }
        match self.logged {
            Logged::Nothing => true,
            Logged::At(_, logged) => logged == theirs || has_met,
            Logged::Unread | Logged::Committed => has_met,
        }
    }

    /// Takes the number of an accepted peer, unless the node has one. Returns whether it did.
    pub fn adopt(&mut self, theirs: StoreId, has_met: bool) -> bool {
        let adopts = theirs.is_known() && !self.number.is_known() && self.admits(theirs, has_met);
        if adopts {
            self.number = theirs;
        }
        adopts
    }

    /// Whether the node has adopted a number that its log lacks. The number must then be recorded
    /// before any message is exchanged.
    #[must_use]
    pub fn is_missing_in_log(&self) -> bool {
        match self.logged {
            Logged::Nothing => self.number.is_known(),
            Logged::At(_, logged) => self.number.is_known() && logged != self.number,
            Logged::Unread | Logged::Committed => false,
        }
    }

    /// Why a voter without a leader does not stand for election, if the number is the reason.
    #[must_use]
    pub fn why_waiting(&self, raft: &Status) -> Option<String> {
        let would_campaign = raft.leader.is_none() && raft.membership.votes(raft.id);
        (would_campaign && self.is_missing_in_log()).then(|| {
            format!(
                "it has joined store {:x}, but has not received that store's log, so it does not \
                 stand for election. Start the nodes that have that store. If they are gone, as \
                 after an earlier restore, stop all nodes and restore all of them again",
                self.number
            )
        })
    }

    /// Whether the number is known to be committed in this node's own log.
    pub(crate) fn is_committed(&self) -> bool {
        self.logged == Logged::Committed
    }

    /// Follows the effects of a drain. `applied` is the number in the node's state.
    ///
    /// # Errors
    /// The number of another store, if the node is about to apply it.
    pub(crate) fn follow<H: Host>(
        &mut self,
        applied: StoreId,
        effects: &Effects<H>,
    ) -> Result<(), StoreId> {
        effects.persists.iter().for_each(|persist| self.follow_log(persist));
        let committed = match effects.apply.as_ref().map(|apply| first_number(&apply.entries)) {
            _ if applied.is_known() => applied,
            Some(Logged::At(_, number)) => number,
            Some(Logged::Nothing | Logged::Unread | Logged::Committed) | None => return Ok(()),
        };
        if self.is_other(committed) {
            return Err(committed);
        }
        *self = Self { number: committed, logged: Logged::Committed };
        Ok(())
    }

    fn follow_log(&mut self, persist: &Persist) {
        let is_cut = |at: Index| persist.truncate_from.is_some_and(|from| from <= at);
        if matches!(self.logged, Logged::At(at, _) if is_cut(at)) {
            self.logged = Logged::Nothing;
        }
        if self.logged == Logged::Nothing {
            self.logged = first_number(&persist.entries);
        }
    }

    /// Drops the messages of a candidate or a leader, while the log lacks the adopted number. In
    /// its own store such a node could not win, and with other empty nodes it would bootstrap a
    /// second one.
    pub(crate) fn hold_back<H: Host>(&self, effects: &mut Effects<H>) {
        if self.is_missing_in_log() {
            effects.messages.retain(|(_, message)| !leads_or_campaigns(message));
            for persist in &mut effects.persists {
                persist.then.retain(|(_, message)| !leads_or_campaigns(message));
            }
        }
    }
}

fn leads_or_campaigns(message: &Message) -> bool {
    matches!(
        message,
        Message::PreVote { .. }
            | Message::RequestVote { .. }
            | Message::AppendEntries { .. }
            | Message::Heartbeat { .. }
            | Message::FastHeartbeat { .. }
            | Message::Shortcut { .. }
    )
}

fn first_number(entries: &[Entry]) -> Logged {
    let named = entries.iter().find_map(|entry| {
        let Payload::Command(command) = &entry.payload else { return None };
        let Ok(Command::NameStore { number, .. }) = Command::decode(command) else { return None };
        number.is_known().then_some(Logged::At(entry.index, number))
    });
    named.unwrap_or_default()
}
