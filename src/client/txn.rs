//! A builder for transactions.

use std::time::Duration;

use quorate_protocol::wire::client::{
    Append, Compare, Delete, Expiring, Get, Increment, KeyRange, KeyValue, Op, Put, QueueAction,
    QueueOp, Range, Relation, Success, Target, Transaction,
};

use crate::store::copied;
use crate::ttl_keys::{expiring, millis};
use crate::unset_arguments::{self, Mistake};
use crate::{Expect, Held, Taken};

/// A transaction builder. Add conditions, then the operations to run if all conditions hold.
/// Operations after [`otherwise`](Self::otherwise) run if any condition fails. Without conditions,
/// the first branch always runs. A branch runs atomically.
///
/// ```
/// use quorate_client::{Relation, Txn};
///
/// let transfer = Txn::new()
///     .if_number("account/ann", Relation::Greater, 29)
///     .if_exists("account/bob")
///     .increment("account/ann", -30)
///     .increment("account/bob", 30)
///     .otherwise()
///     .get("account/ann");
/// ```
#[derive(Clone, Debug, Default)]
#[must_use = "a transaction does nothing until it is passed to `Client::transaction`"]
pub struct Txn {
    transaction: Transaction,
    otherwise: bool,
    /// The first argument that was refused. A builder cannot fail, so the call that sends it does.
    mistake: Option<Mistake>,
}

impl From<Transaction> for Txn {
    fn from(transaction: Transaction) -> Self {
        Self { transaction, ..Self::default() }
    }
}

/// A transaction with a refused argument becomes a put without a key, which every node refuses.
impl From<Txn> for Transaction {
    fn from(txn: Txn) -> Self {
        txn.checked().unwrap_or_else(|_| Txn::new().put("", "").transaction)
    }
}

impl From<Txn> for Op {
    fn from(txn: Txn) -> Self {
        Op::Transaction(txn.into())
    }
}

impl Txn {
    /// Creates an empty transaction.
    pub fn new() -> Self {
        Self::default()
    }

    pub(crate) fn checked(self) -> Result<Transaction, Mistake> {
        self.mistake.map_or(Ok(self.transaction), Err)
    }

    fn checked_op(self, op: Result<Op, Mistake>) -> Self {
        match op {
            Ok(op) => self.op(op),
            Err(mistake) => Self { mistake: self.mistake.or(Some(mistake)), ..self },
        }
    }

    /// A transaction whose condition is that the key matches `expect`.
    pub(crate) fn expecting(key: impl AsRef<[u8]>, expect: Expect) -> Self {
        match expect {
            Expect::Absent => Self::new().if_absent(key),
            Expect::Value(value) => Self::new().when(key, Relation::Equal, Target::Value(value)),
            Expect::ModRevision(revision) => Self::new().if_mod_revision(key, revision),
        }
    }

    /// Adds any condition on a key. [`Target::Value`] is for bytes, and
    /// [`if_number`](Self::if_number) for numbers.
    pub fn when(mut self, key: impl AsRef<[u8]>, relation: Relation, target: Target) -> Self {
        self.transaction.compare.push(Compare { key: copied(key), relation, target });
        self
    }

    /// Requires that the key has this value.
    pub fn if_value(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.when(key, Relation::Equal, Target::Value(copied(value)))
    }

    /// Requires that the key exists, and that its value has this relation to `number`. If the value
    /// is not a decimal integer, the transaction fails and writes nothing.
    pub fn if_number(self, key: impl AsRef<[u8]>, relation: Relation, number: i64) -> Self {
        self.when(key, relation, Target::Number(number))
    }

    /// Requires that the key was last written at this revision, or is absent if `revision` is 0.
    pub fn if_mod_revision(self, key: impl AsRef<[u8]>, revision: u64) -> Self {
        self.when(key, Relation::Equal, Target::ModRevision(revision))
    }

    /// Requires that the key exists.
    pub fn if_exists(self, key: impl AsRef<[u8]>) -> Self {
        self.when(key, Relation::Greater, Target::Version(0))
    }

    /// Requires that the key does not exist.
    pub fn if_absent(self, key: impl AsRef<[u8]>) -> Self {
        self.when(key, Relation::Equal, Target::Version(0))
    }

    /// Requires that a lock is still held. If it is not, the [`otherwise`](Self::otherwise) branch
    /// runs; use [`Held::guard`] to skip that branch too.
    pub fn if_held(self, held: &Held) -> Self {
        self.when(held.key(), Relation::Equal, Target::CreateRevision(held.fence()))
    }

    /// Starts the branch that runs if a condition fails.
    pub fn otherwise(self) -> Self {
        Self { otherwise: true, ..self }
    }

    /// Returns to the branch that runs if all conditions hold.
    pub(crate) fn on_success(self) -> Self {
        Self { otherwise: false, ..self }
    }

    /// Adds any operation that is allowed in a transaction.
    pub fn op(mut self, op: Op) -> Self {
        let Transaction { success, failure, .. } = &mut self.transaction;
        if self.otherwise { failure } else { success }.push(op);
        self
    }

    /// Sets a key.
    pub fn put(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.op(Op::Put(Put { key: copied(key), value: copied(value), ..Put::default() }))
    }

