//! Writes a key with a time to live, so that it costs one lease however often it is written.

use std::time::Duration;

use quorate_protocol::wire::client::{LeaseOp, Op, Put, Success};

use crate::{Client, Error};

impl Client {
    /// Executes `put` with a new lease. The lease is never renewed, and ends once the key is no
    /// longer attached to it.
    ///
    /// # Errors
    /// See [`Store::put_with_ttl`](crate::Store::put_with_ttl).
    #[doc(hidden)]
    pub async fn put_expiring(&self, put: Put, ttl: Duration) -> Result<Success, Error> {
        let lease = self.lease_grant(ttl).await.map_err(Error::before_main_write)?.lease;
        // Writes keep their order, so both are sent at once, which saves a round trip.
        let writing = self.submit(Op::Put(Put { lease, ..put }), None);
        let marking = self.submit(Op::Lease(LeaseOp::EndWhenEmpty(lease)), None);
        let written = writing.await;
        // Older nodes refuse `EndWhenEmpty`. The lease then stays until it expires.
        if marking.await.is_err() && written.as_ref().is_err_and(Error::is_certain) {
            drop(self.submit(Op::Lease(LeaseOp::Revoke(lease)), None));
        }
        written
    }
}
