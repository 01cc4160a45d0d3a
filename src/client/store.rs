//! The store as most programs use it: keys and values by reference, and answers without a shell.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{BoxStream, StreamExt, TryStreamExt, try_unfold};
use quorate_core::wire::client::{
    Delete, Expect, Get, KeyRange, KeyValue, Op, Put, Range, Transaction, Watch, Watched,
};

use crate::following::Following;
use crate::pages::Pages;
use crate::watching::Watching;
use crate::{Client, Committed, Error, Swapped, answers};

/// What a program reads and writes. It shares the client's connection and session; make one with
/// [`Client::store`].
///
/// Keys and values are whatever has bytes: `&str`, `String`, `&[u8]`, `Vec<u8>`, [`Bytes`], and references
/// to them. They are copied. Where a range is wanted, a text stands for the keys that begin so.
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

fn copied(bytes: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(bytes.as_ref())
}

impl Store {
    /// The client that it belongs to.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// The entry of a key, as of now; `None` where there is none.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let get = Get { key: copied(key), ..Get::default() };
        Ok(self.client.read(get).await?.entry)
    }

    /// Sets a key; gives the store's revision afterwards.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn put(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<u64, Error> {
        let written = self.client.put(copied(key), copied(value)).await?;
        Ok(written.revision)
    }

    /// Sets a key; gives the entry that was there before.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn replace(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Option<KeyValue>, Error> {
        let key = copied(key);
        let value = copied(value);
        let put = Put { key, value, return_previous: true, ..Put::default() };
        Ok(answers::written(self.client.call(Op::Put(put), None).await?).previous)
    }

    /// Sets a key if it is as expected.
    ///
    /// # Errors
    /// As [`Client::call`]; that it was not as expected is no error: [`Swapped::swapped`] tells.
    pub async fn put_if(
        &self,
        key: impl AsRef<[u8]>,
        expect: Expect,
        value: impl AsRef<[u8]>,
    ) -> Result<Swapped, Error> {
        self.client.compare_and_swap(copied(key), expect, Some(copied(value))).await
    }

    /// Changes a key to what `change` makes of its entry; `None` leaves it as it is. Where somebody else
    /// was faster, `change` is asked again with the newer entry. Gives the entry afterwards.
    ///
    /// ```no_run
    /// # async fn example(store: &quorate_client::Store) -> Result<(), quorate_client::Error> {
    /// let mut paid = false;
    /// store.update("balance/ann", |entry| {
    ///     let balance = entry.and_then(|entry| entry.number()).unwrap_or(0);
    ///     paid = balance >= 30;
    ///     paid.then(|| (balance - 30).to_string())
    /// }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Client::call`].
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

    /// Removes a key if it is as expected.
    ///
    /// # Errors
    /// As [`Store::put_if`].
    pub async fn delete_if(&self, key: impl AsRef<[u8]>, expect: Expect) -> Result<Swapped, Error> {
        self.client.compare_and_swap(copied(key), expect, None).await
    }

    /// Removes a key; gives the entry that was there.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Option<KeyValue>, Error> {
        let delete = Delete { key: copied(key), return_previous: true };
        Ok(answers::deleted(self.client.call(Op::Delete(delete), None).await?).previous)
    }

    /// Removes all keys of a range at once; gives how many there were.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn delete_all(&self, keys: impl Into<KeyRange>) -> Result<u64, Error> {
        Ok(self.client.delete_range(keys.into()).await?.deleted)
    }

    /// Adds to a decimal number, and gives the sum; a missing key counts as 0.
    ///
    /// # Errors
    /// As [`Client::increment`].
    pub async fn add(&self, key: impl AsRef<[u8]>, number: i64) -> Result<i64, Error> {
        Ok(self.client.increment(copied(key), number).await?.number)
    }

    /// Executes a transaction, such as a [`Txn`](crate::Txn).
    ///
    /// # Errors
    /// As [`Client::transaction`].
    pub async fn transaction(
        &self,
        transaction: impl Into<Transaction>,
    ) -> Result<Committed, Error> {
        self.client.transaction(transaction).await
    }

    /// The entry of a key as it was at a revision; `None` where there was none.
    ///
    /// # Errors
    /// As [`Client::get_at`].
    pub async fn get_at(
        &self,
        key: impl AsRef<[u8]>,
        revision: u64,
    ) -> Result<Option<KeyValue>, Error> {
        Ok(self.client.get_at(copied(key), revision).await?.entry)
    }

    /// The entries of a range, in order, however many there are: page after page, all as of the revision of the
    /// first one. Where that is not kept for so long, the rest is as of then; [`Scan::is_torn`] tells.
    #[must_use]
    pub fn scan(&self, keys: impl Into<KeyRange>) -> Scan {
        Scan::new(self.client.clone(), Range::of(keys.into()))
    }

    /// The entries of a range as they were at a revision. They end with [`Error::Compacted`] where that is not
    /// kept any more.
    #[must_use]
    pub fn scan_at(&self, keys: impl Into<KeyRange>, revision: u64) -> Scan {
        Scan::new(self.client.clone(), Range { revision, ..Range::of(keys.into()) })
    }

    /// Tells what becomes of the keys of a range from now on.
    ///
    /// # Errors
    /// As [`Client::watch`].
    pub async fn watch(&self, keys: impl Into<KeyRange>) -> Result<Watching, Error> {
        self.client.watch(Watch::of(watched(keys.into()))).await
    }

    /// Everything that a range holds, and then each change of it: a copy that stays up to date.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn follow(&self, keys: impl Into<KeyRange>) -> Result<Following, Error> {
        Following::begin(self.client.clone(), keys.into()).await
    }
}

