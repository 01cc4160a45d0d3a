//! A semaphore that no single client can use up.

use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_sync::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::fair_queue::{Accounts, Grant, Owner};
use crate::runtime::logging::Repeated;

/// An amount that all threads of a node share.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    /// Larger amounts are counted as this amount, so that they can still get a turn.
    largest: usize,
    most_waiting: usize,
    /// The key of config.toml that a refusal names.
    setting: &'static str,
    accounts: Mutex<Accounts<Turn>>,
    refusals: Repeated,
}

/// A part of a budget, which is held until this value is dropped.
#[derive(Debug)]
#[must_use]
pub struct Turn {
    budget: Budget,
    owner: Owner,
    grant: Grant,
}

/// A turn is lent until this value is dropped.
#[derive(Debug)]
#[must_use]
pub(crate) struct Lending(Budget);

impl Budget {
    /// Creates a budget of `total`, for which about `most_waiting` callers may wait.
    #[must_use]
    pub fn new(total: usize, most_waiting: usize, setting: &'static str) -> Self {
        let largest = total.div_ceil(4);
        let accounts = Mutex::new(Accounts::of(total));
        let refusals = Repeated::default();
        Self(Arc::new(Inner { largest, most_waiting, setting, accounts, refusals }))
    }

    fn turn(&self, owner: Owner, grant: Grant) -> Turn {
        Turn { budget: self.clone(), owner, grant }
    }

    /// Waits for a turn. A large amount is capped at a quarter of the total, so that it always fits.
    ///
    /// # Errors
    /// If too many callers wait, and this connection has its share of them.
    pub async fn take(&self, owner: Owner, amount: usize) -> Result<Turn, Failure> {
        let amount = self.counted(amount);
        let turn = {
            let mut accounts = self.accounts();
            if let Some(grant) = accounts.take_now(owner, amount) {
                return Ok(self.turn(owner, grant));
            }
            accounts.join(owner, amount, self.0.most_waiting)
        };
        turn.ok_or_else(|| self.refusal())?.await.map_err(|_| self.refusal())
    }

    /// A turn, if there is one without waiting.
    pub(crate) fn take_now(&self, owner: Owner, amount: usize) -> Option<Turn> {
        let amount = self.counted(amount);
        let grant = self.accounts().take_now(owner, amount)?;
        Some(self.turn(owner, grant))
    }

    fn counted(&self, amount: usize) -> usize {
        amount.min(self.0.largest)
    }

    /// Like [`Self::take`], for a caller that has no deadline of its own.
    ///
    /// # Errors
    /// Also if `max_wait` runs out.
    pub async fn take_within(
        &self,
        max_wait: Option<Duration>,
        owner: Owner,
        amount: usize,
    ) -> Result<Turn, Failure> {
        let Some(max_wait) = max_wait else { return self.take(owner, amount).await };
        timeout(max_wait, self.take(owner, amount)).await.unwrap_or_else(|_| Err(self.refusal()))
    }

    /// Whether no turn is held, and no clone of this budget exists.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// The error for a caller that cannot wait. The log names the setting too, because etcd's
    /// clients must get etcd's exact error text, which cannot name it.
    pub fn refusal(&self) -> Failure {
        let setting = self.0.setting;
        if self.0.refusals.is_due(setting) {
            log::warn!("client: a request was refused, because too many are waiting ({setting})");
        }
        self.overloaded()
    }

    pub(crate) fn overloaded(&self) -> Failure {
        let setting = self.0.setting;
        let text = format!(
            "too many requests are waiting ({setting}): nothing was done, retry after a pause"
        );
        Failure::new(ErrorCode::Overloaded, text)
    }

    fn accounts(&self) -> MutexGuard<'_, Accounts<Turn>> {
        self.0.accounts.lock()
    }

    /// Passes on only the amount that has become available, which avoids a search through all waiters.
    fn pass_on(&self, mut accounts: MutexGuard<'_, Accounts<Turn>>, mut amount: usize) {
        let mut granted = Vec::new();
        while amount > 0
            && let Some((owner, (grant, to))) = accounts.next_waiter()
        {
            amount = amount.saturating_sub(grant.amount());
            granted.push((to, self.turn(owner, grant)));
        }
        // Unlock first: a turn that nobody receives is dropped, and that takes the lock again.
        drop(accounts);
        granted.into_iter().for_each(|(to, turn)| drop(to.send(turn)));
    }
}

impl Turn {
    /// Lets a connection that holds nothing run one call, while this turn's call waits.
    pub(crate) fn lend(&self) -> Lending {
        let mut accounts = self.budget.accounts();
        accounts.lent += 1;
        self.budget.pass_on(accounts, 1);
        Lending(self.budget.clone())
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut accounts = self.budget.accounts();
        accounts.give_back(self.owner, self.grant);
        self.budget.pass_on(accounts, self.grant.amount());
    }
}

impl Drop for Lending {
    fn drop(&mut self) {
        self.0.accounts().lent -= 1;
    }
}
