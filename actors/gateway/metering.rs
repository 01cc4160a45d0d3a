//! Tells the [client statistics](crate::monitoring::client_stats) what a client does, and decides who may see it.

use std::cell::Cell;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Instant;

use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{ErrorCode, Failure, LeaseOp, Op, Role};

use super::{Client, Gateway};
use crate::monitoring::client_stats::{Activity, Meter, Question, Scope, Top};

/// A client's link to the meter of its connection.
#[derive(Default)]
pub(super) struct Metering {
    pub(super) meter: Option<Arc<Meter>>,
    /// The name of a call that has not been counted yet.
    uncounted: Cell<Option<&'static str>>,
}

impl Client {
    /// Counts what this client does for the connection that has `meter`.
    #[must_use]
    pub fn metered(mut self, meter: Option<Arc<Meter>>) -> Self {
        meter.iter().for_each(|meter| meter.speaks(self.way()));
        self.metering.meter = meter;
        self
    }

    /// Counts the call under this name if it ends without a read or write, so that a loop of logins
    /// shows up too.
    pub fn count_at_least(&self, operation: &'static str) {
        self.metering.uncounted.set(Some(operation));
    }

    /// Notes that the call's requests are counted one by one.
    pub(super) fn count_no_more(&self) {
        self.metering.uncounted.set(None);
        self.identify();
    }

    pub(crate) fn meter(&self) -> Option<&Arc<Meter>> {
        self.metering.meter.as_ref()
    }

    /// Records the client's identity and protocol, as of the last check of its token.
    pub(crate) fn identify(&self) {
        let Some(meter) = self.meter() else { return };
        meter.speaks(self.way());
        let caller = self.known_caller();
        if caller.is_authenticated() {
            meter.shows(caller.token(), caller.name());
        }
    }

    /// Counts a request. Its key is recorded only if the caller's token is valid. Otherwise another
    /// caller on the same connection, as behind a proxy, could see that key in its own report.
    pub(crate) fn count(&self, activity: impl FnOnce() -> Activity) {
        let Some(meter) = self.meter() else { return };
        self.count_no_more();
        let is_known = self.known_caller().is_authenticated();
        meter.count(|| if is_known { activity() } else { Activity::named("refused") });
    }

    /// Records how long a request has taken. Not for requests that are meant to wait, such as locks.
    pub(super) fn finished(&self, activity: &Activity, began: Moment) {
        if let Some(meter) = self.meter() {
            meter.finished(activity, self.gateway.node_status.clock.now().since(began));
        }
    }

    /// Awaits a turn of a budget, and records the waiting time if the turn is not granted at once.
    /// The call's slot is lent meanwhile, so that a queue of slow calls holds up no other client.
    pub async fn waiting<T>(&self, turn: impl Future<Output = T>) -> T {
        let mut turn = pin!(turn);
        let mut wait = None;
        let mut lending = None;
        std::future::poll_fn(|context| {
            let polled = turn.as_mut().poll(context);
            if let (Poll::Pending, None, Some(meter)) = (&polled, &wait, self.meter()) {
                wait = Some(Wait { meter, began: Instant::now() });
            }
            if polled.is_pending() && lending.is_none() {
                lending = self.permits.lend_slot();
            }
            polled
        })
        .await
    }

    /// The connections that the caller may know of: all if it may read all keys, or else those of
    /// its own token.
    pub async fn scope(&self) -> Result<Scope, Failure> {
        match self.may(&Op::Lease(LeaseOp::List(0))).await {
            Ok(()) => Ok(Scope::All),
            Err(failure) if failure.code == ErrorCode::PermissionDenied => {
                self.token().map(|token| Scope::Token(token.get())).ok_or(failure)
            }
            Err(failure) => Err(failure),
        }
    }

    /// The connections that the caller may close. A refusal is written to the audit log as `what`.
    pub async fn scope_for_closing(&self, what: &str) -> Result<Scope, Failure> {
        if self.token().is_some() {
            self.catch_up().await?;
        }
        self.require(what, &[Need::Role(Role::Operator)]).await?;
        self.scope().await
    }
}

impl Gateway {
    /// The name of the token or user that has granted a lease, if it still exists.
    #[must_use]
    pub fn lease_owner(&self, lease: u64) -> Option<String> {
        self.state.read().lease_owner(lease).map(str::to_owned)
    }

    /// Reports on this node's clients. Returns `None` if the node is stopping.
    pub async fn top(&self, question: Question) -> Option<Top> {
        self.client_stats.survey(question, self.settings.queues.range_page).await
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if let (Some(operation), Some(meter)) = (self.metering.uncounted.get(), self.meter()) {
            self.identify();
            meter.count(|| Activity::named(operation));
        }
    }
}

/// Records the waiting time when it is dropped, so that a call that gives up is counted too.
struct Wait<'a> {
    meter: &'a Meter,
    began: Instant,
}

impl Drop for Wait<'_> {
    fn drop(&mut self) {
        self.meter.waited(self.began.elapsed());
    }
}
