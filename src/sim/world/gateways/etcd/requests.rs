//! Random requests on a few keys. Revisions and comparisons are drawn near the store's present
//! state, so that other calls change their outcome while they run.

use std::pin::Pin;
use std::rc::Rc;

use bytes::Bytes;
use quorate_etcd::messages::{
    CompactionRequest, Compare, CompareResult, CompareTarget, DeleteRangeRequest,
    LeaseGrantRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, PutRequest, RangeRequest,
    RequestOp, ResponseHeader, ResponseOp, SortOrder, TxnRequest,
};
use quorate_etcd::{Error, kv, lease};

use super::{Port, Timeline};
use crate::chance::Chance;

/// The keys are `a` to `d`, and sort after those of F1.
const KEYS: u64 = 4;

#[derive(Clone, Debug)]
pub(super) enum Request {
    Kv(Box<RequestOp>),
    Compact(i64),
    Grant(i64),
    Revoke(i64),
    LeaseKeys(i64),
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Response {
    Kv(Box<ResponseOp>),
    /// The revision after a compaction or a revocation.
    Revision(i64),
    Granted,
    /// `None` if the lease does not exist.
    LeaseKeys(Option<Vec<Bytes>>),
}

impl Request {
    pub(super) fn draw(chance: &mut Chance, timeline: &Timeline) -> Self {
        let mut draw = Draw { chance, timeline };
        let place = draw.chance.below(KEYS);
        let op = match draw.chance.below(100) {
            0..8 => return Self::Compact(draw.revision()),
            8..13 => return Self::Grant(timeline.next_call()),
            13..16 => return Self::Revoke(draw.lease()),
            16..19 => return Self::LeaseKeys(draw.lease()),
            19..22 => draw.delete(place, true),
            22..50 => draw.operation(place, Kind::Writing),
            50..65 => draw.txn(Kind::Writing),
            65..75 => draw.guarded_read(place),
            75..90 => draw.txn(Kind::Reading),
            _ => draw.txn(Kind::Serializable),
        };
        Self::Kv(Box::new(op))
    }

    /// Starts the call, which waits whenever `port` has to read or write.
    pub(super) fn send(
        self,
        port: Rc<Port>,
    ) -> Pin<Box<dyn Future<Output = Result<Response, Error>>>> {
        let revision = |header: Option<ResponseHeader>| header.unwrap_or_default().revision;
        Box::pin(async move {
            let store = &*port;
            Ok(match self {
                Self::Kv(op) => Response::Kv(Box::new(send_kv(*op, Rc::clone(&port)).await?)),
                Self::Compact(at) => {
                    let request = CompactionRequest { revision: at, physical: false };
                    Response::Revision(revision(kv::compact(store, request).await?.header))
                }
                Self::Grant(id) => {
                    lease::grant(store, LeaseGrantRequest { ttl: 10, id }).await?;
                    Response::Granted
                }
                Self::Revoke(id) => {
                    let revoked = lease::revoke(store, LeaseRevokeRequest { id }).await?;
                    Response::Revision(revision(revoked.header))
                }
                Self::LeaseKeys(id) => {
                    let request = LeaseTimeToLiveRequest { id, keys: true };
                    let found = lease::time_to_live(store, request).await?;
                    Response::LeaseKeys((found.ttl >= 0).then_some(found.keys))
                }
            })
        })
    }

    /// Whether the request may be answered from an old state.
    pub(super) fn is_serializable(&self) -> bool {
        let Self::Kv(op) = self else { return false };
        let leaves = leaves(op);
        let is_so = |op: &&RequestOp| op.request_range.as_ref().is_some_and(|it| it.serializable);
        !leaves.is_empty() && leaves.iter().all(is_so)
    }
}

fn leaves(op: &RequestOp) -> Vec<&RequestOp> {
    let Some(txn) = &op.request_txn else { return vec![op] };
    txn.success.iter().chain(&txn.failure).flat_map(leaves).collect()
}

fn send_kv(op: RequestOp, port: Rc<Port>) -> impl Future<Output = Result<ResponseOp, Error>> {
    let mut response = ResponseOp::default();
    async move {
        if let Some(request) = op.request_range {
            response.response_range = Some(kv::range(&*port, request).await?);
        } else if let Some(request) = op.request_put {
            response.response_put = Some(kv::put(&*port, request).await?);
        } else if let Some(request) = op.request_delete_range {
            response.response_delete_range = Some(kv::delete_range(&*port, request).await?);
        } else if let Some(request) = op.request_txn {
            response.response_txn = Some(kv::txn(&*port, request).await?);
        }
        Ok(response)
    }
}

/// What the operations of a transaction do.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Writing,
    Reading,
    Serializable,
}

pub(super) struct Draw<'a> {
    pub(super) chance: &'a mut Chance,
    pub(super) timeline: &'a Timeline,
}

fn key(place: u64) -> Bytes {
    Bytes::from(vec![b'a' + u8::try_from(place).unwrap_or(0)])
}

