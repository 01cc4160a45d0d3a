//! Answers the questions that visit many keys or changes, such as what takes the space. They read a
//! copy of the state on another thread, so that they hold up no other read or write.

use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{Failure, KeyRange, Range};
use quorate_state::kv::StateMachine;

use super::Client;
use crate::gateway::auth::caller::Caller;
use crate::runtime::tasks;
use quorate_core::replica::refusals::leaving;

/// The memory of a row of a report, without its key.
const ROW_BYTES: usize = 1 << 10;
/// How often a row has its key: as bytes, and as text and base64 both before and after encoding.
const KEY_COPIES: usize = 8;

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

impl Client {
    /// Runs `survey` on a state with every acknowledged write. `survey` must leave out everything
    /// that the caller's rights do not cover. It returns about `rows` rows, each with one of `keys`.
    pub async fn survey<T: Send + 'static>(
        &self,
        keys: KeyRange,
        rows: usize,
        survey: impl FnOnce(&StateMachine, &Asker) -> Result<T, Failure> + Send + 'static,
    ) -> Result<T, Failure> {
        self.gateway.node_status.shared.require_state()?;
        self.catch_up().await?;
        let data_bytes = self.gateway.node_status.shared.applied_summary().summary.state_bytes;
        let bytes = rows * (ROW_BYTES + KEY_COPIES * self.mean_key_bytes(&Range::of(keys)));
        let most = usize::try_from(data_bytes).unwrap_or(usize::MAX).saturating_mul(KEY_COPIES);
        self.reserve(bytes.min(most)).await?;
        self.take_large_read().await?;
        let thread = self.take(&self.gateway.budgets.readers, 1).await?;
        let asker = Asker::of(&*self.caller()?)?;
        let state = self.gateway.state.read().point_in_time();
        state.require_keys()?;
        let reading = tasks::spawn_blocking(move || (survey(&state, &asker), drop(thread)).0);
        reading.await.map_err(|_| leaving())?
    }
}
