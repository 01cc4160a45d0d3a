//! One client of the gateway: who it is, which protocol it uses, and the calls that it can make.

use std::cell::{Cell, Ref, RefCell};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::runtime::logging::is_unprintable;
use bytes::Bytes;
use quorate_core::gateway::{Admission, Way};
use quorate_protocol::types::{Index, SessionId, TokenId};
use quorate_protocol::wire::client::KeyRange;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Failure, Mode, Op, Role};
use tokio::time::timeout;

use super::Gateway;
use super::metering::Metering;
use super::pace::Pace;
use super::permits::Permits;
use super::renewals::LONGEST_HOLD;
use crate::gateway::auth::caller::Caller;
use crate::gateway::auth::origin::Origin;
use crate::monitoring::audit::AuditedAction;

/// How long a request waits for a leader that it does not need.
const BRIEF_WAIT: Duration = Duration::from_secs(1);

/// A write's id in its client's session. The default is a write without a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteId {
    /// The session.
    pub session: Option<SessionId>,
    /// The id within the session.
    pub id: u64,
    /// The client has the answers to all ids up to this one.
    pub acked: u64,
}

/// A websocket's place in a tunnel.
#[derive(Clone, Copy)]
pub(crate) struct Bound {
    pub(crate) connection: u64,
    pub(crate) tunnel: u64,
}

/// The client of one websocket, request or stream. Each call checks its rights first.
pub struct Client {
    /// The node's gateway.
    pub gateway: Arc<Gateway>,
    /// The client's address.
    pub from: Option<IpAddr>,
    way: Way,
    caller: RefCell<Caller>,
    bound: Cell<Option<Bound>>,
    /// Whether this node ignores the token, and could not confirm that the cluster does.
    doubts_token: Cell<bool>,
    /// The number of the client's socket, which may serve many clients.
    pub(super) socket: u64,
    pub(super) permits: Permits,
    pub(super) metering: Metering,
    pub(super) renewals: RefCell<Pace>,
}

impl Client {
    /// Creates a client whose token is not checked yet.
    pub fn new(gateway: &Arc<Gateway>, way: Way, caller: Caller, from: Option<IpAddr>) -> Self {
        Self::on_socket(gateway, gateway.new_number(), way, caller, from)
    }

    /// Like [`Self::new`], for one of several clients of a socket. They count as one connection in
    /// the budgets.
    pub fn on_socket(
        gateway: &Arc<Gateway>,
        socket: u64,
        way: Way,
        caller: Caller,
        from: Option<IpAddr>,
    ) -> Self {
        Self {
            gateway: Arc::clone(gateway),
            from,
            way,
            caller: RefCell::new(caller),
            bound: Cell::new(None),
            doubts_token: Cell::new(false),
            socket,
            permits: Permits::default(),
            metering: Metering::default(),
            renewals: RefCell::new(Pace::of_one(LONGEST_HOLD)),
        }
    }

    /// Takes the token of a websocket's `hello`, which is not checked yet.
    pub(crate) fn present(&self, caller: Caller) {
        self.caller.replace(caller);
        self.doubts_token.set(false);
    }

    /// Where the client comes from.
    pub fn origin(&self) -> Origin {
        self.known_caller().origin()
    }

    /// Whether clients need tokens, if this node knows that.
    pub fn mode(&self) -> Option<Mode> {
        self.gateway.state.access.get().map(|(access, _)| access.mode())
    }

    /// The protocol and route that the client uses.
    pub fn way(&self) -> Way {
        if self.tunnel().is_some() { Way::Tunnel } else { self.way }
    }

    pub(crate) fn tunnel(&self) -> Option<Bound> {
        self.bound.get()
    }

    /// Sends all later requests that need the leader through this tunnel. Returns the previous
    /// tunnel.
    pub(crate) fn bind(&self, bound: Option<Bound>) -> Option<Bound> {
        self.bound.replace(bound)
    }

    /// Whether the client's writes get to the leader.
    pub fn reaches_leader(&self) -> bool {
        self.way().reaches_leader(|| self.gateway.node_status.leads())
    }

