//! Decides who gets a part of a budget, and who is next.
//!
//! A connection gets more only while it holds less than is free. So one greedy connection can take
//! at most half of the total, and two can take a third each, which leaves room for a newcomer (the
//! dynamic thresholds of Choudhury and Hahne, 1998). A large amount is granted only if at least the
//! same amount stays free. The connections of one token have [its
//! share](quorate_state::fair_shares). Waiting tokens take turns, and so do the connections of each
//! token.
//!
//! Many connections can still take everything, and keep it while their calls wait for something
//! slow. So a call that waits *lends* its turn. Only a connection that holds nothing may borrow, so
//! each connection adds at most one call to the total.

use std::collections::{HashMap, HashSet, VecDeque};

use quorate_state::fair_shares::{Shareholder, may_take};
use tokio::sync::oneshot;

/// The token and the connection that a turn is charged to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Owner {
    /// The token, or what stands in for it.
    pub holder: Shareholder,
    /// The connection's number.
    pub connection: u64,
}

/// What a caller was granted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Grant {
    /// This much of the total.
    Part(usize),
    /// One of the turns that are lent.
    Loan,
}

impl Grant {
    pub(super) fn amount(self) -> usize {
        match self {
            Self::Part(amount) => amount,
            Self::Loan => 1,
        }
    }
}

/// Who holds how much, and who waits. A waiter receives a `T` when it is its turn.
#[derive(Debug)]
pub(super) struct Accounts<T> {
    free: usize,
    /// How many turns are lent. A lender may go on before its borrower ends.
    pub(super) lent: usize,
    borrowers: HashSet<Owner>,
    waiting: usize,
    waiting_connections: usize,
    /// Each token's account, with its waiting connections.
    tokens: HashMap<Shareholder, Account<u64>>,
    connections: HashMap<Owner, Account<Waiter<T>>>,
    /// The tokens that wait, in the order of their turns.
    turns: VecDeque<Shareholder>,
}

#[derive(Debug)]
struct Account<T> {
    held: usize,
    waiting: VecDeque<T>,
}

/// The requested amount, and the channel that receives the turn.
type Waiter<T> = (usize, oneshot::Sender<T>);
/// The same, once the caller's wait is over.
type Granted<T> = (Grant, oneshot::Sender<T>);

impl<T> Accounts<T> {
    pub(super) fn of(total: usize) -> Self {
        Self {
            free: total,
            lent: 0,
            borrowers: HashSet::new(),
            waiting: 0,
            waiting_connections: 0,
            tokens: HashMap::new(),
            connections: HashMap::new(),
            turns: VecDeque::new(),
        }
    }

    pub(super) fn take_now(&mut self, owner: Owner, amount: usize) -> Option<Grant> {
        let waits =
            |it: &Account<Waiter<T>>| it.waiting.back().is_some_and(|(_, to)| !to.is_closed());
        if self.connections.get(&owner).is_some_and(waits) {
            return None;
        }
        self.grant(owner, amount)
    }

    /// Grants a part of the total if the owner may have one, or else a loan.
    fn grant(&mut self, owner: Owner, amount: usize) -> Option<Grant> {
        let held = self.connections.get(&owner).map_or(0, |account| account.held);
        let fits = held + amount <= self.free && (amount == 1 || 2 * amount <= self.free);
        if fits && self.token_has_room(owner.holder) {
            self.hold(owner, amount);
            return Some(Grant::Part(amount));
        }
        let borrows = held == 0 && amount == 1 && self.has_loan() && self.borrowers.insert(owner);
        borrows.then_some(Grant::Loan)
    }

    fn has_loan(&self) -> bool {
        self.borrowers.len() < self.lent
    }

    fn token_has_room(&self, token: Shareholder) -> bool {
        let held = self.tokens.get(&token).map_or(0, |account| account.held);
        may_take(token, held as u64, self.free as u64)
    }

    fn hold(&mut self, owner: Owner, amount: usize) {
        self.free -= amount;
        self.tokens.entry(owner.holder).or_default().held += amount;
        self.connections.entry(owner).or_default().held += amount;
    }

    pub(super) fn give_back(&mut self, owner: Owner, grant: Grant) {
        let Grant::Part(amount) = grant else {
            self.borrowers.remove(&owner);
            return;
        };
        self.free += amount;
        self.tokens.entry(owner.holder).or_default().held -= amount;
        self.connections.entry(owner).or_default().held -= amount;
        self.forget_if_idle(owner);
    }

    fn forget_if_idle(&mut self, owner: Owner) {
        if self.connections.get(&owner).is_some_and(Account::is_idle) {
            self.connections.remove(&owner);
        }
        if self.tokens.get(&owner.holder).is_some_and(Account::is_idle) {
            self.tokens.remove(&owner.holder);
        }
    }

    /// Queues a caller, unless the queue is full and its connection already has its share of it.
    pub(super) fn join(
        &mut self,
        owner: Owner,
        amount: usize,
        most: usize,
    ) -> Option<oneshot::Receiver<T>> {
        let queue = &mut self.connections.entry(owner).or_default().waiting;
        if queue.is_empty() {
            self.waiting_connections += 1;
            let connections = &mut self.tokens.entry(owner.holder).or_default().waiting;
            if connections.is_empty() {
                self.turns.push_back(owner.holder);
            }
            connections.push_back(owner.connection);
        } else if self.waiting >= most && queue.len() >= most / self.waiting_connections {
            // A caller that has given up waiting no longer needs its place in the queue.
            queue.front().filter(|(_, to)| to.is_closed())?;
            queue.pop_front();
            self.waiting -= 1;
        }
        let (to, turn) = oneshot::channel();
        queue.push_back((amount, to));
        self.waiting += 1;
        Some(turn)
    }

    /// Finds the next waiting caller that may have its amount, and grants it.
    pub(super) fn next_waiter(&mut self) -> Option<(Owner, Granted<T>)> {
        for _ in 0..self.turns.len() {
            let token = self.turns.pop_front()?;
            let may_fit = self.token_has_room(token) || self.has_loan();
            let found = if may_fit { self.next_of(token) } else { None };
            if self.tokens.get(&token).is_some_and(|account| !account.waiting.is_empty()) {
                self.turns.push_back(token);
            }
            if found.is_some() {
                return found;
            }
        }
        None
    }

    fn next_of(&mut self, token: Shareholder) -> Option<(Owner, Granted<T>)> {
        for _ in 0..self.tokens.get(&token)?.waiting.len() {
            let connection = self.tokens.get_mut(&token)?.waiting.pop_front()?;
            let owner = Owner { holder: token, connection };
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

    fn first_if_it_fits(&mut self, owner: Owner) -> Option<Granted<T>> {
        loop {
            let (amount, to) = self.connections.get(&owner)?.waiting.front()?;
            let grant = if to.is_closed() { None } else { Some(self.grant(owner, *amount)?) };
            let (_, to) = self.connections.get_mut(&owner)?.waiting.pop_front()?;
            self.waiting -= 1;
            if let Some(grant) = grant {
                return Some((grant, to));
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
