//! A semaphore that leaves a part for everybody.
//!
//! A connection gets more only while it holds less than is free. One greedy connection therefore
//! ends at half of the total and two at a third each, and a newcomer always finds something left
//! (the dynamic thresholds of Choudhury and Hahne, 1998). The connections of one token get at most
//! seven eighths together. Waiting tokens take turns, and so do the connections of each.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_core::wire::client::{ErrorCode, Failure};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::runtime::logging::Repeated;

/// A token gets more only while it holds less than this many times what is free.
const TOKEN_FACTOR: usize = 7;

/// Whose share a turn counts towards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Owner {
    /// The token's number. 0 stands for all callers without one, and has no share of its own.
    pub token: u64,
    /// The connection's number.
    pub connection: u64,
}

/// An amount that all threads of a node share.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    total: usize,
    most_waiting: usize,
    /// The key of config.toml that a refusal names.
    setting: &'static str,
    accounts: Mutex<Accounts>,
    refusals: Mutex<Repeated>,
}

/// A part of a budget, until it is dropped.
#[derive(Debug)]
#[must_use]
pub struct Turn {
    budget: Budget,
    owner: Owner,
    amount: usize,
}

#[derive(Debug, Default)]
struct Accounts {
    free: usize,
    waiting: usize,
    waiting_connections: usize,
    /// Each waits with its connections.
    tokens: HashMap<u64, Account<u64>>,
    connections: HashMap<Owner, Account<Waiter>>,
    /// The tokens that wait, in the order of their turns.
    turns: VecDeque<u64>,
}

#[derive(Debug)]
struct Account<T> {
    held: usize,
    waiting: VecDeque<T>,
}

/// An amount, and where its turn goes.
type Waiter = (usize, oneshot::Sender<Turn>);

impl Budget {
    /// Creates a budget of `total`, for which about `most_waiting` callers may wait.
    #[must_use]
    pub fn new(total: usize, most_waiting: usize, setting: &'static str) -> Self {
        let accounts = Mutex::new(Accounts { free: total, ..Accounts::default() });
        Self(Arc::new(Inner { total, most_waiting, setting, accounts, refusals: Mutex::default() }))
    }

    /// Waits for a turn. An amount above half of the total counts as half, so that it can get one.
    ///
    /// # Errors
    /// If too many callers wait, and this connection has its share of them.
    pub async fn take(&self, owner: Owner, amount: usize) -> Result<Turn, Failure> {
        let amount = amount.min(self.0.total.div_ceil(2));
        let turn = {
            let mut accounts = self.accounts();
            if accounts.take_now(owner, amount) {
                return Ok(Turn { budget: self.clone(), owner, amount });
            }
            accounts.join(owner, amount, self.0.most_waiting)
        };
        turn.ok_or_else(|| self.refusal())?.await.map_err(|_| self.refusal())
    }

    /// Like [`Self::take`], for a caller that has no deadline of its own.
    ///
    /// # Errors
    /// Also if `patience` runs out.
    pub async fn take_within(
        &self,
        patience: Option<Duration>,
        owner: Owner,
        amount: usize,
    ) -> Result<Turn, Failure> {
        let Some(patience) = patience else { return self.take(owner, amount).await };
        timeout(patience, self.take(owner, amount)).await.unwrap_or_else(|_| Err(self.refusal()))
    }

    /// Whether no turn is held, and no clone of this budget exists.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }

    /// The error for a caller that cannot wait. etcd's clients match the text of theirs, so the log
    /// names the setting too.
    pub fn refusal(&self) -> Failure {
        let setting = self.0.setting;
        if self.0.refusals.lock().unwrap_or_else(PoisonError::into_inner).is_due(setting) {
            log::warn!("client: a request was refused, because too many wait ({setting})");
        }
        let text =
            format!("too many requests wait ({setting}): nothing was done, retry after a pause");
        Failure::new(ErrorCode::Overloaded, text)
    }

    fn accounts(&self) -> MutexGuard<'_, Accounts> {
        self.0.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut accounts = self.budget.accounts();
        accounts.give_back(self.owner, self.amount);
        // Passing on only what was given back spares a search through all who wait.
        let mut granted = Vec::new();
        let mut left = self.amount;
        while left > 0
            && let Some((owner, (amount, to))) = accounts.next_waiter()
        {
            left = left.saturating_sub(amount);
            granted.push((to, Turn { budget: self.budget.clone(), owner, amount }));
        }
        // A turn that nobody receives is dropped, which takes the lock again.
        drop(accounts);
        granted.into_iter().for_each(|(to, turn)| drop(to.send(turn)));
    }
}

