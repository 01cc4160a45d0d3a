//! The context of one call. Its reads and writes check the caller's rights first.

use std::cell::{Cell, Ref, RefCell};
use std::net::IpAddr;
use std::rc::Rc;

use quorate_actors::access::audit::Act;
use quorate_actors::access::caller::Caller;
use quorate_actors::forward;
use quorate_actors::gateway::Shared;
use quorate_actors::messages::reply::Outcome;
use quorate_actors::view::levels;
use quorate_core::kv::{ReadOp, WriteOp, check_write};
use quorate_core::types::Index;
use quorate_core::wire::client::{Admin, Failure, Op, OpResult, Status, Success};
use quorate_etcd::Error;
use tokio::sync::OwnedSemaphorePermit;

use super::{Api, Credentials};

/// One call or stream of a client. Clones share its slot.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) api: Rc<Api>,
    client: Rc<Client>,
}

struct Client {
    caller: RefCell<Caller>,
    from: Option<IpAddr>,
    is_encrypted: bool,
    idempotency: Option<(u64, u64)>,
    requires_leader: bool,
    /// The error for a token that is missing or not valid.
    refusal: Error,
    slot: Cell<Option<OwnedSemaphorePermit>>,
}

impl Call {
    pub(super) fn new(
        api: Rc<Api>,
        caller: Caller,
        credentials: &Credentials,
        slot: OwnedSemaphorePermit,
    ) -> Self {
        let client = Client {
            caller: RefCell::new(caller),
            from: credentials.from,
            is_encrypted: credentials.is_encrypted,
            idempotency: credentials.idempotency,
            requires_leader: credentials.requires_leader,
            refusal: credentials.refusal(),
            slot: Cell::new(Some(slot)),
        };
        Self { api, client: Rc::new(client) }
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.api.shared
    }

    pub(super) fn is_encrypted(&self) -> bool {
        self.client.is_encrypted
    }

    pub(super) fn address(&self) -> Option<IpAddr> {
        self.client.from
    }

    pub(super) fn idempotency_key(&self) -> Option<(u64, u64)> {
        self.client.idempotency
    }

    /// Gives the slot back. A call that waits without end needs a limit of its own.
    pub(super) fn release(&self) {
        self.client.slot.set(None);
    }

    pub(super) fn requires_leader(&self) -> bool {
        self.client.requires_leader
    }

    /// Like [`Self::check_token`], with the error that a new call would get.
    pub(super) fn authenticate(&self) -> Result<(), Error> {
        self.check_token().map_err(|_| self.client.refusal.clone())
    }

    /// Checks that the token is valid now.
    pub(super) fn check_token(&self) -> Result<(), Failure> {
        self.client.caller.borrow_mut().authenticate(&self.shared().view)
    }

    /// The caller, with the rights that it has now.
    pub(super) fn rights(&self) -> Result<Ref<'_, Caller>, Failure> {
        self.check_token()?;
        Ok(self.client.caller.borrow())
    }

    /// Checks a right, and catches up before a refusal: another node may just have granted it.
    pub(super) async fn permit(
        &self,
        check: impl Fn(&Caller) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if check(&*self.rights()?).is_ok() {
            return Ok(());
        }
        if self.rights()?.has_roles() {
            self.api.confirm().await?;
        }
        check(&*self.rights()?)
    }

    /// Checks the rights for an operation that is neither a read nor a write.
    pub(super) async fn may(&self, op: &Op) -> Result<(), Failure> {
        self.permit(|caller| caller.may(op)).await
    }

    /// Learns of every acknowledged revocation. A call needs this before an effect whose rights
    /// are not checked again in the log.
    pub(super) async fn confirm_login(&self) -> Result<(), Failure> {
        if self.rights()?.token() != 0 {
            self.api.confirm().await?;
        }
        self.check_token()
    }

    /// Writes an action to the audit log.
    pub(super) fn audit(&self, what: &str, result: Result<(), &Failure>) {
        Act::named(what, &self.client.caller.borrow(), self.address()).ended(Index(0), result);
    }

    /// The revision on this node. It needs no leader.
    pub(super) async fn revision(&self) -> Result<u64, Failure> {
        self.api.revision().await
    }

    /// This node's status. It needs no leader.
    pub(super) async fn status(&self) -> Result<Status, Failure> {
        self.may(&Op::Status).await?;
        self.api.status().await
    }

    /// Reads on this node, with the consistency that `op` asks for.
    pub(super) async fn read(&self, op: ReadOp) -> OpResult {
        self.permit(|caller| caller.may_read(&op)).await?;
        let result = self.api.read(op.clone()).await;
        // This node may have been behind at the first check.
        self.rights()?.may_read(&op)?;
        let mut success = result?;
        if let Success::Lease(lease) = &mut success {
            self.rights()?.restrict(lease);
        }
        self.api.unsent.admit(&success)?;
        Ok(success)
    }

    /// Executes a write exactly once, on whichever node leads.
    pub(super) async fn write(&self, op: WriteOp) -> OpResult {
        let act = match op {
            WriteOp::Compact { revision } => self.act(&Op::Compact { revision }),
            _ => None,
        };
        let allowed = self.permit(|caller| caller.may_write(&op)).await;
        self.execute(allowed.and_then(|()| self.checked_write(op)), act).await
    }

    /// Changes the members or the leader.
    pub(super) async fn admin(&self, admin: Admin) -> OpResult {
        let op = Op::Admin(admin.clone());
        // The leader trusts this node's check, which must therefore use the newest rights.
        if self.may(&op).await.is_ok() && !self.shared().view.leads() {
            self.api.confirm().await?;
        }
        let too_new = || levels::too_new(&op, &self.shared().view).map_or(Ok(()), Err);
        let checked = self.rights().and_then(|caller| caller.may(&op)).and_then(|()| too_new());
        self.execute(checked.map(|()| forward::Call::Admin(admin)), self.act(&op)).await
    }

    fn checked_write(&self, op: WriteOp) -> Result<forward::Call, Failure> {
        let caller = self.rights()?;
        check_write(&op)?;
        self.api.check_alarm(&op)?;
        levels::write_too_new(&op, &self.shared().view).map_or(Ok(()), Err)?;
        let token = caller.token();
        Ok(match self.client.idempotency {
            Some((session, id)) => forward::Call::SessionWrite { token, session, id, acked: 0, op },
            None => forward::Call::Write { token, op },
        })
    }

    fn act(&self, op: &Op) -> Option<Act> {
        Act::of(op, &self.client.caller.borrow(), self.address())
    }

    async fn execute(&self, checked: Result<forward::Call, Failure>, act: Option<Act>) -> OpResult {
        let Outcome { index, result } = match checked {
            Ok(call) => self.shared().execute(call).await,
            Err(failure) => Outcome { index: Index(0), result: Err(failure) },
        };
        if let Some(act) = act {
            act.ended(index, result.as_ref().map(drop));
        }
        result
    }
}
