//! The hash and the size of the whole state, summed from those of its parts.

use quorate_protocol::types::{Index, Position};

use super::access::Access;
use super::applied::Applied;
use super::data::Data;
use super::digest;
use super::digest::Tally;
use super::identity::Identity;
use super::overwrite_budget::Extent;
use super::sessions::Sessions;
use super::space_accounting::{Account, REMOVAL_BYTES};

/// Statistics about the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The index of the last entry applied.
    pub applied: Index,
    /// The store's revision.
    pub revision: u64,
    /// How many keys there are.
    pub keys: u64,
    /// How many sessions there are.
    pub sessions: u64,
    /// How many leases there are.
    pub leases: u64,
    /// About how many bytes of memory the state takes: keys, values, cached replies, the index of
    /// the queues, and a fixed overhead for each item.
    pub state_bytes: u64,
    /// The size that counts towards the quota: the total of `account`.
    pub size_bytes: u64,
    /// The parts of that size.
    pub account: Account,
    /// See [`Command::LimitReplies`](super::Command::LimitReplies); 0 for no limit.
    pub reply_limit_bytes: u64,
    /// The memory that replies with many steps or long messages take beyond their counted size.
    /// Versions need not agree on it, so no result may depend on it.
    pub uncounted_reply_bytes: u64,
    /// How many prefixes are [near their quotas](super::Quota::is_nearly_full).
    pub prefixes_near_quota: u64,
    /// The hash of the state at `applied`.
    pub hash: u64,
    /// The cluster clock, in milliseconds since the log began.
    pub clock_ms: u64,
}

/// Sums over the parts that are equal on replicas.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
#[derive(Clone, Copy)]
pub(super) struct Totals<'a> {
    applied: &'a Applied,
    identity: Identity,
    data: &'a Data,
    sessions: &'a Sessions,
    access: &'a Access,
}

impl<'a> Totals<'a> {
    pub(super) fn new(
        applied: &'a Applied,
        identity: Identity,
        data: &'a Data,
        sessions: &'a Sessions,
        access: &'a Access,
    ) -> Self {
        Self { applied, identity, data, sessions, access }
    }

    pub(super) fn hash(&self) -> u64 {
        self.hash_with(self.tally(), self.applied.members_hash())
    }

    pub(super) fn recompute_hash(&self) -> u64 {
        self.hash_with(self.recount(), digest::membership(self.applied.membership()))
    }

    /// The state hash, if the items had this tally and the membership this hash.
    pub(super) fn hash_with(&self, tally: Tally, members: u64) -> u64 {
        let revision = self.data.revision();
        let clock_ms = self.sessions.clock_ms();
        let Position { term, index } = self.applied.position();
        let items = tally
            .hash
            .wrapping_add(digest::store(self.identity.store(), self.identity.awaits_revision()));
        let items = items.wrapping_add(self.access.digest());
        let items = items.wrapping_add(digest::copy(self.data.copy()));
        let limits = digest::limits(self.sessions.reply_limit(), self.data.quotas().digest());
        let items = items.wrapping_add(limits);
        digest::state([items, index.0, term.0, members, revision, clock_ms])
    }

    /// The incrementally maintained hash and size of all items.
    pub(super) fn tally(&self) -> Tally {
        let mut tally = self.data.tally();
        tally.add(self.data.leases().tally());
        tally.add(self.sessions.tally());
        tally
    }

    /// Recomputes the hash and size of all items.
    pub(super) fn recount(&self) -> Tally {
        let mut tally = self.data.recount();
        tally.add(self.data.leases().recount());
        tally.add(self.sessions.recount());
        tally
    }

    /// Lacks the room for failures. Replay needs that: stored entries were applied without it.
    pub(super) fn account(&self) -> Account {
        Account {
            keys: self.data.tally().bytes + self.data.map().len() as u64 * REMOVAL_BYTES,
            leases: self.data.leases().tally().bytes,
            sessions: self.sessions.own_bytes(),
            replies: self.sessions.reply_bytes(),
            access: self.access.bytes(),
        }
    }

    pub(super) fn extent(&self) -> Extent {
        let account = self.account();
        let items = self.data.map().len() as u64 + self.data.leases().len();
        Extent { bytes: account.keys + account.leases, items }
    }

    pub(super) fn summary(&self) -> Summary {
        let mut account = self.account();
        account.keys += self.data.sums().failure_room.unused_bytes();
        Summary {
            applied: self.applied.index(),
            revision: self.data.revision(),
            keys: self.data.map().len() as u64,
            sessions: self.sessions.len(),
            leases: self.data.leases().len(),
            state_bytes: self.tally().bytes + self.data.queues().bytes(),
            size_bytes: account.total(),
            account,
            reply_limit_bytes: self.sessions.reply_limit(),
            uncounted_reply_bytes: self.sessions.uncounted_reply_bytes(),
            prefixes_near_quota: self.data.quotas().nearly_full(),
            hash: self.hash(),
            clock_ms: self.sessions.clock_ms(),
        }
    }

    /// Whether the membership still has the hash that was computed for it.
    pub(super) fn has_intact_members(&self) -> bool {
        self.applied.members_hash() == digest::membership(self.applied.membership())
    }
}
