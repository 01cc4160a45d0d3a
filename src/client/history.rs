//! Calls about the past: old revisions, compaction, and writes with an unknown outcome.

use bytes::Bytes;
use quorate_protocol::wire::client::{Get, KeyRange, Op, Range, Resolved};

use crate::{Client, Error, Found, Read, results};

/// Old revisions.
impl Client {
    /// Reads a key as it was at a revision. 0 means the current revision.
    ///
    /// # Errors
    /// [`Error::Compacted`] if the revision is no longer kept. See also [`Client::call`].
    pub async fn get_at(&self, key: impl Into<Bytes>, revision: u64) -> Result<Read, Error> {
        self.read(Get { key: key.into(), revision, ..Get::default() }).await
    }

    /// Reads the first page of a range as it was at a revision. 0 means the current revision.
    ///
    /// # Errors
    /// [`Error::Compacted`] if the revision is no longer kept. See also [`Client::call`].
    pub async fn range_at(&self, keys: KeyRange, revision: u64) -> Result<Found, Error> {
        self.page(Range { revision, ..Range::of(keys) }).await
    }

    /// Discards the history before a revision, and returns the oldest revision that is kept. Nodes
    /// also compact automatically when the history is full.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn compact(&self, revision: u64) -> Result<u64, Error> {
        self.call(Op::Compact { revision }, None).await.map(results::compacted)
    }
}

/// Writes with an unknown outcome.
impl Client {
    /// Looks up the outcome of any session's write, by the session and id from [`Error::Unknown`].
    /// Use it after a program has died or restarted. The answer is final: a write reported as not
    /// executed never will be.
    ///
    /// In contrast, [`Client::resolve`] takes this client's own writes, and executes them if
    /// needed.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn resolve_in(&self, session: u64, id: u64) -> Result<Resolved, Error> {
        self.call(Op::Resolve { session, id }, None).await.map(results::resolved)
    }
}
