//! A key that exists for as long as its program runs, and comes back after an outage.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_sync::Mutex;

use crate::lease::is_gone;
use crate::owned_task::Task;
use crate::runtime::sleep;
use crate::store::copied;
use crate::wait_limits::{PAUSE, is_temporary};
use crate::{Client, Error, Lease};

/// The pause after a refusal that only an operator can end, such as a missing right.
const LONG_PAUSE: Duration = Duration::from_secs(5);

/// Keeps a key in the store until it is released or dropped; see [`Client::register`].
#[derive(Debug)]
#[must_use = "dropping the registration deletes its key"]
pub struct Registration {
    key: Arc<RegisteredKey>,
    restoring: Task,
}

#[derive(Debug)]
struct RegisteredKey {
    client: Client,
    key: Bytes,
    value: Bytes,
    ttl: Duration,
    /// The leases that the key may be attached to, with the newest last.
    leases: Mutex<Vec<Lease>>,
}

impl Client {
    /// Writes a key that exists until the result is released or dropped, or until `ttl` after the program
    /// has died. If an outage outlasts its lease, the key is written again on a new one.
    ///
    /// ```no_run
    /// # async fn example(client: &quorate_client::Client) -> Result<(), quorate_client::Error> {
    /// let ttl = std::time::Duration::from_secs(10);
    /// let registration = client.register("services/mail/10.0.0.7", "10.0.0.7:25", ttl).await?;
    /// // .. serve ..
    /// registration.release().await
    /// # }
    /// ```
    ///
    /// The call waits through an outage until the key is written; dropping the future gives up. The key
    /// must belong to this process alone, because it is overwritten without a condition. If somebody
    /// deletes it, it returns only after the next loss of its lease.
    ///
    /// # Errors
    /// If the cluster refuses the key or `ttl`, and retrying would not help.
    pub async fn register(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Registration, Error> {
        let leases = Mutex::default();
        let key = RegisteredKey {
            client: self.clone(),
            key: copied(key),
            value: copied(value),
            ttl,
            leases,
        };
        key.write().await?;
        let key = Arc::new(key);
        let restoring = Task::spawn(self.runtime(), Arc::clone(&key).restore_after_each_loss());
        Ok(Registration { key, restoring })
    }
}

impl Registration {
    /// Deletes the key. Dropping the registration does the same without waiting.
    ///
    /// # Errors
    /// See [`Lease::release`].
    pub async fn release(self) -> Result<(), Error> {
        join_all(self.end().into_iter().map(Lease::release)).await.into_iter().collect()
    }

    fn end(&self) -> Vec<Lease> {
        self.restoring.end();
        std::mem::take(&mut self.key.leases.lock())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        drop(self.end());
    }
}

impl RegisteredKey {
    async fn restore_after_each_loss(self: Arc<Self>) {
        let name = self.key.escape_ascii();
        while let Some(lost) = self.newest(Lease::lost) {
            lost.await;
            while let Err(error) = self.write().await {
                log::warn!("{name} cannot be registered again: {error}");
                sleep(LONG_PAUSE).await;
            }
            log::info!("{name} is registered again");
        }
    }

    fn newest<T>(&self, read: impl FnOnce(&Lease) -> T) -> Option<T> {
        self.leases.lock().last().map(read)
    }

    /// Attaches the key to a lease that is alive, through any outage.
    async fn write(&self) -> Result<(), Error> {
        loop {
            match self.attempt().await {
                Ok(true) => return Ok(()),
                Ok(false) => {}
                Err(error) if is_temporary(&error) => sleep(PAUSE).await,
                Err(error) => return Err(error),
            }
        }
    }

    /// Returns whether the key is on the newest lease. Older leases are released only after the put,
    /// so that watchers see no delete.
    async fn attempt(&self) -> Result<bool, Error> {
        let number = self.living_lease().await?;
        let written = self.client.put_on(number, self.key.clone(), self.value.clone()).await;
        if written.as_ref().is_err_and(is_gone) {
            self.newest(|lease| lease.validity().end());
        }
        written?;
        let older: Vec<Lease> =
            self.leases.lock().extract_if(.., |it| it.number() != number).collect();
        if older.is_empty() {
            return Ok(true);
        }
        join_all(older.into_iter().map(Lease::release)).await;
        // A put whose outcome was unknown may have arrived late, and moved the key to an older lease.
        let entry = self.client.get(self.key.clone()).await?.entry;
        Ok(entry.is_some_and(|entry| entry.lease == number))
    }

    async fn living_lease(&self) -> Result<u64, Error> {
        if let Some((number, false)) = self.newest(|lease| (lease.number(), lease.is_lost())) {
            return Ok(number);
        }
        let lease = self.client.lease_of(self.ttl).await?;
        let number = lease.number();
        self.leases.lock().push(lease);
        Ok(number)
    }
}