impl Draw<'_> {
    /// A key and a `range_end`.
    pub(super) fn keys(&mut self) -> (Bytes, Bytes) {
        let first = self.chance.below(KEYS);
        let end = match self.chance.below(4) {
            0 => Bytes::from_static(&[0]),
            1 => key(self.chance.between(first + 1, KEYS)),
            _ => Bytes::new(),
        };
        (key(first), end)
    }

    /// A recent revision, or one that will soon exist.
    pub(super) fn revision(&mut self) -> i64 {
        let back = self.chance.pick(&[4, 8, 30]);
        (self.timeline.now().revision + 2 - self.chance.below(back).cast_signed()).max(2)
    }

    /// Usually a lease that exists.
    fn lease(&mut self) -> i64 {
        let leases = self.timeline.now().leases.iter().rev().take(2).copied();
        self.chance.pick(&leases.chain([self.timeline.next_call() + 1]).collect::<Vec<_>>())
    }

    fn operation(&mut self, place: u64, kind: Kind) -> RequestOp {
        match (kind, self.chance.below(10)) {
            (Kind::Writing, 0..5) => self.put(place),
            (Kind::Writing, 5) => self.delete(place, false),
            (Kind::Writing, _) => {
                let serializable = self.chance.percent(30);
                self.range(serializable)
            }
            (kind, _) => self.range(kind == Kind::Serializable),
        }
    }

    fn range(&mut self, serializable: bool) -> RequestOp {
        let (key, range_end) = self.keys();
        let range = RangeRequest {
            key,
            range_end,
            serializable,
            revision: if self.chance.percent(40) { self.revision() } else { 0 },
            limit: self.chance.pick(&[0, 0, 1, 2]),
            sort_order: self.chance.pick(&[SortOrder::None, SortOrder::Descend]) as i32,
            keys_only: self.chance.percent(10),
            count_only: self.chance.percent(10),
            ..RangeRequest::default()
        };
        RequestOp { request_range: Some(range), ..RequestOp::default() }
    }

    fn put(&mut self, place: u64) -> RequestOp {
        let ignore_value = self.chance.percent(5);
        let ignore_lease = self.chance.percent(10);
        let put = PutRequest {
            key: key(place),
            value: if ignore_value { Bytes::new() } else { self.value() },
            lease: if !ignore_lease && self.chance.percent(25) { self.lease() } else { 0 },
            prev_kv: self.chance.percent(50),
            ignore_value,
            ignore_lease,
        };
        RequestOp { request_put: Some(put), ..RequestOp::default() }
    }

    fn value(&self) -> Bytes {
        self.timeline.next_call().to_string().into()
    }

    fn delete(&mut self, place: u64, may_be_range: bool) -> RequestOp {
        let (key, range_end) = if may_be_range { self.keys() } else { (key(place), Bytes::new()) };
        let delete = DeleteRangeRequest { key, range_end, prev_kv: self.chance.percent(50) };
        RequestOp { request_delete_range: Some(delete), ..RequestOp::default() }
    }

    fn comparison(&mut self) -> Compare {
        use CompareResult::{Equal, Greater, Less, NotEqual};
        use CompareTarget::{Create, Lease, Mod, Value, Version};
        let (key, range_end) = self.keys();
        let now = self.timeline.now().keys.get(&key).cloned().unwrap_or_default();
        Compare {
            result: self.chance.pick(&[Equal, Equal, Greater, Less, NotEqual]) as i32,
            target: self.chance.pick(&[Create, Lease, Mod, Mod, Value, Version]) as i32,
            key,
            range_end,
            version: Some(now.version),
            create_revision: Some(now.create_revision),
            mod_revision: Some(now.mod_revision),
            value: Some(now.value),
            lease: Some(now.lease),
        }
    }

    fn txn(&mut self, kind: Kind) -> RequestOp {
        let compare = (0..self.chance.below(3)).map(|_| self.comparison()).collect();
        txn(TxnRequest { compare, success: self.branch(kind), failure: self.branch(kind) })
    }

    /// Each operation of a branch writes a different key, as etcd requires.
    fn branch(&mut self, kind: Kind) -> Vec<RequestOp> {
        let first = self.chance.below(KEYS);
        let places = (first..first + self.chance.below(4)).map(|place| place % KEYS);
        let operation = |place| {
            if !self.chance.percent(20) {
                return self.operation(place, kind);
            }
            txn(TxnRequest {
                compare: vec![self.comparison()],
                success: vec![self.operation(place, kind)],
                failure: vec![self.operation(place, kind)],
            })
        };
        places.map(operation).collect()
    }

    /// "If the key has changed by the next revision or later, read it at that revision and write."
    /// The branch that reads is taken only when its revision exists.
    fn guarded_read(&mut self, place: u64) -> RequestOp {
        let revision = self.timeline.now().revision;
        let compare = Compare {
            result: CompareResult::Greater as i32,
            target: CompareTarget::Mod as i32,
            key: key(place),
            mod_revision: Some(revision),
            ..Compare::default()
        };
        let range = RangeRequest { key: key(place), revision: revision + 1, ..Default::default() };
        let read = RequestOp { request_range: Some(range), ..RequestOp::default() };
        let success = vec![read, self.put((place + 1) % KEYS)];
        txn(TxnRequest { compare: vec![compare], success, failure: vec![self.put(place)] })
    }
}

fn txn(request: TxnRequest) -> RequestOp {
    RequestOp { request_txn: Some(request), ..RequestOp::default() }
}
