//! What callers may ask a [`StateMachine`]. Nothing here changes it, and the work is done by its parts.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId, Membership, Position, SessionId, StoreId, TokenId};
use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{Failure, Get, Lease, OpResult, QueueCounts, Range};

use super::StateMachine;
use crate::fair_shares::{Shareholder, Shares};
use crate::feature_levels::V0_9;
use crate::kv::access::Access;
use crate::kv::clock_proposer::Timed;
use crate::kv::command::write::WriteOp;
use crate::kv::copy::CopyState;
use crate::kv::data::ranges::Page;
use crate::kv::data::touches::Touches;
use crate::kv::history::listing::{ChangeLister, ChangeQuery};
use crate::kv::history::{History, KeyChange};
use crate::kv::key_map::PREFETCH_MIN_KEYS;
use crate::kv::quotas::Quota;
use crate::kv::read::count_cache::KnownCount;
use crate::kv::read::etcd_range::Selection;
use crate::kv::read::folder_deletion::FolderDeletion;
use crate::kv::read::holders::IndexedWaitQueue;
use crate::kv::read::inventory::{Folders, Holder, Holding};
use crate::kv::read::op::ReadOp;
use crate::kv::read::queues::QueueReader;
use crate::kv::read::result::Found;
use crate::kv::read::wait_queues::WaitQueues;
use crate::kv::space_accounting::Growth;
use crate::kv::totals::Summary;
use crate::kv::{Claim, Command};

impl StateMachine {
    /// The index of the last entry applied; 0 before the first.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.applied.index()
    }

    /// The store's revision.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.data.revision()
    }

    /// See [`Summary::clock_ms`].
    #[must_use]
    pub fn clock_ms(&self) -> u64 {
        self.sessions.clock_ms()
    }

    /// The length of a key's value, if the key exists.
    #[must_use]
    pub fn value_length(&self, key: &[u8]) -> Option<usize> {
        self.data.value_length(key)
    }

    /// Whether the session with this number is open: neither closed nor expired.
    #[must_use]
    pub fn session_exists(&self, session: u64) -> bool {
        SessionId::new(session).is_some_and(|session| self.sessions.contains(session))
    }

    /// The numbers of all leases, in the order in which they would expire. Those that expire at the
    /// same advance of the clock are in the order of their grants, if this node has applied them.
    #[must_use]
    pub fn leases_by_expiry(&self) -> Vec<u64> {
        self.data
            .leases()
            .by_expiry(self.sessions.clock_ms())
            .into_iter()
            .map(LeaseId::get)
            .collect()
    }

    /// The number of each lease, and its time to live in milliseconds.
    pub fn lease_times(&self) -> impl Iterator<Item = (u64, u64)> {
        self.data.leases().times().map(|(lease, ttl_ms)| (lease.get(), ttl_ms))
    }

    /// A lease with its remaining time, if it exists.
    #[must_use]
    pub fn lease_time(&self, lease: u64) -> Option<Lease> {
        self.data.leases().time(LeaseId::new(lease)?, self.sessions.clock_ms()).ok()
    }

    /// How soon the next session or lease may expire, and the next item is due.
    #[must_use]
    pub fn timed(&self) -> Timed {
        let lease = self.data.leases().next_end_ms(self.sessions.clock_ms());
        let next_end = lease.into_iter().chain(self.sessions.next_end_ms()).min();
        let next_due_ms =
            self.data.queues().next_due_ms().filter(|_| self.data.copying().is_none());
        Timed { next_end: next_end.map(Duration::from_millis), next_due_ms }
    }

    /// Prefetches keys that are about to be read, which is faster than looking them up one by one.
    pub fn fetch<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        if self.data.map().len() >= PREFETCH_MIN_KEYS {
            self.data.fetch(keys);
        }
    }

    /// The last entry applied, and its term.
    #[must_use]
    pub fn position(&self) -> Position {
        self.applied.position()
    }

    /// The membership in effect at the applied index; `None` before the first.
    #[must_use]
    pub fn membership(&self) -> Option<&Membership> {
        self.applied.membership()
    }

    /// The recent changes that this node keeps.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.changes.history
    }

    /// The places of the lock or election whose keys begin with `folder`.
    pub(crate) fn wait_queue<'a>(&'a self, folder: &'a [u8]) -> IndexedWaitQueue<'a> {
        IndexedWaitQueue::new(&self.data, folder)
    }

    /// The places and queues that have changed lately.
    pub(crate) fn touches(&self) -> &Touches {
        &self.data.sums().touches
    }

    /// The store's id, once it has one. A store that is recreated or restored at
    /// the same addresses gets a different number.
    #[must_use]
    pub fn store(&self) -> StoreId {
        self.identity.store()
    }

    /// The latest copy of another store, which may be done.
    #[must_use]
    pub fn copy(&self) -> Option<CopyState> {
        self.data.copy()
    }

    /// The access mode and all tokens.
    #[must_use]
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// Returns a request id above all ids executed in a session. A client that takes over the
    /// session from another program continues with this id.
    ///
    /// # Errors
    /// When there is no such session: it may have expired right after it was kept alive.
    pub fn next_id(&self, session: SessionId) -> Result<u64, Failure> {
        self.sessions.next_id(session)
    }

    /// The highest level among the commands applied since the state was loaded, or the level that its
    /// records need. It is local to this node, and neither stored nor hashed.
    #[must_use]
    pub fn used_level(&self) -> u64 {
        self.used_level.max(if self.history().stores_prefixes { V0_9 } else { 0 })
    }

    /// How many keys have expired since the state was loaded. It is neither stored nor hashed.
    #[must_use]
    pub fn expired_keys(&self) -> u64 {
        self.expired_keys
    }

    /// Whether this state was restored and still has the backup's revision.
    #[must_use]
    pub fn awaits_revision(&self) -> bool {
        self.identity.awaits_revision()
    }

    /// The highest index at which reads can be answered. The backup's revision is below those of
    /// the lost store, so a restored state answers only stale reads until its revision is raised.
    #[must_use]
    pub fn answerable(&self) -> Index {
        if self.identity.awaits_revision() { Index(0) } else { self.applied.index() }
    }

    /// The quotas, in the order of their prefixes.
    pub fn quotas(&self) -> impl Iterator<Item = (&Bytes, &Quota)> {
        self.data.quotas().iter()
    }

    /// The hash of the state: equal on replicas at equal applied index.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.totals().hash()
    }

    /// Recomputes the state hash from scratch, in linear time. The result equals
    /// [`hash`](Self::hash) unless memory is corrupt or this code has a bug.
    #[must_use]
    pub fn recompute_hash(&self) -> u64 {
        self.totals().recompute_hash()
    }

    /// Returns statistics about the state, in constant time.
    #[must_use]
    pub fn summary(&self) -> Summary {
        self.totals().summary()
    }
}

