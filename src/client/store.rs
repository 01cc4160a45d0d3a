//! A simpler interface to the client: it borrows keys and values, and returns plain results.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt, try_unfold};
use quorate_protocol::wire::client::{
    CompareAndSwap, Delete, Expect, Expiring, Get, KeyRange, KeyValue, Op, Put, Range, Watch,
};

use crate::pages::Pages;
use crate::range_mirror::Following;
use crate::ttl_keys::expiring;
use crate::watching::{Watching, watched};
use crate::{Client, Committed, Error, Swapped, Txn, results};

/// The key-value interface that suits most programs. Get one from [`Client::store`]; it shares the
/// client's connection and session.
///
/// Keys and values can be `&str`, `String`, `&[u8]`, `Vec<u8>`, [`Bytes`] or references to them,
/// and are copied. A string given as a range means all keys with that prefix.
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client, name: &str) -> Result<(), quorate_client::Error> {
/// let store = client.store();
/// let key = format!("user/{name}");
/// store.put(&key, "ann@example.org").await?;
/// let mail = store.get(&key).await?.expect("it was just written");
/// println!("{}", mail.text().unwrap_or("no text"));
/// let mut users = store.scan("user/");
/// while let Some(user) = users.next().await {
///     println!("{:?}", user?.key);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Store {
    client: Client,
}

impl From<Client> for Store {
    fn from(client: Client) -> Self {
        Self { client }
    }
}

pub(crate) fn copied(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

impl Store {
    /// The underlying client.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Returns a key's current entry, if the key exists.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let get = Get { key: copied(key), ..Get::default() };
        Ok(self.client.read(get).await?.entry)
    }

    /// Sets a key and returns the store's new revision.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<u64, Error> {
        let written = self.client.put(copied(key), copied(value)).await?;
        Ok(written.revision)
    }

    /// Sets a key that is deleted after `ttl`, unless it is put again before. Returns the store's
    /// new revision.
    ///
    /// # Errors
    /// See [`Client::call`]. `bad_request` if `ttl` is less than a second.
    pub async fn put_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<u64, Error> {
        let put = Put { key: copied(key), value: copied(value), ..Put::default() };
        Ok(results::written(self.client.call(expiring(Expiring::Put(put), ttl), None).await?)
            .revision)
    }

    /// Sets a key and returns its previous entry.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn replace(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Option<KeyValue>, Error> {
        let key = copied(key);
        let value = copied(value);
        let put = Put { key, value, return_previous: true, ..Put::default() };
        Ok(results::written(self.client.call(Op::Put(put), None).await?).previous)
    }

    /// Sets a key if it matches `expect`.
    ///
    /// # Errors
    /// See [`Client::call`]. A mismatch is not an error: check [`Swapped::swapped`].
    pub async fn put_if(
        &self,
        key: impl AsRef<[u8]>,
        expect: Expect,
        value: impl AsRef<[u8]>,
    ) -> Result<Swapped, Error> {
        self.client.compare_and_swap(copied(key), expect, Some(copied(value))).await
    }

    /// Like [`put_if`](Self::put_if), for a key that is deleted after `ttl`.
    ///
    /// # Errors
    /// See [`put_if`](Self::put_if) and [`put_with_ttl`](Self::put_with_ttl).
    pub async fn put_if_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        expect: Expect,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Swapped, Error> {
        let swap = CompareAndSwap { key: copied(key), expect, value: Some(copied(value)) };
        let swap = expiring(Expiring::CompareAndSwap(swap), ttl);
        self.client.call(swap, None).await.map(results::swapped)
    }

    /// Sets a key to the value that `change` computes from its entry; `None` leaves the key
    /// unchanged. If another client writes first, `change` is called again with the newer entry.
    /// Returns the resulting entry.
    ///
    /// ```no_run
    /// # async fn example(store: &quorate_client::Store) -> Result<(), quorate_client::Error> {
    /// store.update("highest", |entry| {
    ///     let highest = entry.and_then(|entry| entry.number()).unwrap_or(0);
    ///     (highest < 30).then_some("30")
    /// }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn update<V: AsRef<[u8]>>(
        &self,
        key: impl AsRef<[u8]>,
        mut change: impl FnMut(Option<&KeyValue>) -> Option<V>,
    ) -> Result<Option<KeyValue>, Error> {
        let key = copied(key);
        let mut entry = self.get(&key).await?;
        loop {
            let Some(value) = change(entry.as_ref()) else { return Ok(entry) };
            let expect =
                entry.map_or(Expect::Absent, |entry| Expect::ModRevision(entry.mod_revision));
            let swapped = self.put_if(&key, expect, value).await?;
            if swapped.swapped {
                return Ok(swapped.entry);
            }
            entry = swapped.entry;
        }
    }

    /// Removes a key if it matches `expect`.
    ///
    /// # Errors
    /// See [`Store::put_if`].
    pub async fn delete_if(&self, key: impl AsRef<[u8]>, expect: Expect) -> Result<Swapped, Error> {
        self.client.compare_and_swap(copied(key), expect, None).await
    }

    /// Removes a key and returns its previous entry.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let delete = Delete { key: copied(key), return_previous: true };
        Ok(results::deleted(self.client.call(Op::Delete(delete), None).await?).previous)
    }

    /// Removes all keys of a range atomically, and returns their number.
    ///
    /// # Errors
    /// See [`Client::delete_range`]: an empty prefix or bound is refused.
    pub async fn delete_all(&self, keys: impl Into<KeyRange>) -> Result<u64, Error> {
        Ok(self.client.delete_range(keys.into()).await?.deleted)
    }

    /// Adds to a decimal number and returns the sum. A missing key counts as 0.
    ///
    /// # Errors
    /// See [`Client::increment`].
    pub async fn increment(&self, key: impl AsRef<[u8]>, by: i64) -> Result<i64, Error> {
        Ok(self.client.increment(copied(key), by).await?.number)
    }

    /// Like [`increment`](Self::increment), for a counter that is deleted `ttl` after it was created.
    /// Later increments do not extend that time. A counter that does not expire gets it.
    ///
    /// # Errors
    /// See [`increment`](Self::increment) and [`put_with_ttl`](Self::put_with_ttl).
    pub async fn increment_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        by: i64,
        ttl: Duration,
    ) -> Result<i64, Error> {
        Ok(self.client.increment_with_ttl(key, by, ttl).await?.number)
    }

    /// Another name for [`increment`](Self::increment).
    ///
    /// # Errors
    /// See [`Client::increment`].
    pub async fn add(&self, key: impl AsRef<[u8]>, number: i64) -> Result<i64, Error> {
        self.increment(key, number).await
    }

    /// Executes a transaction, such as a [`Txn`].
    ///
    /// # Errors
    /// See [`Client::transaction`].
    pub async fn transaction(&self, transaction: impl Into<Txn>) -> Result<Committed, Error> {
        self.client.transaction(transaction).await
    }

    /// Returns a key's entry at a revision, if the key existed then.
    ///
    /// # Errors
    /// See [`Client::get_at`].
    pub async fn get_at(
        &self,
        key: impl AsRef<[u8]>,
        revision: u64,
    ) -> Result<Option<KeyValue>, Error> {
        Ok(self.client.get_at(copied(key), revision).await?.entry)
    }

    /// Streams all entries of a range in key order, at the revision of the first page. The stream
    /// ends with [`Error::Compacted`] if that revision leaves the history first. [`Scan::all`]
    /// outlasts a short history.
    #[must_use]
    pub fn scan(&self, keys: impl Into<KeyRange>) -> Scan {
        Scan::new(self.client.clone(), Range::of(keys.into()))
    }

    /// Streams the entries of a range as they were at a revision. The stream ends with
    /// [`Error::Compacted`] if the revision is no longer kept.
    #[must_use]
    pub fn scan_at(&self, keys: impl Into<KeyRange>, revision: u64) -> Scan {
        Scan::new(self.client.clone(), Range { revision, ..Range::of(keys.into()) })
    }

    /// Watches a range. The watch has begun when this returns, and reports every later write.
    ///
    /// # Errors
    /// See [`Client::watch`].
    pub async fn watch(&self, keys: impl Into<KeyRange>) -> Result<Watching, Error> {
        self.client.watch(Watch::of(watched(keys.into()))).await
    }

    /// Reads a range into a local copy, then reports each change to it.
    ///
    /// Use this to act on the changes: the copy advances only when you call [`Following::changed`].
    /// If you need only the current contents, use [`Client::view`].
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn follow(&self, keys: impl Into<KeyRange>) -> Result<Following, Error> {
        Following::begin(self.client.clone(), keys.into()).await
    }
}

