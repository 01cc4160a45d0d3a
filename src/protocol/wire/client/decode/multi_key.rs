//! The arguments of operations on several keys.

use bytes::Bytes;

use super::arguments::{Arguments, Raw, echo, given, int, known, mistyped, uint};
use super::{bad, operation, scan};
use crate::wire::client::{
    Compare, Consistency, DeleteRange, ErrorCode, Expiring, Failure, KeyRange, MAX_DEPTH, Op,
    Range, Relation, Target, Transaction, argument_names,
};
use crate::wire::scan::{Reader, Token};

impl<'a> Arguments<'a, '_> {
    pub(super) fn range(&mut self) -> Result<Op, Failure> {
        let [start, end, prefix, limit, reverse, keys_only, count_only, rest @ ..] =
            self.pick(argument_names::RANGE)?;
        let [consistency, revision, min_revision, max_age_ms] = rest;
        let keys = self.keys(start, end, prefix)?;
        let revision = uint(self.op, "revision", revision)?;
        let (consistency, min_revision, max_age_ms) =
            self.freshness(consistency, min_revision, max_age_ms)?;
        Ok(Op::Range(Range {
            keys,
            limit: uint(self.op, "limit", limit)?,
            reverse: self.flag("reverse", reverse)?,
            keys_only: self.flag("keys_only", keys_only)?,
            count_only: self.flag("count_only", count_only)?,
            consistency,
            revision,
            min_revision,
            max_age_ms,
        }))
    }

    pub(super) fn delete_range(&mut self) -> Result<Op, Failure> {
        let [start, end, prefix, previous] = self.pick(argument_names::DELETE_RANGE)?;
        let keys = self.keys(start, end, prefix)?;
        let return_previous = self.flag("return_previous", previous)?;
        Ok(Op::DeleteRange(DeleteRange { keys, return_previous }))
    }

    /// Decodes a key range. `start` or `prefix` is required, so that a typo cannot select all keys.
    fn keys(&self, start: Raw<'a>, end: Raw<'a>, prefix: Raw<'a>) -> Result<KeyRange, Failure> {
        let op = self.op;
        let is_given = |raw| given(raw).is_some();
        match (is_given(start), is_given(end), is_given(prefix)) {
            (true, _, false) => {
                let end = if is_given(end) { self.border("end", end)? } else { Bytes::new() };
                Ok(KeyRange::Between { start: self.border("start", start)?, end })
            }
            (false, false, true) => Ok(KeyRange::Prefix(self.border("prefix", prefix)?)),
            (false, _, false) => Err(bad(format!("{op}: `start` or `prefix` is missing"))),
            (_, _, true) => {
                Err(bad(format!("{op}: `prefix` cannot be combined with `start` or `end`")))
            }
        }
    }

    /// Decodes a range bound. It may be one byte longer than a key, so that a page can start after
    /// a key of maximum length.
    fn border(&self, name: &str, raw: Raw<'a>) -> Result<Bytes, Failure> {
        let bytes = self.bytes(name, raw)?;
        self.bounded(name, bytes, self.limits.key_bytes.saturating_add(1))
    }

    pub(super) fn transaction(&mut self) -> Result<Op, Failure> {
        let [compare, success, failure] = self.pick(argument_names::TRANSACTION)?;
        let compare = self.list("compare", compare, Self::compare)?;
        let success = self.list("success", success, Self::nested)?;
        let failure = self.list("failure", failure, Self::nested)?;
        for (name, ops) in [("success", &success), ("failure", &failure)] {
            self.few(name, Transaction::count(ops))?;
        }
        Ok(Op::Transaction(Transaction { compare, success, failure }))
    }

    /// Decodes a list. An absent or nil argument gives an empty list.
    fn list<T>(
        &self,
        name: &str,
        raw: Raw<'a>,
        read: impl Fn(&Self, &'a [u8]) -> Result<T, Failure>,
    ) -> Result<Vec<T>, Failure> {
        let count = match given(raw) {
            None => return Ok(Vec::new()),
            Some(Token::Array(count)) => count,
            Some(token) => return Err(mistyped(self.op, name, "an array", token.kind())),
        };
        self.few(name, count as u64)?;
        let mut reader = Reader::new(raw.unwrap_or_default());
        reader.token().map_err(scan)?;
        let element = |place: usize| {
            let raw = reader.raw(MAX_DEPTH).map_err(scan)?;
            read(self, raw).map_err(|failure| {
                let message = format!("{}: {name}[{place}]: {}", self.op, failure.message);
                Failure { message, ..failure }
            })
        };
        (0..count).map(element).collect()
    }

    fn few(&self, name: &str, count: u64) -> Result<(), Failure> {
        let limit = self.limits.txn_ops;
        if count <= limit {
            return Ok(());
        }
        let message = format!(
            "{}: `{name}` has {count} elements including nested ones, the limit is {limit}",
            self.op
        );
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// An operation of a transaction.
    fn nested(&self, raw: &'a [u8]) -> Result<Op, Failure> {
        let op = operation(&mut Reader::new(raw), self.frame, self.limits)?;
        let (consistency, revision) = match &op {
            Op::Get(get) => (get.consistency, get.revision),
            Op::Range(range) => (range.consistency, range.revision),
            Op::Put(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::Increment(_)
            | Op::DeleteRange(_)
            | Op::Expiring { write: Expiring::Put(_) | Expiring::Increment(_), .. }
            | Op::Touch { .. }
            | Op::Queue(_)
            | Op::Transaction(_) => (Consistency::default(), 0),
            Op::CompareAndSwap(_) | Op::Expiring { write: Expiring::CompareAndSwap(_), .. } => {
                let text =
                    "compare_and_swap: within a transaction, use a nested transaction instead";
                return Err(bad(text.to_owned()));
            }
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Lease(_)
            | Op::Ttl { .. }
            | Op::Queues(_)
            | Op::QueueItems(_)
            | Op::Resolve { .. }
            | Op::Compact { .. }
            | Op::Status
            | Op::Members
            | Op::Tokens
            | Op::Access(_)
            | Op::Admin(_)
            | Op::Watch(_) => {
                return Err(bad(format!("{} cannot be a part of a transaction", op.name())));
            }
        };
        let left_out =
            if consistency != Consistency::default() { "consistency" } else { "revision" };
        if consistency == Consistency::default() && revision == 0 {
            return Ok(op);
        }
        let name = op.name();
        Err(bad(format!("{name}: a transaction reads its own state: leave `{left_out}` out")))
    }

    /// Decodes a comparison. Its operand is in the field named after the target, or else in
    /// `value`.
    fn compare(&self, raw: &'a [u8]) -> Result<Compare, Failure> {
        let mut reader = Reader::new(raw);
        let token = reader.token().map_err(scan)?;
        let Token::Map(pairs) = token else {
            return Err(bad(format!("a comparison must be a map, not {}", token.kind())));
        };
        let [key, op, name, given @ ..] =
            known("a comparison", &mut reader, pairs, argument_names::COMPARE)?;
        let key = self.key(key)?;
        let relation = self.word("op", op, Relation::ALL, Relation::as_str)?;
        let place = self.word("target", name, [0, 1, 2, 3, 4, 5], |place| {
            Target::NAMES.get(place).copied().unwrap_or_default()
        })?;
        let [value, ..] = given;
        let operand = given.get(place).copied().flatten().or(value);
        let name = Target::NAMES.get(place).copied().unwrap_or_default();
        let missing = || bad(format!("`{name}` is missing"));
        let number = || match operand {
            None => Err(missing()),
            Some(_) => uint("a comparison", name, operand),
        };
        let target = match place {
            0 => Target::Value(self.value("value", operand)?),
            1 => Target::Version(number()?),
            2 => Target::CreateRevision(number()?),
            3 => Target::ModRevision(number()?),
            4 => Target::Lease(number()?),
            _ => Target::Number(int("a comparison", name, operand)?.ok_or_else(missing)?),
        };
        Ok(Compare { key, relation, target })
    }

    /// Decodes a string that must name one of the `known` choices.
    pub(super) fn word<T: Copy, const N: usize>(
        &self,
        name: &str,
        raw: Raw<'a>,
        known: [T; N],
        word: impl Fn(T) -> &'static str,
    ) -> Result<T, Failure> {
        let text = self.text(name, raw)?.unwrap_or_default();
        known.into_iter().find(|known| word(*known) == text).ok_or_else(|| {
            let words = known.map(|known| format!("\"{}\"", word(known))).join(", ");
            bad(format!("`{name}` must be one of {words}, not \"{}\"", echo(text.as_bytes())))
        })
    }
}
