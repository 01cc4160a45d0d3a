//! Drawn calls with all their options, against a naive model of etcd that keeps every revision.

use std::cell::RefCell;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use quorate_draw::{Coverage, Draw, cases, variants};
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::{Limits, OpResult};
use quorate_state::kv::{Command, ReadOp, StateMachine, WriteOp};

use crate::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, DeleteRangeResponse, KeyValue,
    PutRequest, PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp,
    SortOrder, SortTarget, TxnRequest, TxnResponse,
};
use crate::{Error, Store, kv};

/// The leases that exist.
const LEASES: [i64; 2] = [7, 8];

/// Draws requests for a store at a revision.
struct Requests<'a> {
    draw: &'a mut Draw,
    revision: i64,
}

impl Requests<'_> {
    fn key(&mut self) -> Bytes {
        self.draw.pick(&["a", "a\0", "a/", "a/1", "a0", "b"]).into()
    }

    fn value(&mut self) -> Bytes {
        self.draw.pick(&["", "1", "10", "2"]).into()
    }

    fn range_end(&mut self) -> Bytes {
        let key = self.key();
        self.draw.pick(&[Bytes::new(), "\0".into(), "c".into(), key])
    }

    /// A revision, mostly a recent one. It may be the next, which does not exist yet.
    fn revision(&mut self) -> i64 {
        (self.revision + self.draw.pick(&[1, 0, 0, -1, -1, -2, -3, -5, -9])).max(1)
    }

    fn rarely_a_revision(&mut self) -> i64 {
        if self.draw.one_in(6) { self.revision() } else { 0 }
    }

    fn range(&mut self) -> RangeRequest {
        RangeRequest {
            key: if self.draw.flag() { self.key() } else { "\0".into() },
            range_end: self.range_end(),
            limit: self.draw.pick(&[0, 0, 1, 2, 3, -1]),
            revision: self.rarely_a_revision(),
            sort_order: self.draw.pick(&[0, 1, 2]),
            sort_target: self.draw.pick(&[0, 1, 2, 3, 4]),
            serializable: self.draw.flag(),
            keys_only: self.draw.one_in(3),
            count_only: self.draw.one_in(8),
            min_mod_revision: self.rarely_a_revision(),
            max_mod_revision: self.rarely_a_revision(),
            min_create_revision: self.rarely_a_revision(),
            max_create_revision: self.rarely_a_revision(),
        }
    }

    fn put(&mut self) -> PutRequest {
        let (ignore_value, ignore_lease) = (self.draw.one_in(8), self.draw.one_in(8));
        PutRequest {
            key: self.key(),
            value: if ignore_value { Bytes::new() } else { self.value() },
            lease: if ignore_lease { 0 } else { self.draw.pick(&[0, 0, 0, 0, 7, 7, 8, 8, 9]) },
            prev_kv: self.draw.flag(),
            ignore_value,
            ignore_lease,
        }
    }

    fn compare(&mut self) -> Compare {
        let (version, lease) = (self.draw.pick(&[-1, 0, 1, 2]), self.draw.pick(&[-1, 0, 7, 8]));
        Compare {
            result: self.draw.pick(&[0, 1, 2, 3]),
            target: self.draw.pick(&[0, 1, 2, 3, 4]),
            key: self.key(),
            version: (!self.draw.one_in(5)).then_some(version),
            create_revision: (!self.draw.one_in(5)).then_some(self.revision()),
            mod_revision: (!self.draw.one_in(5)).then_some(self.revision()),
            value: (!self.draw.one_in(5)).then_some(self.value()),
            lease: (!self.draw.one_in(5)).then_some(lease),
            range_end: if self.draw.flag() { Bytes::new() } else { self.range_end() },
        }
    }

    fn op(&mut self, depth: usize) -> RequestOp {
        let mut op = RequestOp::default();
        match self.draw.below(if depth < 3 { 10 } else { 7 }) {
            0..3 => op.request_range = Some(self.range()),
            3..6 => op.request_put = Some(self.put()),
            6 => {
                let (key, range_end, prev_kv) = (self.key(), self.range_end(), self.draw.flag());
                op.request_delete_range = Some(DeleteRangeRequest { key, range_end, prev_kv });
            }
            _ => {
                let compare = (0..self.draw.below(3)).map(|_| self.compare()).collect();
                let mut branch = || (0..self.draw.below(4)).map(|_| self.op(depth + 1)).collect();
                op.request_txn = Some(TxnRequest { compare, success: branch(), failure: branch() });
            }
        }
        op
    }
}

