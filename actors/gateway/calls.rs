//! The calls that a [`Client`] makes one at a time.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::gateway::{
    RenewalCheck, Way, WriteRoute, check_renewal, is_lack_of_space_or_level, shown,
};
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{
    Admin, ErrorCode, Failure, LeaseOp, Op, OpResult, Status, Success,
};
use quorate_state::kv::{Command, ReadOp, WriteOp};
use tokio::time::timeout;

use super::client::{Client, WriteId};
use super::{Batch, status_of, unexpected};
use crate::messages::reply::{Outcome, Reply};
use crate::monitoring::audit::describe_folder;

/// After this time without an answer, an HTTP request's outcome is reported as unknown.
const ANSWER_TIME: Duration = Duration::from_secs(10);
/// How often within that time a waiting request checks the state machine.
const CHECKS: u32 = 20;

impl Client {
    /// Executes a write at most once.
    pub fn write(&self, op: WriteOp, id: WriteId) -> impl Future<Output = OpResult> {
        self.write_audited(op, id, &[])
    }

    /// Executes a write that deletes the keys under these prefixes. It is audited however few they are.
    pub async fn delete_folder(&self, op: WriteOp, id: WriteId, prefixes: &[Bytes]) -> OpResult {
        self.write_audited(op, id, prefixes).await
    }

    async fn write_audited(&self, op: WriteOp, id: WriteId, folder: &[Bytes]) -> OpResult {
        self.settle_token().await?;
        self.refresh(|caller| caller.may_write(&op)).await?;
        if id.session.is_some() && self.caller().is_ok_and(|it| it.may_write(&op).is_err()) {
            // A node that has applied a grant to this token may have executed an earlier attempt.
            self.catch_up().await?;
        }
        if let Some(session) = id.session
            && self.may_lack_space_or_level()
            && self
                .admit(|admission| admission.write(&op))
                .is_err_and(|it| is_lack_of_space_or_level(&it))
        {
            // The batch will probably refuse the write too, and then looks for its first reply in
            // this node's state. So apply any earlier attempts first.
            Box::pin(self.apply_earlier_attempts(session)).await?;
        }
        self.reserve(self.expected_of_write(&op)).await?;
        let _turn = self.take_work(&op).await?;
        let audited = |reply: Reply| {
            reply.audited(describe_folder(folder).map(|what| self.act(&what).if_any()))
        };
        let outcome = self.send(|batch, reply| _ = batch.write(op, id, audited(reply))).await;
        self.note_work(&outcome);
        let result = outcome.result;
        self.permits.is_committed.update(|is_committed| is_committed || result.is_ok());
        self.end_step();
        result
    }

    /// Refuses a write as [`Self::write`] would, without executing it.
    pub async fn check_write(&self, op: &WriteOp) -> Result<(), Failure> {
        self.refresh(|caller| caller.may_write(op)).await?;
        self.admit(|admission| admission.write(op))
    }

    /// Reads with the consistency that `op` asks for.
    pub async fn read(&self, op: ReadOp) -> OpResult {
        if op.revision() != 0 || matches!(op, ReadOp::Select(_)) {
            return Box::pin(self.read_whole(op)).await;
        }
        self.read_through(op, |reply| reply).await
    }

    /// Sends a read that is not a selection. `wrap` may change its reply handle.
    pub(super) async fn read_through(
        &self,
        op: ReadOp,
        wrap: impl FnOnce(Reply) -> Reply,
    ) -> OpResult {
        self.refresh(|caller| caller.may_read(&op)).await?;
        self.reserve(self.expected_of_read(&op)).await?;
        let read = self.send(|batch, reply| batch.read(op.clone(), false, wrap(reply)));
        let result = read.await.result;
        self.end_step();
        // Check the rights again, because this node may have been behind at the first check.
        self.caller()?.may_read(&op)?;
        self.shown(result?)
    }

    /// The part of a read's result that the caller may see now.
    pub(crate) fn shown(&self, success: Success) -> OpResult {
        Ok(shown(self.caller()?.rights()?, success))
    }

    /// Which check is required before this client renews a lease.
    pub(crate) fn renewal_check(&self) -> Result<RenewalCheck, Failure> {
        let caller = self.caller()?;
        Ok(self.way().renewal_check(caller.token().is_some(), caller.is_limited()))
    }

    /// Renews a lease, unless it has keys outside the caller's rights.
    pub async fn renew(&self, lease: u64) -> OpResult {
        self.renew_after(self.hold_renewal(lease), lease).await
    }

    /// Like [`Self::renew`], for a caller that has asked [`Self::hold_renewal`].
    pub(crate) async fn renew_after(&self, hold: Duration, lease: u64) -> OpResult {
        if !hold.is_zero() {
            tokio::time::sleep(hold).await;
        }
        self.may(&Op::Lease(LeaseOp::KeepAlive(lease))).await?;
        if self.renewal_check()? == RenewalCheck::Token {
            self.catch_up().await?;
        }
        if self.renewal_check()? == RenewalCheck::Keys {
            self.may_use_keys_of(lease).await?;
        }
        self.send(|batch, reply| batch.renew(lease, reply)).await.result
    }