impl Accounts {
    fn take_now(&mut self, owner: Owner, amount: usize) -> bool {
        let waits = |it: &Account<Waiter>| it.waiting.back().is_some_and(|(_, to)| !to.is_closed());
        let is_next = !self.connections.get(&owner).is_some_and(waits);
        let fits = is_next && self.token_has_room(owner.token) && self.fits(owner, amount);
        if fits {
            self.hold(owner, amount);
        }
        fits
    }

    fn token_has_room(&self, token: u64) -> bool {
        let held = self.tokens.get(&token).map_or(0, |account| account.held);
        self.free > 0 && (token == 0 || held < self.free.saturating_mul(TOKEN_FACTOR))
    }

    fn fits(&self, owner: Owner, amount: usize) -> bool {
        let held = self.connections.get(&owner).map_or(0, |account| account.held);
        held + amount <= self.free
    }

    fn hold(&mut self, owner: Owner, amount: usize) {
        self.free -= amount;
        self.tokens.entry(owner.token).or_default().held += amount;
        self.connections.entry(owner).or_default().held += amount;
    }

    fn give_back(&mut self, owner: Owner, amount: usize) {
        self.free += amount;
        self.tokens.entry(owner.token).or_default().held -= amount;
        self.connections.entry(owner).or_default().held -= amount;
        self.forget_if_idle(owner);
    }

    fn forget_if_idle(&mut self, owner: Owner) {
        if self.connections.get(&owner).is_some_and(Account::is_idle) {
            self.connections.remove(&owner);
        }
        if self.tokens.get(&owner.token).is_some_and(Account::is_idle) {
            self.tokens.remove(&owner.token);
        }
    }

    /// Queues a caller, unless its connection has its share of a full queue.
    fn join(
        &mut self,
        owner: Owner,
        amount: usize,
        most: usize,
    ) -> Option<oneshot::Receiver<Turn>> {
        let queue = &mut self.connections.entry(owner).or_default().waiting;
        if queue.is_empty() {
            self.waiting_connections += 1;
            let connections = &mut self.tokens.entry(owner.token).or_default().waiting;
            if connections.is_empty() {
                self.turns.push_back(owner.token);
            }
            connections.push_back(owner.connection);
        } else if self.waiting >= most && queue.len() >= most / self.waiting_connections {
            // The place of a caller that has given up is free.
            queue.front().filter(|(_, to)| to.is_closed())?;
            queue.pop_front();
            self.waiting -= 1;
        }
        let (to, turn) = oneshot::channel();
        queue.push_back((amount, to));
        self.waiting += 1;
        Some(turn)
    }

    /// Gives the next caller that may have its amount that amount.
    fn next_waiter(&mut self) -> Option<(Owner, Waiter)> {
        for _ in 0..self.turns.len() {
            let token = self.turns.pop_front()?;
            let found = if self.token_has_room(token) { self.next_of(token) } else { None };
            if self.tokens.get(&token).is_some_and(|account| !account.waiting.is_empty()) {
                self.turns.push_back(token);
            }
            if found.is_some() {
                return found;
            }
        }
        None
    }

    fn next_of(&mut self, token: u64) -> Option<(Owner, Waiter)> {
        for _ in 0..self.tokens.get(&token)?.waiting.len() {
            let connection = self.tokens.get_mut(&token)?.waiting.pop_front()?;
            let owner = Owner { token, connection };
            let found = self.first_if_it_fits(owner);
            if self.connections.get(&owner).is_some_and(|account| !account.waiting.is_empty()) {
                self.tokens.entry(token).or_default().waiting.push_back(connection);
            } else {
                self.waiting_connections -= 1;
                self.forget_if_idle(owner);
            }
            if let Some(waiter) = found {
                return Some((owner, waiter));
            }
        }
        None
    }

    fn first_if_it_fits(&mut self, owner: Owner) -> Option<Waiter> {
        loop {
            let (amount, to) = self.connections.get(&owner)?.waiting.front()?;
            let has_left = to.is_closed();
            if !has_left && !self.fits(owner, *amount) {
                return None;
            }
            let waiter = self.connections.get_mut(&owner)?.waiting.pop_front()?;
            self.waiting -= 1;
            if !has_left {
                self.hold(owner, waiter.0);
                return Some(waiter);
            }
        }
    }
}

impl<T> Account<T> {
    fn is_idle(&self) -> bool {
        self.held == 0 && self.waiting.is_empty()
    }
}

impl<T> Default for Account<T> {
    fn default() -> Self {
        Self { held: 0, waiting: VecDeque::new() }
    }
}