    /// Checks the token. Before refusing it, this node catches up, because the token may be newer
    /// than the node's state.
    pub async fn authenticate(&self) -> Result<(), Failure> {
        let is_new = self.verify_jwt().await;
        let checked = self.check_token().await;
        self.record_jwt(is_new);
        checked
    }

    /// Counts and logs the last check of the caller's JWT, if it has failed or the JWT `is_new`.
    pub fn record_jwt(&self, is_new: bool) {
        if let (Some(jwt), Some(verifier)) =
            (&self.known_caller().jwt, &self.gateway.authenticator.jwt)
        {
            jwt.record(verifier, is_new, self.from);
        }
    }

    /// Has the caller's JWT verified on another thread, if it has one that this node does not know.
    /// Returns whether it had.
    pub async fn verify_jwt(&self) -> bool {
        let Some(verifier) = &self.gateway.authenticator.jwt else { return false };
        let is_new =
            self.caller.borrow_mut().jwt.as_mut().is_some_and(|it| !it.has_verdict(Some(verifier)));
        let new = self.known_caller().jwt.as_ref().filter(|_| is_new).cloned();
        let Some(jwt) = new else { return false };
        let verified = Box::pin(jwt.verified(Arc::clone(verifier), self.from)).await;
        self.caller.borrow_mut().jwt = Some(Box::new(verified));
        true
    }

    /// Whether the client has sent a JWT.
    pub fn has_jwt(&self) -> bool {
        self.known_caller().jwt.is_some()
    }

    /// How long the last check of the token holds, unless the tokens change. `None` if it has failed,
    /// or the token does not expire.
    pub fn time_left(&self) -> Option<Duration> {
        self.known_caller().time_left()
    }

    async fn check_token(&self) -> Result<(), Failure> {
        if !self.gateway.node_status.shared.has_store() {
            Box::pin(self.await_store()).await?;
        }
        if self.caller().is_ok_and(|caller| caller.has_ignored_token()) {
            // The token, or the mode in which it counts, may be newer than this node's state.
            self.doubts_token.set(!Box::pin(self.catch_up_briefly()).await);
        }
        if self.caller().is_ok() {
            self.identify();
            return Ok(());
        }
        // This is not a guess, and the client is about to log in again.
        if self.known_caller().has_expired() {
            return self.caller().map(drop);
        }
        if let Some(meter) = self.meter()
            && meter.exceeds_address_share()
        {
            meter.dismiss();
        }
        let Gateway { failed_logins, node_status, .. } = &*self.gateway;
        Box::pin(failed_logins.slow_down(self.from, node_status.clock.now())).await;
        let requires_token =
            self.origin() == Origin::Stranger || self.mode() == Some(Mode::Require);
        let is_hopeless = self.known_caller().is_anonymous() || self.known_caller().has_bad_jwt();
        if requires_token && is_hopeless {
            // Tokens may just have been turned off. But during an outage, the client must learn
            // that it needs a token, or it cannot even read the status.
            Box::pin(self.catch_up_briefly()).await;
        } else {
            self.catch_up().await?;
        }
        self.caller()
            .map(drop)
            .inspect_err(|_| failed_logins.failed(self.from, node_status.clock.now()))
    }

    /// Whether [`Self::authenticate`] would succeed without asking the leader.
    pub(crate) fn is_known(&self) -> bool {
        self.caller().is_ok_and(|caller| !caller.has_ignored_token())
    }

    /// Catches up if that is possible at once, and returns whether it was.
    async fn catch_up_briefly(&self) -> bool {
        let node_status = &self.gateway.node_status;
        let is_possible = node_status.leader().is_some() && node_status.raft().inability.is_none();
        is_possible && matches!(timeout(BRIEF_WAIT, self.catch_up()).await, Ok(Ok(())))
    }

    /// Whether [`Self::settle_token`] has to wait. A client that will be redirected need not.
    pub(crate) fn must_settle_token(&self) -> bool {
        self.doubts_token.get() && self.reaches_leader()
    }

    /// Finds out whether the token counts, before a command that needs the leader anyway. Otherwise
    /// the command would enter the log without the token, and be refused there.
    pub(crate) async fn settle_token(&self) -> Result<(), Failure> {
        if self.must_settle_token() {
            self.catch_up().await?;
            self.doubts_token.set(false);
            self.caller()?;
        }
        Ok(())
    }