type Keys = BTreeMap<Bytes, KeyValue>;

/// One call in the model. Its methods return `None` if the call fails.
struct Call<'a> {
    /// The keys at each earlier revision, from 1 on.
    past: &'a [Keys],
    keys: Keys,
    has_written: bool,
}

fn within(keys: &Keys, start: &Bytes, end: &Bytes) -> Vec<KeyValue> {
    let has = |key: &Bytes| match end[..] {
        [] => key == start,
        [0] => key >= start,
        _ => key >= start && key < end,
    };
    keys.values().filter(|it| has(&it.key)).cloned().collect()
}

impl Call<'_> {
    fn revision(&self) -> i64 {
        i64::try_from(self.past.len()).unwrap() + i64::from(self.has_written)
    }

    fn header(&self) -> Option<ResponseHeader> {
        Some(ResponseHeader::at(self.revision().cast_unsigned()))
    }

    fn op(&mut self, op: &RequestOp) -> Option<ResponseOp> {
        let mut response = ResponseOp::default();
        if let Some(range) = &op.request_range {
            response.response_range = Some(self.range(range)?);
        } else if let Some(put) = &op.request_put {
            response.response_put = Some(self.put(put)?);
        } else if let Some(delete) = &op.request_delete_range {
            response.response_delete_range = Some(self.delete(delete));
        } else if let Some(txn) = &op.request_txn {
            let succeeded = txn.compare.iter().all(|it| self.holds(it));
            let ops = if succeeded { &txn.success } else { &txn.failure };
            let responses = ops.iter().map(|it| self.op(it)).collect::<Option<_>>()?;
            let header = Some(ResponseHeader::default());
            response.response_txn = Some(TxnResponse { header, succeeded, responses });
        }
        Some(response)
    }

    fn range(&self, asked: &RangeRequest) -> Option<RangeResponse> {
        let old = usize::try_from(asked.revision - 1).ok();
        let keys = old.map_or(Some(&self.keys), |it| self.past.get(it))?;
        let mut kvs = within(keys, &asked.key, &asked.range_end);
        let count = kvs.len().try_into().unwrap();
        let limit = usize::try_from(asked.limit).ok().filter(|it| *it > 0).unwrap_or(1_000);
        let modified = [asked.min_mod_revision, asked.max_mod_revision];
        let created = [asked.min_create_revision, asked.max_create_revision];
        if asked.sort_order() == SortOrder::None && [modified, created] == [[0; 2]; 2] {
            // etcd then sorts only the keys that it needs to know whether there are more.
            kvs.truncate(limit + 1);
        }
        let fits = |[min, max]: [i64; 2], found| found >= min && (max == 0 || found <= max);
        kvs.retain(|it| fits(modified, it.mod_revision) && fits(created, it.create_revision));
        kvs.retain(|_| !asked.count_only);
        kvs.sort_by(|one, other| {
            let order = match asked.sort_target() {
                SortTarget::Key => one.key.cmp(&other.key),
                SortTarget::Version => one.version.cmp(&other.version),
                SortTarget::Create => one.create_revision.cmp(&other.create_revision),
                SortTarget::Mod => one.mod_revision.cmp(&other.mod_revision),
                SortTarget::Value => one.value.cmp(&other.value),
            };
            if asked.sort_order() == SortOrder::Descend { order.reverse() } else { order }
        });
        let more = kvs.len() > limit;
        kvs.truncate(limit);
        kvs.iter_mut().filter(|_| asked.keys_only).for_each(|it| it.value.clear());
        Some(RangeResponse { header: self.header(), kvs, more, count })
    }

    fn put(&mut self, put: &PutRequest) -> Option<PutResponse> {
        self.has_written = true;
        let old = self.keys.get(&put.key).cloned();
        let entry = KeyValue {
            key: put.key.clone(),
            create_revision: old.as_ref().map_or(self.revision(), |it| it.create_revision),
            mod_revision: self.revision(),
            version: old.as_ref().map_or(1, |it| it.version + 1),
            value: if put.ignore_value { old.clone()?.value } else { put.value.clone() },
            lease: if put.ignore_lease { old.clone()?.lease } else { put.lease },
        };
        let has_lease = entry.lease == 0 || LEASES.contains(&entry.lease);
        self.keys.insert(put.key.clone(), entry);
        has_lease
            .then(|| PutResponse { header: self.header(), prev_kv: old.filter(|_| put.prev_kv) })
    }

    fn delete(&mut self, delete: &DeleteRangeRequest) -> DeleteRangeResponse {
        let found = within(&self.keys, &delete.key, &delete.range_end);
        self.keys.retain(|_, entry| !found.contains(entry));
        self.has_written |= !found.is_empty();
        let deleted = found.len().try_into().unwrap();
        let prev_kvs = if delete.prev_kv { found } else { vec![] };
        DeleteRangeResponse { header: self.header(), deleted, prev_kvs }
    }

    /// Even a nested comparison sees the keys as they were before the call.
    fn holds(&self, compare: &Compare) -> bool {
        let mut found = within(self.past.last().unwrap(), &compare.key, &compare.range_end);
        if found.is_empty() && compare.target() == CompareTarget::Value {
            return false;
        }
        found.resize(found.len().max(1), KeyValue::default());
        found.iter().all(|it| {
            let order = match compare.target() {
                CompareTarget::Version => it.version.cmp(&compare.version()),
                CompareTarget::Create => it.create_revision.cmp(&compare.create_revision()),
                CompareTarget::Mod => it.mod_revision.cmp(&compare.mod_revision()),
                CompareTarget::Value => it.value.cmp(&compare.value.clone().unwrap_or_default()),
                CompareTarget::Lease => it.lease.cmp(&compare.lease()),
            };
            match compare.result() {
                CompareResult::Equal => order == Ordering::Equal,
                CompareResult::Greater => order == Ordering::Greater,
                CompareResult::Less => order == Ordering::Less,
                CompareResult::NotEqual => order != Ordering::Equal,
            }
        })
    }
}