    /// Refuses a lease that has keys outside the caller's rights, or is another's and has none.
    async fn may_use_keys_of(&self, lease: u64) -> Result<(), Failure> {
        let found = self.confirm(ReadOp::Lease(lease, true)).await;
        let caller = self.caller()?;
        let Success::Lease(found) = found? else { return Err(unexpected()) };
        check_renewal(caller.token(), caller.rights()?, found, &self.gateway.state.read())
    }

    /// Refuses an etcd user that may not read every key of a lease, as etcd does. A caller with a
    /// token is not refused, but sees only the keys that the token covers.
    pub async fn may_list_keys_of(&self, lease: u64) -> Result<(), Failure> {
        if self.caller()?.is_limited_user()
            && let Success::Lease(mut found) = self.confirm(ReadOp::Lease(lease, true)).await?
        {
            let all = found.keys.as_ref().map(Vec::len);
            self.caller()?.restrict(&mut found);
            if found.keys.as_ref().map(Vec::len) != all {
                let text = format!("lease {lease} has keys that you may not read");
                return Err(Failure::new(ErrorCode::PermissionDenied, text));
            }
        }
        Ok(())
    }

    /// Changes the members or the leader, or makes a checkpoint.
    pub async fn admin(&self, admin: Admin) -> OpResult {
        let is_trusted = self.way().admin_route(&admin) != WriteRoute::Direct;
        if self.may(&Op::Admin(admin.clone())).await.is_ok() && is_trusted {
            self.catch_up().await?;
        }
        self.send(|batch, reply| batch.admin(admin, reply)).await.result
    }

    /// Changes the members even if that may end the quorum. A follower only names the leader.
    pub async fn force(&self, admin: Admin) -> OpResult {
        self.send(|batch, reply| batch.force(admin, reply)).await.result
    }

    /// This node's status. It needs no leader.
    pub async fn status(&self) -> Result<Status, Failure> {
        self.may(&Op::Status).await?;
        status_of(self.send(|batch, reply| batch.status(reply)).await)
    }

    /// Opens a session, and returns its number.
    pub async fn open_session(&self) -> Result<SessionId, Failure> {
        self.settle_token().await?;
        self.caller()?;
        let (command, number) = self.new_session()?;
        self.send(|batch, reply| batch.session(command, reply)).await.result?;
        Ok(number)
    }

    /// Gives a session its full time to live again.
    pub async fn renew_session(&self, session: SessionId) -> OpResult {
        self.caller()?;
        let command = Command::KeepAlive { session: session.get() };
        self.send(|batch, reply| batch.session(command, reply)).await.result
    }

    /// Closes a session. Closing a missing one succeeds.
    pub async fn close_session(&self, session: SessionId) -> OpResult {
        self.caller()?;
        let command = Command::CloseSession { session: session.get() };
        self.send(|batch, reply| batch.session(command, reply)).await.result
    }

    /// Waits until this node has applied all that the cluster has committed.
    pub(super) async fn catch_up(&self) -> Result<(), Failure> {
        // Boxed, so that the futures of requests that never catch up stay small.
        Box::pin(self.send(|batch, reply| batch.catch_up(reply))).await.result.map(drop)
    }

    async fn confirm(&self, op: ReadOp) -> OpResult {
        let route = self.way().catch_up_route();
        self.send(|batch, reply| batch.route_read(op, route, reply)).await.result
    }

    /// Sends one request, and returns its outcome.
    pub(super) fn send(
        &self,
        add: impl FnOnce(&mut Batch<'_>, Reply),
    ) -> impl Future<Output = Outcome> {
        let (reply, outcome) = Reply::once();
        let mut batch = Batch::of(self);
        add(&mut batch, reply);
        // Only HTTP needs a timer here. All other clients have their own deadlines.
        let needs_timer =
            matches!(self.way(), Way::Http | Way::RelayedHttp) && !batch.is_forwarded();
        let timed = batch.timed.take().map(|activity| (activity, batch.now()));
        batch.send();
        async move {
            let outcome =
                if needs_timer { Box::pin(self.in_time(outcome)).await } else { outcome.await };
            if let Some((activity, began)) = &timed {
                self.finished(activity, *began);
            }
            outcome
        }
    }

    /// Waits for an outcome, until the time is up or the state machine is known to hang.
    async fn in_time(&self, outcome: impl Future<Output = Outcome>) -> Outcome {
        let unknown = |text| Outcome::failed(Failure::new(ErrorCode::Timeout, text));
        let mut outcome = pin!(outcome);
        for _ in 0..CHECKS {
            if let Ok(outcome) = timeout(ANSWER_TIME / CHECKS, &mut outcome).await {
                return outcome;
            }
            if self.gateway.node_status.raft().state_hangs() {
                return unknown(
                    "this node does not apply entries: the write may still be executed",
                );
            }
        }
        unknown("no outcome within 10 s: the write may still be executed")
    }
}
