//! Locks that many programs share, and semaphores.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use crate::held::{Held, LockError};
use crate::line::{Contender, Line};
use crate::waiting::Limit;
use crate::{Client, Error};

/// A lock by its name, which one program at a time holds; see [`Client::lock`].
///
/// ```no_run
/// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::LockError> {
/// use quorate_client::Txn;
///
/// client.lock("nightly").run(async |held| {
///     // Dropped where it waits, if the lock is lost.
///     held.transaction(Txn::new().put("report", "done")).await
/// }).await??;
/// # Ok(())
/// # }
/// ```
///
/// Three ways to ask for it: [`acquire`](Self::acquire) waits until its future is dropped,
/// [`acquire_within`](Self::acquire_within) for a time, [`try_acquire`](Self::try_acquire) not at all.
///
/// It is fair: who came first gets it first, and when it is released, one is woken. Who is cut off for longer than its
/// time to live while it waits goes to the end of the line. What it guarantees, and what it
/// cannot, stands at [`Held`].
///
/// The lock `nightly` lives in the keys `lock/nightly/…`, one for each who holds it or waits.
#[derive(Clone, Debug)]
#[must_use = "nothing is locked before it is acquired"]
pub struct Lock {
    line: Line,
    holder: Bytes,
}

impl Client {
    /// A lock by its name. All who use the same name share it.
    pub fn lock(&self, name: impl AsRef<str>) -> Lock {
        let line = Line::new(self.clone(), format!("lock/{}/", name.as_ref()));
        Lock { line, holder: format!("process {}", std::process::id()).into() }
    }

    /// Waits for several locks, and gives them in the order of their names. They are always taken in that order: so
    /// programs that need the same ones do not wait for each other for ever.
    ///
    /// ```no_run
    /// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// use quorate_client::Txn;
    ///
    /// let locks = client.lock_all(["account/bob", "account/ann"]).await?;
    /// let transfer = Txn::new().increment("ann", -30).increment("bob", 30);
    /// let transfer = locks.iter().fold(transfer, Txn::if_held);
    /// assert!(client.transaction(transfer).await?.succeeded);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Lock::acquire`].
    pub async fn lock_all<N: AsRef<str>>(
        &self,
        names: impl IntoIterator<Item = N>,
    ) -> Result<Vec<Held>, Error> {
        let names: BTreeSet<String> =
            names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        loop {
            let mut all = Vec::with_capacity(names.len());
            for name in &names {
                all.push(self.lock(name).acquire().await?);
            }
            // The first ones may be lost while the others are waited for.
            if !all.iter().any(Held::is_lost) {
                return Ok(all);
            }
        }
    }
}

impl Lock {
    /// What others are told of this holder. Default: the number of the process.
    pub fn holder(mut self, name: impl Into<Bytes>) -> Self {
        self.holder = name.into();
        self
    }

    /// So many may hold it at once: a semaphore. All who use the name have to say the same number. Default: 1.
    pub fn slots(mut self, count: usize) -> Self {
        self.line.slots = count.max(1);
        self
    }

    /// How long the others wait for a holder that died. Default: 10 s, [`LEASE_TTL`](crate::LEASE_TTL).
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.line.ttl = ttl;
        self
    }

    /// Waits for the lock, does some work while it is held, and releases it. Where it is lost first, the work is
    /// dropped where it waits.
    ///
    /// # Errors
    /// [`LockError::Lost`] where the work did not come to its end; [`LockError::Client`] where it did not begin.
    pub async fn run<T>(&self, work: impl AsyncFnOnce(&Held) -> T) -> Result<T, LockError> {
        Ok(self.acquire().await?.run(work).await?)
    }

    /// Waits for the lock, however long that takes; dropping the future gives the place in the line away.
    ///
    /// # Errors
    /// As [`Client::call`], where the line could not be joined. Once in the line, it waits through outages.
    pub async fn acquire(&self) -> Result<Held, Error> {
        self.line.acquire(&self.holder).await
    }

    /// Waits for the lock for that time; `None` if its turn did not come. A free lock is taken however short the
    /// time is: joining the line may take a second, and so may leaving it. Zero is [`try_acquire`](Self::try_acquire).
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire).
    pub async fn acquire_within(&self, time: Duration) -> Result<Option<Held>, Error> {
        if time.is_zero() {
            return self.try_acquire().await;
        }
        self.line.acquire_until(&self.holder, Limit::after(time)).await
    }

    /// Takes the lock if nobody has it or waits for it; `None` otherwise.
    ///
    /// # Errors
    /// As [`acquire`](Self::acquire).
    pub async fn try_acquire(&self) -> Result<Option<Held>, Error> {
        self.line.try_acquire(&self.holder).await
    }

    /// Who holds it and who waits, in the order in which they get it.
    ///
    /// # Errors
    /// As [`Client::call`].
    pub async fn contenders(&self) -> Result<Vec<Contender>, Error> {
        self.line.contenders().await
    }
}
