//! What the store offers beyond single keys: transactions, watches and locks.

mod locks;
mod transactions;
mod watches;
