//! A verified state whose keys are not in memory, for backups of any size.

use quorate_protocol::types::{Membership, Position};
use quorate_protocol::wire::client::Success;

use super::builder::Builder;
use super::restored::Jump;
use crate::kv::ReadOp;
use crate::kv::access::Access;
use crate::kv::record::{self, Record, RecordError};
use crate::kv::space_accounting::{Account, REMOVAL_BYTES};
use crate::kv::state_machine::StateMachine;

/// A state without its keys. Only their count, size and hash are kept.
#[derive(Debug)]
pub struct Outline {
    /// The state. Its map of keys is empty, but its tally includes the keys. It must never apply an
    /// entry.
    pub(in crate::kv) state: StateMachine,
    pub(in crate::kv) keys: u64,
}

impl Outline {
    /// The outline of a whole state. It recomputes the state's hash.
    ///
    /// # Errors
    /// If the records do not have that hash.
    pub fn of(state: &StateMachine) -> Result<Self, RecordError> {
        let mut builder = Builder::skipping_keys();
        for record in state.records(&bytes::Bytes::new()) {
            builder.add(&record.name, &record.value)?;
        }
        Ok(Self { keys: builder.keys(), state: builder.finish()? })
    }

    /// See [`StateMachine::restored`].
    #[must_use]
    pub fn restored(self, membership: Membership, jump: Jump) -> Self {
        Self { state: self.state.restored(membership, jump), ..self }
    }

    /// Like [`restored`](Self::restored) for a store that has stopped at exactly this state, so that
    /// the revision and the history can stay.
    #[must_use]
    pub fn continued(self, membership: Membership) -> Self {
        Self { state: self.state.continued(membership), ..self }
    }

    /// See [`StateMachine::membership`].
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.state.membership()
    }

    /// The tokens and users.
    #[must_use]
    pub fn access(&self) -> &Access {
        self.state.access()
    }

    /// How long a lease had left. It is 0 for one that does not exist.
    #[must_use]
    pub fn time_left_ms(&self, lease: u64) -> u64 {
        let Ok(Success::Lease(lease)) = self.state.read(&ReadOp::LeaseTime(lease)) else {
            return 0;
        };
        lease.left_ms.unwrap_or(lease.ttl_ms)
    }

    /// See [`StateMachine::keys_hash`].
    #[must_use]
    pub fn keys_hash(&self) -> u64 {
        self.state.data().tally().hash
    }

    /// The oldest revision that can be read.
    #[must_use]
    pub fn oldest_revision(&self) -> u64 {
        let history = self.state.history();
        let revision = self.state.revision();
        if history.is_kept() { history.oldest().min(revision) } else { revision }
    }

    /// See [`StateMachine::without_tokens`].
    #[must_use]
    pub fn without_tokens(self) -> Self {
        Self { state: self.state.without_tokens(), ..self }
    }

    /// Replaces the tokens and users.
    #[must_use]
    pub fn with_access(self, access: Access) -> Self {
        Self { state: self.state.with_access(access), ..self }
    }

    /// See [`StateMachine::awaits_revision`].
    #[must_use]
    pub fn awaits_revision(&self) -> bool {
        self.state.awaits_revision()
    }

    /// The last entry applied, and its term.
    #[must_use]
    pub fn position(&self) -> Position {
        self.state.position()
    }

    /// The summary of the whole state, including its keys.
    #[must_use]
    pub fn summary(&self) -> crate::kv::Summary {
        let summary = self.state.summary();
        let keys = summary.account.keys + self.keys * REMOVAL_BYTES;
        let account = Account { keys, ..summary.account };
        crate::kv::Summary { keys: self.keys, size_bytes: account.total(), account, ..summary }
    }

    /// All records of the state in order. The caller supplies the records of the keys.
    pub fn records(&self, keys: impl Iterator<Item = Record>) -> impl Iterator<Item = Record> {
        static HEADER: bytes::Bytes = record::header_name();
        let header = std::iter::once(self.state.writer().header_with(self.keys));
        header.chain(keys).chain(self.state.records(&HEADER))
    }
}
