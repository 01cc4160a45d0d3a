//! Payments that cannot overdraw a balance, in one request.
//!
//! Conditions compare bytes, so they cannot ask whether a number is large enough. But a negative number
//! sorts before `"0"`, and a nested condition sees the writes before it. So a payment subtracts the
//! amount, and adds it again if the rest is negative.

use quorate_protocol::wire::client::{ErrorCode, Op, Relation, Success, Target, Transaction};

use crate::{Committed, Error, Store, Txn, results};

/// The result of [`Store::spend`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a payment that is refused is not an error: check `succeeded`"]
#[non_exhaustive]
pub struct Spent {
    /// Whether the amount was paid.
    pub succeeded: bool,
    /// Whether nothing was paid only because the balance did not suffice.
    pub is_short: bool,
    /// The store's revision afterwards.
    pub revision: u64,
    /// The results of the caller's operations that ran, in order.
    pub results: Vec<Success>,
}

impl Store {
    /// Subtracts `amount` from the decimal number at `key` and runs `txn`, both only if the number is at
    /// least `amount` and the conditions of `txn` hold. It is one request, however many clients pay from
    /// the same key. A missing key pays nothing.
    ///
    /// ```no_run
    /// # use quorate_client::{Error, Store, Txn};
    /// # async fn example(store: &Store) -> Result<(), Error> {
    /// let once = Txn::new().if_absent("payment/17").put("payment/17", "");
    /// let spent = store.spend("account/ann", 50, once.increment("account/bob", 50)).await?;
    /// println!("paid: {}, too little money: {}", spent.succeeded, spent.is_short);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// The operations after [`Txn::otherwise`] run if a condition of `txn` fails. If only the balance is
    /// short, none of `txn` runs, but watchers see the key written twice in one revision.
    ///
    /// # Errors
    /// See [`Client::transaction`](crate::Client::transaction). `bad_request` if `amount` is negative, or
    /// the value is not a number. After an unknown outcome, `succeeded` in the result of
    /// [`Client::resolve`](crate::Client::resolve) says whether the amount was paid.
    pub async fn spend(
        &self,
        key: impl AsRef<[u8]>,
        amount: i64,
        txn: Txn,
    ) -> Result<Spent, Error> {
        if amount < 0 {
            let text = format!("spend: the amount is {amount}, and must not be negative");
            return Err(Error::refused(ErrorCode::BadRequest, &text));
        }
        let client = self.client();
        let outcome = client.call(payment(key.as_ref(), amount, txn.checked()?), None).await;
        Ok(spent(&results::committed(client.resolved_by(as_transaction, outcome)?)))
    }
}

fn payment(key: &[u8], amount: i64, own: Transaction) -> Op {
    let Transaction { compare, success, failure } = own;
    let is_overdrawn = Txn::new().when(key, Relation::Less, Target::Value("0".into()));
    let check = Transaction { failure: success, ..is_overdrawn.increment(key, amount).into() };
    let refusal = Transaction { compare: compare.clone(), success: Vec::new(), failure };
    let pay = Txn::new().if_exists(key).increment(key, -amount).transaction(check);
    let mut whole = Transaction::from(pay.otherwise().transaction(refusal));
    whole.compare.splice(..0, compare);
    Op::Transaction(whole)
}

fn spent(whole: &Committed) -> Spent {
    // In both branches, the nested transaction succeeds exactly if the money is lacking.
    let Committed { succeeded: is_short, results, .. } =
        whole.nested().expect("both branches nest");
    let results = if is_short { Vec::new() } else { results };
    Spent { succeeded: whole.succeeded && !is_short, is_short, revision: whole.revision, results }
}

fn as_transaction(whole: Success) -> Success {
    let whole = results::committed(whole);
    let Spent { succeeded, revision, results, .. } = spent(&whole);
    Success::Transaction { revision, index: whole.index, succeeded, results }
}
