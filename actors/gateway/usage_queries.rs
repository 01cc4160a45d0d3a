//! Answers the questions that visit many keys or changes, such as what takes the space. They read a
//! copy of the state on another thread, so that they hold up no other read or write.

use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{Failure, QueueCounts};
use quorate_state::kv::StateMachine;

use super::{Client, Gateway};
use crate::gateway::auth::caller::Caller;
use crate::runtime::tasks;
use quorate_core::replica::refusals::leaving;

/// The caller of a survey.
pub struct Asker {
    name: String,
    /// What it may read.
    pub rights: Rights,
}

impl Asker {
    fn of(caller: &Caller) -> Result<Self, Failure> {
        Ok(Self { name: caller.name().to_owned(), rights: caller.rights()?.clone() })
    }

    /// Checks that the caller has a right.
    ///
    /// # Errors
    /// `permission_denied`, naming the caller and the right.
    pub fn require(&self, need: Need) -> Result<(), Failure> {
        self.rights.check(&self.name, || vec![need])
    }
}

impl Gateway {
    /// Passes the counts of all queues to `count`, which must be quick. Does nothing if the state is busy.
    pub fn with_queues(&self, count: impl FnOnce(&mut dyn Iterator<Item = QueueCounts>)) {
        if let Some(state) = self.state.read_soon() {
            count(&mut state.queues());
        }
    }
}

impl Client {
    /// Runs `survey` on a state with every acknowledged write, and returns its report once the
    /// connection has room for that. `survey` must limit the report's size, and leave out everything
    /// that the caller's rights do not cover.
    pub async fn survey(
        &self,
        survey: impl Fn(&StateMachine, &Asker) -> Result<Vec<u8>, Failure> + Clone + Send + 'static,
    ) -> Result<Vec<u8>, Failure> {
        self.gateway.node_status.shared.require_state()?;
        self.catch_up().await?;
        let report = self.survey_copy(survey.clone()).await?;
        let bytes = report.len();
        if self.reserve_now(bytes) {
            return Ok(report);
        }
        // Any number of calls may wait, so they must hold nothing.
        drop(report);
        self.reserve(bytes).await?;
        self.survey_copy(survey).await
    }

    /// Runs `inspect`, whose result must be small, on a state that has the revision `since`. Without
    /// one, the state has every acknowledged write.
    pub async fn inspect<T: Send + 'static>(
        &self,
        since: Option<u64>,
        inspect: impl FnOnce(&StateMachine, &Asker) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        self.gateway.node_status.shared.require_state()?;
        if since.is_none_or(|revision| revision > self.gateway.applied_revision()) {
            self.catch_up().await?;
        }
        self.survey_copy(inspect).await
    }

    async fn survey_copy<T: Send + 'static>(
        &self,
        survey: impl FnOnce(&StateMachine, &Asker) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        let thread = self.take(&self.gateway.budgets.readers, 1).await?;
        let asker = Asker::of(&*self.caller()?)?;
        let state = self.gateway.state.read().point_in_time();
        state.require_keys()?;
        let reading = tasks::spawn_blocking(move || (survey(&state, &asker), drop(thread)).0);
        reading.await.map_err(|_| leaving())?
    }
}
