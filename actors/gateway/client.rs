//! One client of the gateway: who it is, which protocol it uses, and the calls that it can make.

use std::cell::{Cell, Ref, RefCell};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::runtime::logging::is_unprintable;
use bytes::Bytes;
use quorate_core::gateway::{Admission, Way, WriteRoute};
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::KeyRange;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Admin, Failure, Op};

use super::Gateway;
use super::metering::Metering;
use super::permits::Turns;
use crate::gateway::auth::audit::AuditedAction;
use crate::gateway::auth::caller::Caller;

/// A write's id in its client's session. The default is a write without a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteId {
    /// The session; 0 for none.
    pub session: u64,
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
    /// The number of the client's socket, which may serve many clients.
    pub(super) socket: u64,
    pub(super) turns: Turns,
    pub(super) metering: Metering,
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
            socket,
            turns: Turns::default(),
            metering: Metering::default(),
        }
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
        self.way().write_route() != WriteRoute::Direct || self.gateway.view.leads()
    }

    /// Checks the token. Before refusing it, this node catches up, because the token may be newer
    /// than the node's state.
    pub async fn authenticate(&self) -> Result<(), Failure> {
        if !self.gateway.view.shared.has_store() {
            Box::pin(self.await_store()).await?;
        }
        if self.caller().is_ok() {
            self.identify();
            return Ok(());
        }
        // This is not a guess, and the client is about to log in again.
        if self.known_caller().has_expired() {
            return self.caller().map(drop);
        }
        self.meter().filter(|it| it.exceeds_address_share()).inspect(|it| it.dismiss());
        let Gateway { failed_logins, view, .. } = &*self.gateway;
        Box::pin(failed_logins.slow_down(self.from, view.clock.now())).await;
        self.catch_up().await?;
        self.caller().map(drop).inspect_err(|_| failed_logins.failed(self.from, view.clock.now()))
    }

    /// The caller with the rights that it has now, if its token is still valid.
    pub fn caller(&self) -> Result<Ref<'_, Caller>, Failure> {
        self.caller.borrow_mut().authenticate(&self.gateway.view)?;
        Ok(self.caller.borrow())
    }

    /// The caller as it was at the last check.
    pub(super) fn known_caller(&self) -> Ref<'_, Caller> {
        self.caller.borrow()
    }

    /// The token's number at the last check; 0 for none.
    pub(super) fn token(&self) -> u64 {
        self.caller.borrow().token()
    }

    /// Asks the core whether a request may be executed.
    pub(crate) fn admit(
        &self,
        ask: impl FnOnce(&Admission<'_>) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let caller = self.caller()?;
        let rights = caller.rights()?;
        let Gateway { view, limits, has_space_alarm, .. } = &*self.gateway;
        let has_space_alarm = has_space_alarm.load(Ordering::Relaxed);
        view.shared.with_upgrade(|upgrade| {
            let name = caller.name();
            ask(&Admission { way: self.way(), name, rights, limits, upgrade, has_space_alarm })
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

    /// Checks that the caller is an operator, and writes a refusal to the audit log.
    pub async fn may_operate(&self, what: &str) -> Result<(), Failure> {
        let allowed = self.may(&Op::Admin(Admin::Snapshot)).await;
        allowed.inspect_err(|failure| self.audit(what, Err(failure)))
    }

    /// Raises or clears etcd's NOSPACE alarm by calling `change`, which returns whether the alarm
    /// is raised afterwards.
    pub async fn change_alarm(
        &self,
        what: &str,
        change: impl FnOnce() -> Result<bool, Failure>,
    ) -> Result<(), Failure> {
        if self.token() != 0 {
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
        AuditedAction::new(&self.gateway.view, what, self.caller.borrow().name(), self.from)
    }
}