    /// Sets a key that is deleted when the lease ends. The transaction is refused if `lease` is 0.
    pub fn put_on(self, lease: u64, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.checked_op(unset_arguments::put_on(lease, copied(key), copied(value)))
    }

    /// Sets a key that is deleted after `ttl`.
    pub fn put_with_ttl(
        self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Self {
        let put = Put { key: copied(key), value: copied(value), ..Put::default() };
        self.op(expiring(Expiring::Put(put), ttl))
    }

    /// Gives a key a new time to live. The transaction fails with `not_found` if there is no such key.
    pub fn touch_with_ttl(self, key: impl AsRef<[u8]>, ttl: Duration) -> Self {
        self.op(Op::Touch { key: copied(key), ttl_ms: Some(millis(ttl)) })
    }

    /// Adds bytes at the end of a key's value.
    pub fn append(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.op(Op::Append(Append { key: copied(key), value: copied(value) }))
    }

    /// Adds to a decimal number.
    pub fn increment(self, key: impl AsRef<[u8]>, by: i64) -> Self {
        self.op(Op::Increment(Increment { key: copied(key), by }))
    }

    /// Adds to a decimal number, and makes it expire after `ttl` unless it expires already.
    pub fn increment_with_ttl(self, key: impl AsRef<[u8]>, by: i64, ttl: Duration) -> Self {
        self.op(expiring(Expiring::Increment(Increment { key: copied(key), by }), ttl))
    }

    /// Appends an item to a queue, which is a name or a `&`[`Queue`](crate::Queue).
    pub fn enqueue(self, queue: impl AsRef<str>, value: impl AsRef<[u8]>) -> Self {
        self.enqueue_after(queue, value, Duration::ZERO)
    }

    /// Like [`enqueue`](Self::enqueue), for an item that no worker takes before `delay` has passed.
    pub fn enqueue_after(
        self,
        queue: impl AsRef<str>,
        value: impl AsRef<[u8]>,
        delay: Duration,
    ) -> Self {
        let action = QueueAction::Put { value: copied(value), delay_ms: millis(delay) };
        self.op(QueueOp { queue: queue.as_ref().to_owned(), action }.into())
    }

    /// Removes a taken item. The transaction fails with `not_found` if its claim is lost. Drop the
    /// item afterwards. For a single item, [`Taken::acknowledge_with`] does both.
    pub fn acknowledge(self, item: &Taken) -> Self {
        self.op(item.acknowledgement())
    }

    /// Removes a key.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Self {
        self.op(Op::Delete(Delete { key: copied(key), ..Delete::default() }))
    }

    /// Removes the keys of a range. The transaction is refused if the prefix or a bound is empty.
    pub fn delete_range(self, keys: KeyRange) -> Self {
        self.checked_op(unset_arguments::delete_range(keys))
    }

    /// Removes the key `start` and all keys after it. The transaction is refused if `start` is empty.
    pub fn delete_from(self, start: impl AsRef<[u8]>) -> Self {
        self.checked_op(unset_arguments::delete_from(copied(start)))
    }

    /// Removes every key of the store.
    pub fn delete_everything(self) -> Self {
        self.op(unset_arguments::delete_everything())
    }

    /// Reads a key, as the operations before this one left it.
    pub fn get(self, key: impl AsRef<[u8]>) -> Self {
        self.op(Op::Get(Get { key: copied(key), ..Get::default() }))
    }

    /// Reads a range, as the operations before this one left it.
    pub fn range(self, keys: KeyRange) -> Self {
        self.op(Op::Range(Range::of(keys)))
    }

    /// Adds a nested transaction with its own conditions.
    pub fn transaction(self, inner: impl Into<Txn>) -> Self {
        self.checked_op(inner.into().checked().map(Op::Transaction))
    }
}

/// The result of `transaction`. The compiler warns if a program ignores it:
///
/// ```compile_fail
/// # #![deny(unused_must_use)]
/// # use quorate_client::{Client, Error, Txn};
/// # async fn example(client: &Client) -> Result<(), Error> {
/// client.transaction(Txn::new().if_absent("owner").put("owner", "ann")).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a false condition is not an error: check `succeeded`"]
pub struct Committed {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the transaction.
    pub index: u64,
    /// Whether all conditions held.
    pub succeeded: bool,
    /// The results of the executed operations, in order.
    pub results: Vec<Success>,
}

impl Committed {
    /// The entry read by the operation at `position`, if that was a `get` and the key existed.
    #[must_use]
    pub fn entry(&self, position: usize) -> Option<&KeyValue> {
        match self.results.get(position) {
            Some(Success::Get { entry, .. }) => entry.as_ref(),
            Some(_) | None => None,
        }
    }

    /// The result of the last operation, if that was a nested transaction.
    #[must_use]
    pub fn nested(&self) -> Option<Committed> {
        match self.results.last() {
            Some(Success::Transaction { revision, index, succeeded, results }) => {
                let succeeded = *succeeded;
                let results = results.clone();
                Some(Self { revision: *revision, index: *index, succeeded, results })
            }
            Some(_) | None => None,
        }
    }
}
