//! Answers the questions that visit many keys or changes, such as what takes the space. They read a
//! copy of the state on another thread, so that they hold up no other read or write.

use quorate_protocol::wire::client::rights::Rights;
use quorate_protocol::wire::client::{Failure, KeyRange, Range};
use quorate_state::kv::StateMachine;

use super::Client;
use crate::runtime::tasks;
use quorate_core::replica::refusals::leaving;

/// The memory of a row of a report, without its key.
const ROW_BYTES: usize = 1 << 10;
/// How often a row has its key: as bytes, and as text and base64 both before and after encoding.
const KEY_COPIES: usize = 8;

impl Client {
    /// Runs `survey` on a state with every acknowledged write. `survey` must leave out everything
    /// that the caller's rights do not cover. It returns about `rows` rows, each with one of `keys`.
    pub async fn survey<T: Send + 'static>(
        &self,
        keys: KeyRange,
        rows: usize,
        survey: impl FnOnce(&StateMachine, &Rights) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        self.gateway.node_status.shared.require_state()?;
        self.catch_up().await?;
        let data_bytes = self.gateway.node_status.shared.applied_summary().summary.state_bytes;
        let bytes = rows * (ROW_BYTES + KEY_COPIES * self.mean_key_bytes(&Range::of(keys)));
        let most = usize::try_from(data_bytes).unwrap_or(usize::MAX).saturating_mul(KEY_COPIES);
        self.reserve(bytes.min(most)).await?;
        self.take_large_read().await?;
        let thread = self.take(&self.gateway.budgets.readers, 1).await?;
        let rights = self.caller()?.rights()?.clone();
        let state = self.gateway.state.read().point_in_time();
        state.require_keys()?;
        let reading = tasks::spawn_blocking(move || (survey(&state, &rights), drop(thread)).0);
        reading.await.map_err(|_| leaving())?
    }
}
