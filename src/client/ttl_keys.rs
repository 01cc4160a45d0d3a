//! Keys that expire: the time that one has left, and extending it.

use std::time::Duration;

use quorate_protocol::wire::client::{Expiring, Increment, Op};

use crate::lease::is_gone;
use crate::store::copied;
use crate::{Client, Error, Incremented, Store, results};

/// How long a key lasts; see [`Store::ttl`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ttl {
    /// The key does not expire.
    Forever,
    /// The key is deleted after this time, unless it is touched or its lease is renewed.
    Left(Duration),
}

impl Store {
    /// How long a key has left, or `None` if there is no such key.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn ttl(&self, key: impl AsRef<[u8]>) -> Result<Option<Ttl>, Error> {
        let left_ms = match self.client().call(Op::Ttl { key: copied(key) }, None).await {
            Err(error) if is_gone(&error) => return Ok(None),
            found => results::lease(found?).left_ms,
        };
        Ok(Some(left_ms.map(Duration::from_millis).map_or(Ttl::Forever, Ttl::Left)))
    }

    /// Starts a key's time to live again, without sending its value. Returns whether the key exists.
    /// A key that does not expire stays so.
    ///
    /// # Errors
    /// See [`Client::call`].
    pub async fn touch(&self, key: impl AsRef<[u8]>) -> Result<bool, Error> {
        self.touched(Op::Touch { key: copied(key), ttl_ms: None }).await
    }

    /// Like [`touch`](Self::touch), with a new time to live, also for a key that had none.
    ///
    /// # Errors
    /// See [`put_with_ttl`](Self::put_with_ttl).
    pub async fn touch_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<bool, Error> {
        self.touched(Op::Touch { key: copied(key), ttl_ms: Some(millis(ttl)) }).await
    }

    async fn touched(&self, touch: Op) -> Result<bool, Error> {
        match self.client().call(touch, None).await {
            Err(error) if is_gone(&error) => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }
}

impl Client {
    /// Like [`Store::increment_with_ttl`], with the full reply.
    ///
    /// # Errors
    /// See there.
    pub async fn increment_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        by: i64,
        ttl: Duration,
    ) -> Result<Incremented, Error> {
        let increment = Expiring::Increment(Increment { key: copied(key), by });
        self.call(expiring(increment, ttl), None).await.map(results::incremented)
    }
}

pub(crate) fn expiring(write: Expiring, ttl: Duration) -> Op {
    Op::Expiring { write, ttl_ms: millis(ttl) }
}

/// Rounds up, so that nothing ends or begins early.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}