/// Reads.
impl StateMachine {
    /// Like [`read`](Self::read), for one key. Ignores `consistency`, `min_revision` and `max_age_ms`.
    ///
    /// # Errors
    /// If the requested revision does not exist yet, or was compacted.
    pub fn get(&self, get: &Get) -> OpResult {
        self.reader().get(get)
    }

    /// Like [`read`](Self::read), for a page of a range.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn range(&self, range: &Range, page: Page) -> OpResult {
        self.reader().range(range, page)
    }

    /// Executes a read, and waits for the disk if it must. A node uses [`find`](Self::find).
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn read(&self, op: &ReadOp) -> OpResult {
        self.reader().read(op)
    }

    /// Executes a read, but does not load values from files. Only sorting by value reads a file.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn find(&self, op: &ReadOp) -> Result<Found, Failure> {
        self.reader().find(op)
    }

    /// Reads a selection, however long that takes. `known` is an earlier count of this store.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn select(
        &self,
        selection: &Selection,
        known: Option<&KnownCount>,
    ) -> Result<Found, Failure> {
        self.reader().select(selection, known)
    }

    /// Like [`select`](Self::select), but gives up if reading or counting would visit more than
    /// `steps` keys and changes, or sorting would need a file.
    #[must_use]
    pub fn select_within(
        &self,
        selection: &Selection,
        known: Option<&KnownCount>,
        steps: u64,
    ) -> Option<Result<Found, Failure>> {
        self.reader().select_within(selection, known, steps)
    }

    /// The hash of all keys at `revision`; 0 means the current one. Unlike [`hash`](Self::hash), it
    /// is equal on replicas at different indexes. An old revision takes linear time.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn keys_hash(&self, revision: u64) -> Result<u64, Failure> {
        self.reader().keys_hash(revision)
    }

    /// Checks that the state has all keys of its revision.
    ///
    /// # Errors
    /// If a copy of another store is still receiving its initial keys.
    pub fn require_keys(&self) -> Result<(), Failure> {
        self.reader().require_keys()
    }

    /// The failure for a read at `revision` that needed a lost value. A `revision` of 0 means the
    /// current one.
    #[must_use]
    pub fn unreadable(&self, revision: u64) -> Failure {
        self.reader().unreadable(revision)
    }

    /// The lowest revision from which the keys of `[start, end)` are known to be unchanged, up to
    /// the oldest retained revision. A watch of these keys loses no event if it continues at
    /// that revision. This visits all keys of the range.
    #[must_use]
    pub fn quiet_from(&self, start: &[u8], end: Option<&[u8]>) -> u64 {
        self.reader().quiet_from(start, end)
    }

    /// Like [`quiet_from`](Self::quiet_from), but up to revision `to`, which must be readable or
    /// just before the oldest retained revision. Returns `None` if a key may have changed at or
    /// after revision `from`.
    pub(crate) fn quiet_within(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        from: u64,
        to: u64,
    ) -> Option<u64> {
        self.reader().quiet_within(start, end, from, to)
    }

    /// The keys of `[start, end)` that changed at an evicted `revision`, if they are known exactly.
    /// The range must be quiet from the next revision up to the oldest retained one.
    pub(crate) fn keys_changed_at(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        revision: u64,
    ) -> Option<BTreeSet<Bytes>> {
        self.reader().keys_changed_at(start, end, revision)
    }

    /// The change of one of those [keys](Self::keys_changed_at). `None` if its item is damaged.
    pub(crate) fn rebuild_change(&self, key: &[u8], revision: u64) -> Option<KeyChange> {
        self.reader().rebuild_change(key, revision)
    }
}

