//! Answers the questions that visit many keys or changes, such as what takes the space. They read a
//! copy of the state on another thread, so that they hold up no other read or write.

use quorate_protocol::wire::client::Failure;
use quorate_protocol::wire::client::rights::Rights;
use quorate_state::kv::StateMachine;

use super::Client;
use crate::runtime::tasks;
use quorate_core::replica::refusals::leaving;

impl Client {
    /// Runs `survey` on a state with every acknowledged write. `survey` must leave out everything
    /// that the caller's rights do not cover.
    pub async fn survey<T: Send + 'static>(
        &self,
        survey: impl FnOnce(&StateMachine, &Rights) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        self.gateway.view.shared.require_state()?;
        self.catch_up().await?;
        self.take_large_read().await?;
        let thread = self.take(&self.gateway.budgets.readers, 1).await?;
        let rights = self.caller()?.rights()?.clone();
        let state = self.gateway.view.state.read().point_in_time();
        state.require_keys()?;
        let reading = tasks::spawn_blocking(move || (survey(&state, &rights), drop(thread)).0);
        reading.await.map_err(|_| leaving())?
    }
}
