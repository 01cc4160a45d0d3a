//! Revokes a dropped lease although its client's task will not get to it, because the program ends.
//!
//! When `main` returns, its runtime drops all tasks without running them again. The revocation then
//! goes through a sessionless client on the background thread, and the ending thread waits for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{OnceLock, mpsc};
use std::time::Duration;

use quorate_protocol::wire::client::{LeaseOp, Op};

use crate::runtime::{self, Home};
use crate::wait_limits::RELEASE_WAIT;
use crate::{Client, Error};

/// How much longer than the revocation's deadline the ending thread waits, if the machine is busy.
const GRACE: Duration = Duration::from_secs(1);

/// What a client needs for that.
#[derive(Debug, Default)]
pub(crate) struct LastResort {
    client: OnceLock<Client>,
    /// After one wait in vain, the other leases are left to expire.
    is_out_of_service: AtomicBool,
}

/// A revocation that the client's task has not sent yet. Dropping this value sends it.
#[derive(Debug)]
pub(crate) struct OwedRevocation(Option<(Client, u64)>);

impl OwedRevocation {
    pub(crate) fn new(client: Client, lease: u64) -> Self {
        Self(Some((client, lease)))
    }

    /// Notes that the client's task has tried.
    pub(crate) fn settle(mut self) {
        self.0 = None;
    }
}

impl Drop for OwedRevocation {
    fn drop(&mut self) {
        let Some((client, lease)) = self.0.take() else { return };
        let resort = &client.shared.last_resort;
        if resort.is_out_of_service.load(Ordering::Relaxed) {
            return;
        }
        let twin = resort.client.get_or_init(|| client.sessionless_twin(Home::Background, None));
        let revoking = twin.submit(Op::Lease(LeaseOp::Revoke(lease)), Some(RELEASE_WAIT));
        let (report, outcome) = mpsc::channel();
        runtime::background().spawn(async move { report.send(revoking.await) });
        let is_answered = match outcome.recv_timeout(RELEASE_WAIT + GRACE) {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => matches!(error, Error::NotExecuted { .. }) && !error.may_retry(),
            Err(_) => false,
        };
        resort.is_out_of_service.store(!is_answered, Ordering::Relaxed);
    }
}

/// Whether the process may exit right after this thread's next step, without a runtime's shutdown.
pub(crate) fn may_exit_unnoticed(client: &Client) -> bool {
    matches!(client.shared.home, Home::Background) && std::thread::current().name() == Some("main")
}