/// Work queues.
impl StateMachine {
    /// How many items of a queue a worker may take.
    #[must_use]
    pub fn ready_items(&self, queue: &str) -> u64 {
        self.data.queues().counts(queue).ready
    }

    /// The numbers of those items, the lowest first.
    pub fn ready_numbers(&self, queue: &str) -> impl Iterator<Item = u64> + use<'_> {
        self.data.queues().ready(queue)
    }

    /// The queues that have items, in the order of their names.
    pub fn queues(&self) -> impl Iterator<Item = QueueCounts> {
        QueueReader::new(&self.data, self.history(), self.applied()).all()
    }
}

/// Lists for operators.
impl StateMachine {
    /// Lists up to `most` sessions.
    #[must_use]
    pub fn holders(&self, most: usize) -> Vec<Holder> {
        self.inventory().holders(most)
    }

    /// Plans to delete the keys under these prefixes, except those that were written after the
    /// revision `counted_at`. The prefixes must be in order, and none may begin with another.
    #[must_use]
    pub fn folder_deletion<'a>(
        &'a self,
        prefixes: &'a [Bytes],
        counted_at: Option<u64>,
    ) -> FolderDeletion<'a> {
        let size = self.totals().account().total();
        FolderDeletion::new(&self.data, self.history(), size, prefixes, counted_at)
    }

    /// Lists the `most` largest folders, up to `depth` slashes after `prefix`. Only keys that
    /// `rights` may read are counted.
    #[must_use]
    pub fn usage<'a>(
        &'a self,
        prefix: &'a [u8],
        depth: usize,
        most: usize,
        rights: &Rights,
    ) -> Folders<'a> {
        self.inventory().usage(prefix, depth, most, rights)
    }

    /// Lists past changes of the keys that `rights` may read.
    #[must_use]
    pub fn changes<'a>(&'a self, query: &'a ChangeQuery, rights: &'a Rights) -> ChangeLister<'a> {
        let (history, items) = (self.history(), self.data.map());
        ChangeLister { history, items, access: &self.access, query, rights }
    }

    /// Lists everything except keys that counts towards the quota, the largest first.
    #[must_use]
    pub fn holdings(&self) -> Vec<Holding> {
        self.inventory().holdings()
    }

    /// The [owner](Holding::owner) of a lease, if it has one.
    #[must_use]
    pub fn lease_owner(&self, lease: u64) -> Option<&str> {
        self.inventory().lease_owner(lease)
    }

    /// One key of a lease, if it has any.
    #[must_use]
    pub fn first_key_of(&self, lease: u64) -> Option<&[u8]> {
        self.inventory().first_key_of(lease)
    }

    /// The leases of an [owner](Holding::owner), each with the number of its keys. `#7` is the token
    /// with that number, which still names it after its revocation.
    pub fn leases_of<'a>(&'a self, owner: &'a str) -> impl Iterator<Item = (u64, u64)> {
        self.inventory().leases_of(owner)
    }

    /// Finds the locks and elections. Only names that begin with `prefix`, and keys that `rights` may
    /// read, are considered. It visits all keys that have a lease.
    #[must_use]
    pub fn wait_queues(&self, prefix: &[u8], rights: &Rights) -> WaitQueues<'_> {
        WaitQueues::new(&self.data, self.history(), prefix, rights)
    }
}