    /// The caller with the rights that it has now, if its token is still valid.
    pub fn caller(&self) -> Result<Ref<'_, Caller>, Failure> {
        self.caller.borrow_mut().authenticate(&self.gateway.authenticator)?;
        Ok(self.caller.borrow())
    }

    /// The caller as it was at the last check.
    pub(super) fn known_caller(&self) -> Ref<'_, Caller> {
        self.caller.borrow()
    }

    /// The token or user at the last check.
    pub(super) fn token(&self) -> Option<TokenId> {
        self.caller.borrow().token()
    }

    /// Asks the core whether a request may be executed.
    pub(crate) fn admit(
        &self,
        ask: impl FnOnce(&Admission<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let caller = self.caller()?;
        let rights = caller.rights()?;
        let Gateway { node_status, limits, has_space_alarm, .. } = &*self.gateway;
        let has_space_alarm = has_space_alarm.load(Ordering::Relaxed);
        node_status.shared.with_upgrade(|upgrade| {
            let (way, name, ends_at) = (self.way(), caller.name(), caller.token_ends_at());
            ask(&Admission { way, name, rights, ends_at, limits, upgrade, has_space_alarm })
        })
    }

    /// Catches up if the caller lacks a right that another node may just have granted it.
    pub(super) async fn refresh(
        &self,
        check: impl Fn(&Caller) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let is_in_doubt = self.caller().is_ok_and(|it| it.may_gain_rights() && check(&it).is_err());
        if is_in_doubt { self.catch_up().await } else { Ok(()) }
    }

    /// Checks a right without executing anything.
    pub async fn permit(
        &self,
        check: impl Fn(&Caller) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.refresh(&check).await?;
        check(&*self.caller()?)
    }

    /// Checks the right to an operation that is neither a read nor a write, such as a watch.
    pub async fn may(&self, op: &Op) -> Result<(), Failure> {
        self.permit(|caller| caller.may(op)).await
    }

    /// Checks that the caller is an operator of all keys, and writes a refusal to the audit log.
    pub async fn may_operate(&self, what: &str) -> Result<(), Failure> {
        self.require(what, &Need::for_cluster(Role::Operator)).await
    }

    /// Checks the rights for an action, and writes a refusal to the audit log.
    pub(super) async fn require(&self, what: &str, needs: &[Need]) -> Result<(), Failure> {
        let check = |caller: &Caller| caller.rights()?.check(caller.name(), || needs.to_vec());
        self.permit(check).await.inspect_err(|failure| self.audit(what, Err(failure)))
    }

    /// Raises or clears etcd's NOSPACE alarm by calling `change`, which returns whether the alarm
    /// is raised afterwards.
    pub async fn change_alarm(
        &self,
        what: &str,
        change: impl FnOnce() -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        if self.token().is_some() {
            self.catch_up().await?;
        }
        self.may_operate(what).await?;
        self.gateway.has_space_alarm.store(change()?, Ordering::Relaxed);
        self.audit(what, Ok(()));
        Ok(())
    }

    /// Writes an action to the audit log.
    pub fn audit(&self, what: &str, result: Result<(), &Failure>) {
        self.act(what).ended(Index(0), result);
    }

    /// Records a step of a rollback, for a caller that may write the keys under `prefix`.
    pub async fn audit_rollback(&self, prefix: Bytes, what: &str) -> Result<(), Failure> {
        let needs = || vec![Need::Write(KeyRange::Prefix(prefix.clone()))];
        self.permit(|caller| caller.rights()?.check(caller.name(), needs)).await?;
        self.audit(&format!("rollback {}", what.replace(is_unprintable, "?")), Ok(()));
        Ok(())
    }

    pub(super) fn act(&self, what: &str) -> AuditedAction {
        let caller = self.caller.borrow();
        // Many subjects may stand for one token.
        let subject = caller.jwt.as_ref().and_then(|jwt| jwt.subject());
        let signed = subject.map(|subject| format!("{what} (with a JWT of {subject:?})"));
        let what = signed.as_deref().unwrap_or(what);
        AuditedAction::new(&self.gateway.node_status, what, caller.name(), self.from)
    }
}