/// The words of a watch for a range.
pub(crate) fn watched(keys: KeyRange) -> Watched {
    match keys {
        KeyRange::Prefix(prefix) => Watched::Prefix(prefix),
        KeyRange::Between { start, end } => Watched::Range { start, end },
    }
}

/// The entries of a range: a stream, also without a trait in scope.
pub struct Scan {
    entries: BoxStream<'static, Result<KeyValue, Error>>,
    at: Arc<At>,
    client: Client,
    range: Range,
}

/// What the entries so far are of.
#[derive(Debug, Default)]
struct At {
    revision: AtomicU64,
    is_torn: AtomicBool,
}

impl std::fmt::Debug for Scan {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Scan").field("at", &self.at).finish_non_exhaustive()
    }
}

impl Scan {
    fn new(client: Client, range: Range) -> Self {
        let at = Arc::new(At::default());
        let state = (Pages::new(client.clone(), range.clone()), Arc::clone(&at));
        let pages = try_unfold(state, async |(mut pages, at)| {
            let Some(entries) = pages.next().await? else { return Ok::<_, Error>(None) };
            at.revision.store(pages.revision(), Ordering::Relaxed);
            at.is_torn.store(pages.is_torn(), Ordering::Relaxed);
            Ok(Some((futures_util::stream::iter(entries.into_iter().map(Ok)), (pages, at))))
        });
        Self { entries: pages.try_flatten().boxed(), at, client, range }
    }

    /// The next entry; `None` behind the last one.
    pub async fn next(&mut self) -> Option<Result<KeyValue, Error>> {
        self.entries.next().await
    }

    /// All remaining entries, in memory. If none was taken before, they are of one revision even where
    /// the history is too short for that, as by [`Client::pages`].
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn all(self) -> Result<Vec<KeyValue>, Error> {
        if self.revision() == 0 {
            return Ok(self.client.whole(self.range).await?.0);
        }
        self.entries.try_collect().await
    }

    /// The revision of the first page; 0 before it is read. A watch from the next one misses no change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.at.revision.load(Ordering::Relaxed)
    }

    /// Whether the entries so far are of several revisions, because the first one was not kept for as long as
    /// it took to read them.
    #[must_use]
    pub fn is_torn(&self) -> bool {
        self.at.is_torn.load(Ordering::Relaxed)
    }
}

impl Stream for Scan {
    type Item = Result<KeyValue, Error>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.entries.poll_next_unpin(context)
    }
}