/// An operation, and all that it holds.
fn parts(op: &RequestOp) -> Vec<&RequestOp> {
    let nested = op.request_txn.iter().flat_map(|it| it.success.iter().chain(&it.failure));
    nested.flat_map(parts).chain([op]).collect()
}

/// Whether one branch could put a key, and write it again. See `duplicate_keys.rs` for the gaps.
fn has_duplicate(branch: &[RequestOp]) -> bool {
    let mut pairs =
        (0..branch.len()).flat_map(|it| (0..branch.len()).map(move |other| (it, other)));
    pairs.any(|(one, other)| {
        let is_gap = one < other && [one, other].iter().all(|it| branch[*it].request_txn.is_some());
        let writes = |op: &RequestOp, key: &Bytes| {
            let delete = op.request_delete_range.as_ref().filter(|_| !is_gap);
            op.request_put.as_ref().is_some_and(|it| it.key == key)
                || delete.is_some_and(|it| match it.range_end.is_empty() {
                    true => it.key == key,
                    false => it.key <= key && *key < it.range_end,
                })
        };
        let mut puts = parts(&branch[one]).into_iter().filter_map(|it| it.request_put.as_ref());
        one != other && puts.any(|put| parts(&branch[other]).iter().any(|it| writes(it, &put.key)))
    })
}