/// A stream of a range's entries. [`Scan::next`] works without importing a stream trait.
pub struct Scan {
    entries: BoxStream<'static, Result<KeyValue, Error>>,
    revision: Arc<AtomicU64>,
    client: Client,
    range: Range,
    /// Whether the limit is zero, which a [`Range`] cannot express.
    is_empty: bool,
}

impl std::fmt::Debug for Scan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scan").field("revision", &self.revision).finish_non_exhaustive()
    }
}

impl Scan {
    fn new(client: Client, range: Range) -> Self {
        let revision = Arc::new(AtomicU64::new(0));
        let state = (Pages::new(client.clone(), range.clone()), Arc::clone(&revision));
        let pages = try_unfold(state, async |(mut pages, at)| {
            let Some(entries) = pages.next().await? else { return Ok::<_, Error>(None) };
            at.store(pages.revision(), Ordering::Relaxed);
            Ok(Some((futures_util::stream::iter(entries.into_iter().map(Ok)), (pages, at))))
        });
        Self { entries: pages.try_flatten().boxed(), revision, client, range, is_empty: false }
    }

    /// Reads at most `count` entries. A scan that has begun starts again from its first key.
    #[must_use]
    pub fn limit(self, count: u64) -> Self {
        let range = Range { limit: count, ..self.range };
        Self { is_empty: count == 0, ..Self::new(self.client, range) }
    }

    /// Leaves the values empty, so that nodes do not send them. A scan that has begun starts again
    /// from its first key.
    #[must_use]
    pub fn keys_only(self) -> Self {
        let range = Range { keys_only: true, ..self.range };
        Self { is_empty: self.is_empty, ..Self::new(self.client, range) }
    }

    /// The next entry, or `None` after the last.
    pub async fn next(&mut self) -> Option<Result<KeyValue, Error>> {
        StreamExt::next(self).await
    }

    /// Collects all remaining entries. If none has been taken yet, this works however short the
    /// history is, as with [`Client::pages`].
    ///
    /// # Errors
    /// See [`Client::pages`].
    pub async fn all(self) -> Result<Vec<KeyValue>, Error> {
        if self.revision() == 0 && !self.is_empty {
            return Ok(self.client.read_whole_range(self.range).await?.0);
        }
        self.try_collect().await
    }

    /// The revision of the first page, or 0 before it is read. A watch from the next revision
    /// misses no change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }
}

impl Stream for Scan {
    type Item = Result<KeyValue, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.is_empty {
            return Poll::Ready(None);
        }
        self.entries.poll_next_unpin(context)
    }
}