/// What a write would do.
impl StateMachine {
    /// The answer to a repeated write whose first attempt is applied; `None` if the repeat needs a
    /// log entry.
    ///
    /// If the write `is_ordered`, later writes of its connection may be in the log by now. The
    /// result is then `None` only if a new entry would not execute the write.
    #[must_use]
    pub fn recall(&self, command: &Bytes, is_ordered: bool) -> Option<OpResult> {
        self.dry_run().recall(command, is_ordered)
    }

    /// The answer that an encoded write would get if it went through the log. `None` if the write
    /// would be executed, or if the command is not a write in a session. Every earlier entry of the
    /// session must be applied.
    #[must_use]
    pub fn first_reply(&self, command: &Bytes) -> Option<OpResult> {
        self.dry_run().first_reply(command)
    }

    /// The answer to a write whose id its session has seen. `token` is the sender's.
    #[must_use]
    pub fn kept_reply(&self, token: Option<TokenId>, write: &Command) -> Option<OpResult> {
        self.dry_run().kept_reply(token, write)
    }

    /// Checks the right of a token for some keys to a lease that may have none.
    ///
    /// # Errors
    /// If the lease is empty, and belongs to a token with other keys.
    pub fn may_take_lease(&self, token: TokenId, lease: u64) -> Result<(), Failure> {
        self.dry_run().may_take_lease(token, lease)
    }

    /// What an encoded command would add to the store, if it were executed now.
    #[must_use]
    pub fn growth(&self, command: &Bytes) -> Growth {
        self.dry_run().growth(command)
    }

    /// How many bytes `op` may touch if it is executed now, up to `most`.
    #[must_use]
    pub fn work_of(&self, op: &WriteOp, most: u64) -> u64 {
        self.cost_estimate().work_of(op, most)
    }

    /// The memory of the entries that the ranges of `op` may return if it is executed now, up to
    /// `most` bytes.
    #[must_use]
    pub fn listed_bytes_of(&self, op: &WriteOp, most: u64) -> u64 {
        self.cost_estimate().listed_bytes_of(op, most)
    }

    /// The memory of the list of a lease's keys.
    #[must_use]
    pub fn listed_bytes_of_lease(&self, lease: u64) -> u64 {
        self.cost_estimate().listed_bytes_of_lease(lease)
    }
}

/// What each token holds, for the [fair shares](crate::fair_shares).
impl StateMachine {
    /// How many sessions each token has.
    #[must_use]
    pub fn session_shares(&self) -> &Shares {
        &self.sessions.shares
    }

    /// How many leases each token has.
    #[must_use]
    pub fn lease_shares(&self) -> &Shares {
        &self.data.leases().shares
    }

    /// Each token's part of [`Claim::all_overwrites`].
    #[must_use]
    pub fn overwrite_shares(&self) -> &Shares {
        &self.overwrites.0
    }

    /// What an encoded command would add now, and what its token holds.
    #[must_use]
    pub fn claim(&self, command: &Bytes) -> Claim {
        let token = Command::decode(command).ok().and_then(|it| it.token());
        Claim {
            growth: self.growth(command),
            token,
            leases: self.lease_shares().of(token.into()),
            overwrites: self.overwrite_shares().of(token.into()),
            all_overwrites: self.overwrite_shares().total(),
        }
    }

    /// The sessions whose token is revoked, or whose user is deleted, if there are more than `few`.
    /// The iterator has its own copy of the sessions, so it needs no lock on the state.
    pub fn abandoned_sessions(&self, few: u64) -> impl Iterator<Item = SessionId> + use<> {
        let is_gone = |(holder, _): &(Shareholder, u64)| {
            holder.token().is_some_and(|token| self.access.is_gone(token))
        };
        let gone: Shares = self.session_shares().holders().filter(is_gone).collect();
        let sessions = (gone.total() > few).then(|| self.sessions.clone());
        sessions.into_iter().flat_map(move |sessions| {
            let abandoned = sessions.list().filter(|session| gone.of(session.token.into()) > 0);
            abandoned.map(|session| session.id).collect::<Vec<_>>()
        })
    }
}
