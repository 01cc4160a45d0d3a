//! Keys that expire. Each costs one lease, however often it is written.

use std::time::Duration;

use quorate_protocol::wire::client::{Expect, LeaseOp, Op, Put, Success};

use crate::lease::{is_gone, too_slow};
use crate::wait_limits::LEASE_ATTEMPTS;
use crate::{Client, Error, Incremented, Swapped, Txn, results};

impl Client {
    /// Executes the write that `attach` makes for a new lease. The lease is never renewed, and ends
    /// once no key is attached to it.
    pub(crate) async fn write_expiring(
        &self,
        ttl: Duration,
        attach: impl Fn(u64) -> Op,
    ) -> Result<Success, Error> {
        for _ in 0..LEASE_ATTEMPTS {
            if let Some(written) = self.write_on_new_lease(ttl, &attach).await? {
                return Ok(written);
            }
        }
        Err(too_slow())
    }

    /// Returns `None` if the lease had expired when the write arrived, as after a failover.
    async fn write_on_new_lease(
        &self,
        ttl: Duration,
        attach: impl Fn(u64) -> Op,
    ) -> Result<Option<Success>, Error> {
        // The client chooses the number, and writes keep their order. So all three are sent at once,
        // and no other call gets between them.
        let lease = new_lease_number();
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        let granting = self.submit(Op::Lease(LeaseOp::Grant { lease, ttl_ms }), None);
        let writing = self.submit(attach(lease), None);
        let marking = self.submit(Op::Lease(LeaseOp::EndWhenEmpty(lease)), None);
        let (granted, written, marked) = tokio::join!(granting, writing, marking);
        // 0.8.0 refuses `EndWhenEmpty` on some upgraded stores. The lease then stays until it expires.
        if granted.is_ok() && marked.is_err() && written.as_ref().is_err_and(Error::is_certain) {
            drop(self.submit(Op::Lease(LeaseOp::Revoke(lease)), None));
        }
        match written {
            Err(error) if is_gone(&error) => {
                granted.map(|_| None).map_err(Error::before_main_write)
            }
            written => written.map(Some),
        }
    }

    /// Executes `put` with a new lease.
    ///
    /// # Errors
    /// See [`Store::put_with_ttl`](crate::Store::put_with_ttl).
    #[doc(hidden)]
    pub async fn put_expiring(&self, put: Put, ttl: Duration) -> Result<Success, Error> {
        self.write_expiring(ttl, |lease| Op::Put(Put { lease, ..put.clone() })).await
    }

    /// Like [`Store::increment_with_ttl`](crate::Store::increment_with_ttl), with the full reply.
    ///
    /// # Errors
    /// See there.
    pub async fn increment_with_ttl(
        &self,
        key: impl AsRef<[u8]>,
        by: i64,
        ttl: Duration,
    ) -> Result<Incremented, Error> {
        let count = |lease| {
            let create = Txn::new().if_absent(&key).put_on(lease, &key, "0").increment(&key, by);
            create.otherwise().increment(&key, by).into()
        };
        let counted = self.resolved_by(last_result, self.write_expiring(ttl, count).await)?;
        Ok(results::incremented(last_result(counted)))
    }

    pub(crate) async fn swap_expiring(
        &self,
        key: &[u8],
        expect: Expect,
        value: &[u8],
        ttl: Duration,
    ) -> Result<Swapped, Error> {
        let swap = |lease| {
            Txn::expecting(key, expect.clone())
                .put_on(lease, key, value)
                .get(key)
                .otherwise()
                .get(key)
                .into()
        };
        let swapped = self.resolved_by(as_swap, self.write_expiring(ttl, swap).await)?;
        Ok(results::swapped(as_swap(swapped)))
    }
}

/// A random number far above those that nodes choose, which JavaScript can still represent.
fn new_lease_number() -> u64 {
    const FIRST: u64 = 1 << 52;
    FIRST | (getrandom::u64().expect("the system has a source of randomness") % FIRST)
}

fn last_result(transaction: Success) -> Success {
    results::committed(transaction).results.pop().expect("both branches have an operation")
}

fn as_swap(transaction: Success) -> Success {
    let mut committed = results::committed(transaction);
    let entry = committed.results.pop().and_then(|get| results::read(get).entry);
    let crate::Committed { revision, index, succeeded, .. } = committed;
    Success::CompareAndSwap { revision, index, swapped: succeeded, entry }
}
