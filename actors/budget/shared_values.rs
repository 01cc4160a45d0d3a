//! Counts the long values that answers keep alive. Many answers may share one value, so it counts
//! once for each connection that has it, and once for the node.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use quorate_sync::Mutex;

use super::memory_pool::{Account, Purpose};

/// A value in memory, known by its address and its length.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SharedValue(usize, usize);

impl SharedValue {
    /// The value that has these very bytes. A copy is another value.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Self {
        Self(bytes.as_ptr().addr(), bytes.len())
    }
}

/// How often each value is held. Only answers with long values take its lock.
#[derive(Debug, Default)]
pub(super) struct Holders(Mutex<BTreeMap<SharedValue, usize>>);

impl Holders {
    /// Calls `count` with the size of the values that had no holder. That happens under the lock, so
    /// that no other thread subtracts them first.
    fn add(&self, values: &[SharedValue], count: impl FnOnce(u64)) {
        let mut holders = self.0.lock();
        let mut bytes = 0;
        for value in values {
            let holders = holders.entry(*value).or_default();
            bytes += if *holders == 0 { value.1 as u64 } else { 0 };
            *holders += 1;
        }
        count(bytes);
    }

    /// Calls `count` with the size of the values that have lost their last holder.
    fn remove(&self, values: &[SharedValue], count: impl FnOnce(u64)) {
        let mut holders = self.0.lock();
        let mut bytes = 0;
        for value in values {
            let Entry::Occupied(mut holders) = holders.entry(*value) else { continue };
            *holders.get_mut() -= 1;
            if *holders.get() == 0 {
                holders.remove();
                bytes += value.1 as u64;
            }
        }
        count(bytes);
    }
}

/// Values that count as replies of a connection until this is dropped.
#[derive(Debug)]
#[must_use]
pub struct SharedCharge {
    account: Arc<Account>,
    values: Vec<SharedValue>,
}

impl Account {
    /// Counts values until the result is dropped.
    pub fn share(self: &Arc<Self>, values: Vec<SharedValue>) -> SharedCharge {
        self.values.add(&values, |bytes| self.change_own(Purpose::Replies, 0, bytes));
        self.pool().values.add(&values, |bytes| self.pool().change(Purpose::Replies, 0, bytes));
        SharedCharge { account: Arc::clone(self), values }
    }
}

impl Drop for SharedCharge {
    fn drop(&mut self) {
        let Self { account, values } = self;
        account.values.remove(values, |bytes| account.change_own(Purpose::Replies, bytes, 0));
        account
            .pool()
            .values
            .remove(values, |bytes| account.pool().change(Purpose::Replies, bytes, 0));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::Pool;

    #[test]
    fn a_value_counts_once_for_each_connection_and_once_for_the_node() {
        let pool = Arc::new(Pool::default());
        let (one, other) = (Account::of(&pool), Account::of(&pool));
        let held = || (one.held(), other.held(), pool.held());
        let (value, copy) = (vec![7; 100], vec![7; 100]);
        let first = one.share(vec![SharedValue::of(&value); 2]);
        let second = one.share(vec![SharedValue::of(&value), SharedValue::of(&copy)]);
        let third = other.share(vec![SharedValue::of(&value)]);
        assert_eq!(held(), (200, 100, 200));
        drop(second);
        assert_eq!(held(), (100, 100, 100));
        drop(first);
        assert_eq!(held(), (0, 100, 100));
        drop(third);
        assert_eq!(held(), (0, 0, 0));
    }
}
