//! Reading a long range page by page, at one revision.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_protocol::types::StoreId;
use quorate_protocol::wire::client::{Consistency, ErrorCode, KeyValue, Range, Watch};

use crate::results::memory_of;
use crate::watching::watched;
use crate::{Client, Error, Found};

/// How many bytes [`Client::pages`] reads before it hands out the first page.
const READ_AHEAD_BYTES: usize = 128 << 20;

/// The most entries returned at once from the read-ahead buffer.
const PAGE_ENTRIES: usize = 100;

/// The lowest revision at which a store can have a change.
const FIRST_REVISION: u64 = 2;

/// The pages of a range; see [`Client::pages`].
#[derive(Debug)]
pub struct Pages {
    client: Client,
    /// The next request, with the remainder of the caller's limit.
    next: Option<Range>,
    ahead: VecDeque<KeyValue>,
    /// Whether the caller named the revision. If so, it is an error if that revision is not kept.
    is_fixed: bool,
    revision: u64,
    /// The store that the revision belongs to.
    store: StoreId,
    is_torn: bool,
    more: bool,
}

impl Client {
    /// Reads a range of any length at one revision; its `limit` counts for all pages together.
    ///
    /// Up to 128 MiB are read before this returns. If the first page's revision is compacted in
    /// that time, the whole range is read into memory and merged with a watch, which needs no
    /// history. If the revision is compacted later, or no watch is possible, [`Pages::is_torn`]
    /// becomes true.
    ///
    /// # Errors
    /// See [`Client::call`]; [`Error::Compacted`] if the range names a revision that is not kept.
    pub async fn pages(&self, range: Range) -> Result<Pages, Error> {
        Pages::read_ahead(self, range, READ_AHEAD_BYTES).await
    }

    /// Reads a whole range like [`pages`](Self::pages), and returns the entries and their revision.
    pub(crate) async fn read_whole_range(
        &self,
        range: Range,
    ) -> Result<(Vec<KeyValue>, u64), Error> {
        let mut pages = Pages::read_ahead(self, range, usize::MAX).await?;
        let mut all = Vec::new();
        while let Some(entries) = pages.next().await? {
            all.extend(entries);
        }
        Ok((all, pages.revision))
    }
}

impl Pages {
    /// Pages that are read only when they are asked for.
    pub(crate) fn new(client: Client, range: Range) -> Self {
        Self {
            client,
            is_fixed: range.revision != 0,
            revision: range.revision,
            store: StoreId::UNKNOWN,
            next: Some(range),
            ahead: VecDeque::new(),
            is_torn: false,
            more: false,
        }
    }

    /// The next entries; `None` after the last ones.
    ///
    /// # Errors
    /// See [`Client::pages`].
    pub async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        if self.ahead.is_empty() {
            return self.read().await;
        }
        Ok(Some(self.ahead.drain(..self.ahead.len().min(PAGE_ENTRIES)).collect()))
    }

    /// The revision of the entries. A watch from the next one misses no change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// Whether some pages so far are newer than [`revision`](Self::revision).
    #[must_use]
    pub fn is_torn(&self) -> bool {
        self.is_torn
    }

    /// Whether the range has entries after those handed out, as when its limit is reached.
    #[must_use]
    pub fn more(&self) -> bool {
        self.more || !self.ahead.is_empty()
    }

    async fn read_ahead(client: &Client, range: Range, most_bytes: usize) -> Result<Self, Error> {
        let mut pages = Self::new(client.clone(), range.clone());
        let mut bytes = 0;
        while bytes < most_bytes
            && !pages.is_torn
            && let Some(entries) = pages.read().await?
        {
            bytes += entries.iter().map(memory_of).sum::<usize>();
            pages.ahead.extend(entries);
        }
        if !pages.is_torn {
            return Ok(pages);
        }
        match Self::beside_a_watch(client, range).await {
            Err(error) if lacks_history(&error) => Ok(pages),
            merged => merged,
        }
    }

    async fn beside_a_watch(client: &Client, range: Range) -> Result<Self, Error> {
        // Which keys are within the limit is known only after the changes are merged.
        let unlimited = Range { limit: 0, ..range.clone() };
        let present = client.present(&unlimited, Watch::of(watched(range.keys.clone()))).await?;
        let mut entries: Vec<KeyValue> = present.entries.into_values().collect();
        if range.reverse {
            entries.reverse();
        }
        if range.keys_only {
            entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
        }
        let count = entries.len();
        if range.limit != 0 {
            entries.truncate(usize::try_from(range.limit).unwrap_or(usize::MAX));
        }
        Ok(Self {
            next: None,
            revision: present.revision,
            more: entries.len() < count,
            ahead: entries.into(),
            ..Self::new(client.clone(), range)
        })
    }

    async fn read(&mut self) -> Result<Option<Vec<KeyValue>>, Error> {
        let Some(mut range) = self.next.clone() else { return Ok(None) };
        let Found { entries, more, revision, .. } =
            match self.page_of_own_store(range.clone()).await {
                Err(error) if lacks_history(&error) && !self.is_fixed && range.revision != 0 => {
                    range.revision = 0;
                    // The next page is newer, or from another store, which may have the same revision.
                    self.is_torn |= matches!(error, Error::Compacted { .. });
                    self.client.page(range.clone()).await?
                }
                page => page?,
            };
        if self.revision == 0 {
            self.revision = revision;
            range = not_before(Range { revision, ..range }, revision);
        }
        self.is_torn |= range.revision == 0 && revision != self.revision;
        self.more = more;
        let limit = range.limit.saturating_sub(entries.len() as u64);
        let last = entries.last().filter(|_| more && (range.limit == 0 || limit > 0));
        self.next = last.map(|last| Range { limit, ..range.beyond(&last.key) });
        Ok(Some(entries))
    }

    /// Reads a page. Its revision counts as compacted if the store was replaced after the first
    /// page, because the number then means something else.
    async fn page_of_own_store(&mut self, range: Range) -> Result<Found, Error> {
        let revision = range.revision;
        let page = self.client.page(range).await?;
        if !page.more && !self.store.is_known() {
            return Ok(page);
        }
        let (_, store) = self.client.describe().await?;
        if !self.store.is_known() {
            self.store = store;
        } else if revision != 0 && store.is_known() && store != self.store {
            let message = format!("revision {revision} belongs to a store that was replaced");
            return Err(Error::Compacted { revision: FIRST_REVISION, message });
        }
        Ok(page)
    }
}

/// Prevents a stale read from being served by a node that has not reached `revision`.
pub(crate) fn not_before(mut range: Range, revision: u64) -> Range {
    if range.consistency == Consistency::Stale {
        range.min_revision = range.min_revision.max(revision);
    }
    range
}

/// Whether the revision is not kept, or the node keeps no history at all.
fn lacks_history(error: &Error) -> bool {
    matches!(
        error,
        Error::Compacted { .. } | Error::NotExecuted { code: ErrorCode::Unsupported, .. }
    )
}