/// Executes a call in the model. A call that fails changes nothing.
fn expected(revisions: &mut Vec<Keys>, op: &RequestOp) -> Option<ResponseOp> {
    let mut txns = parts(op).into_iter().filter_map(|it| it.request_txn.as_ref());
    if txns.any(|it| has_duplicate(&it.success) || has_duplicate(&it.failure)) {
        return None;
    }
    let mut call = Call { past: revisions, keys: revisions.last()?.clone(), has_written: false };
    let mut response = call.op(op)?;
    response.response_txn.iter_mut().for_each(|it| it.header = call.header());
    let written = call.has_written.then_some(call.keys);
    revisions.extend(written);
    Some(response)
}

struct Machine(RefCell<StateMachine>);

impl Machine {
    fn apply(&self, command: &Command) -> OpResult {
        let mut state = self.0.borrow_mut();
        let (index, payload) = (state.applied().next(), Payload::Command(command.encode()));
        state.apply(&Entry { term: Term(1), index, payload }).unwrap()
    }

    async fn call(&self, op: RequestOp) -> Result<ResponseOp, Error> {
        let mut response = ResponseOp::default();
        if let Some(range) = op.request_range {
            response.response_range = Some(kv::range(self, range).await?);
        } else if let Some(put) = op.request_put {
            response.response_put = Some(kv::put(self, put).await?);
        } else if let Some(delete) = op.request_delete_range {
            response.response_delete_range = Some(kv::delete_range(self, delete).await?);
        } else if let Some(txn) = op.request_txn {
            response.response_txn = Some(kv::txn(self, txn).await?);
        }
        Ok(response)
    }
}

impl Store for Machine {
    fn limits(&self) -> Limits {
        Limits::default()
    }

    fn revision(&self) -> u64 {
        self.0.borrow().revision()
    }

    fn random(&self) -> u64 {
        0
    }

    async fn permit(&self, _: &WriteOp) -> Result<(), Error> {
        Ok(())
    }

    async fn read(&self, op: ReadOp) -> Result<OpResult, Error> {
        Ok(self.0.borrow().read(&op))
    }

    async fn state(&self) -> Result<StateMachine, Error> {
        Ok(self.0.borrow().point_in_time())
    }

    async fn write(&self, op: WriteOp) -> Result<OpResult, Error> {
        Ok(self.apply(&Command::Write { session: 0, id: 0, acked: 0, value_bytes: 64, op }))
    }
}

fn at_once<T>(future: impl Future<Output = T>) -> T {
    let polled = std::pin::pin!(future).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(output) = polled else { panic!("nothing here waits") };
    output
}

#[test]
fn every_call_with_every_option_answers_as_a_naive_etcd_does() {
    cases(200, |draw| {
        let machine = Machine(RefCell::default());
        machine.apply(&Command::KeepHistory { bytes: 1 << 30, stores_prefixes: true }).unwrap();
        for lease in LEASES.map(i64::cast_unsigned) {
            at_once(machine.write(WriteOp::GrantLease { lease, ttl_ms: 9_000 })).unwrap().unwrap();
        }
        let mut revisions = vec![Keys::new()];
        for _ in 0..60 {
            let op = Requests { draw, revision: machine.revision().cast_signed() }.op(0);
            let found = at_once(machine.call(op.clone()));
            assert_eq!(
                found.as_ref().ok(),
                expected(&mut revisions, &op).as_ref(),
                "{op:?}: {found:?}"
            );
        }
    });
}

#[test]
fn every_option_is_drawn() {
    let mut ops = Vec::new();
    cases(500, |draw| ops.push(Requests { draw, revision: 9 }.op(0)));
    let enums = [
        variants!(SortOrder: None Ascend Descend),
        variants!(SortTarget: Key Version Create Mod Value),
        variants!(CompareResult: Equal Greater Less NotEqual),
        variants!(CompareTarget: Version Create Mod Value Lease),
    ];
    Coverage::of(ops).assert_complete(&enums, &[]);
}
