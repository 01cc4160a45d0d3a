use std::sync::Arc;

use futures_util::FutureExt;
use quorate_actors::budget::{Budget, Budgets, Owner};
use quorate_actors::settings::Queues;
use quorate_etcd::messages::{
    AuthRoleGetResponse, DeleteRangeResponse, Event, KeyValue, LeaderResponse, LeaseLeasesResponse,
    LeaseStatus, LeaseTimeToLiveResponse, Permission, PutResponse, RangeResponse,
    RangeStreamResponse, ResponseHeader, ResponseOp, TxnResponse, WatchResponse,
};
use quorate_etcd::watch::{self, event};
use quorate_protocol::random::Random;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::{KeyRange, Range, Success};
use quorate_state::fair_shares::Shareholder;
use quorate_state::kv::{Command, ReadOp, Selection, StateMachine, WriteOp};
use quorate_state::watch::SharedEvents;

use super::*;

const ENCODINGS: [Encoding; 2] = [Encoding::Json, Encoding::Protobuf];

pub(crate) fn pick<T: Copy>(random: &mut Random, all: &[T]) -> T {
    all[usize::try_from(random.below(all.len() as u64)).unwrap()]
}

/// The bytes that a transport gets, which asks for pieces of random sizes.
pub(crate) fn sent(body: Body, random: &mut Random) -> Vec<u8> {
    let loads =
        || (Budget::new(1, 1, "none"), Owner { holder: Shareholder::Anybody, connection: 1 });
    let mut answer = ChargedAnswer::new(&Account::of(&Arc::default()), body, loads);
    let length = answer.length();
    let mut all = Vec::new();
    while answer.length() > 0 {
        let most = pick(random, &[1, 100, 16 << 10, 64 << 10]);
        let piece = answer.piece(most).now_or_never().unwrap().unwrap();
        assert!(piece.len() < most + (64 << 10), "{} bytes for {most}", piece.len());
        all.extend_from_slice(&piece);
    }
    assert_eq!(all.len(), length);
    all
}

struct Dice(Random);

impl Dice {
    fn flag(&mut self) -> bool {
        pick(&mut self.0, &[false, true])
    }

    fn number(&mut self) -> i64 {
        pick(&mut self.0, &[0, 1, 127, 128, -1, i64::MAX])
    }

    fn bytes(&mut self) -> Bytes {
        let length = pick(&mut self.0, &[0, 1, 2, 3, 127, 128, 4_096, 4_097, 16_383, 16_385]);
        let mut bytes = self.0.draw().to_le_bytes()[..7].repeat(length / 7 + 1);
        bytes.truncate(length);
        bytes.into()
    }

    fn maybe<T>(&mut self, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.flag().then(|| make(self))
    }

    fn many<T>(&mut self, mut make: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..pick(&mut self.0, &[0, 1, 2, 5])).map(|_| make(self)).collect()
    }

    fn header(&mut self) -> Option<ResponseHeader> {
        self.maybe(|dice| ResponseHeader::at(dice.number().cast_unsigned()))
    }

    fn entry(&mut self) -> KeyValue {
        let [create_revision, mod_revision, version, lease] = [(); 4].map(|()| self.number());
        let [key, value] = [(); 2].map(|()| self.bytes());
        KeyValue { key, create_revision, mod_revision, version, value, lease }
    }

    fn event(&mut self) -> Event {
        let [kv, prev_kv] = [(); 2].map(|()| self.maybe(Self::entry));
        Event { r#type: self.flag().into(), kv, prev_kv }
    }

    fn range(&mut self) -> RangeResponse {
        let kvs = self.many(Self::entry);
        RangeResponse { header: self.header(), kvs, more: self.flag(), count: self.number() }
    }

    fn txn(&mut self, depth: u64) -> TxnResponse {
        let responses = self.many(|dice| {
            let header = dice.header();
            let mut op = ResponseOp::default();
            match dice.0.below(if depth == 0 { 3 } else { 4 }) {
                0 => op.response_range = Some(dice.range()),
                1 => {
                    op.response_put =
                        Some(PutResponse { header, prev_kv: dice.maybe(Self::entry) });
                }
                2 => {
                    let prev_kvs = dice.many(Self::entry);
                    let deleted = dice.number();
                    op.response_delete_range =
                        Some(DeleteRangeResponse { header, deleted, prev_kvs });
                }
                _ => op.response_txn = Some(dice.txn(depth - 1)),
            }
            op
        });
        TxnResponse { header: self.header(), succeeded: self.flag(), responses }
    }

    /// Checks the response that `make` returns in both encodings.
    fn check<T: InPieces + Clone>(&mut self, seed: u64, make: impl FnOnce(&mut Self) -> T) {
        let response = make(self);
        for encoding in ENCODINGS {
            let body = describe(encoding, response.clone(), LeftOut::default(), false);
            let is_same = sent(body, &mut self.0) == encoding.encode(&response);
            assert!(is_same, "seed {seed}, {encoding:?}, {}", std::any::type_name::<T>());
        }
    }
}

#[test]
fn the_pieces_of_any_response_add_up_to_its_whole_encoding() {
    for seed in 0..200 {
        let mut dice = Dice(Random::new(seed));
        let header = dice.header();
        dice.check(seed, |dice| dice.txn(2));
        dice.check(seed, |dice| RangeStreamResponse { range_response: dice.maybe(Dice::range) });
        dice.check(seed, |dice| LeaderResponse { header, kv: dice.maybe(Dice::entry) });
        dice.check(seed, |dice| {
            let [id, ttl, granted_ttl] = [(); 3].map(|()| dice.number());
            LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys: dice.many(Dice::bytes) }
        });
        dice.check(seed, |dice| LeaseLeasesResponse {
            header,
            leases: dice.many(|it| LeaseStatus { id: it.number() }),
        });
        dice.check(seed, |dice| {
            let perm =
                dice.many(|it| Permission { perm_type: 2, key: it.bytes(), range_end: it.bytes() });
            AuthRoleGetResponse { header, perm }
        });
        dice.check(seed, |dice| {
            let events = dice.many(Dice::event);
            WatchResponse { header, fragment: dice.flag(), events, ..WatchResponse::default() }
        });
    }
}

fn write(state: &mut StateMachine, op: WriteOp) {
    let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1 << 21, op };
    let payload = Payload::Command(command.encode());
    state.apply(&Entry { term: Term(1), index: state.applied().next(), payload }).unwrap().unwrap();
}

/// A state with an open history, after two rounds of puts of values of these sizes.
fn state_of(sizes: &[usize]) -> StateMachine {
    let mut state = StateMachine::new();
    state.keep_history(1 << 30);
    state.open_history(1);
    for (number, size) in sizes.iter().enumerate().chain(sizes.iter().rev().enumerate()) {
        let value = vec![number.to_le_bytes()[0]; *size].into();
        let key = format!("k{number}").into();
        write(&mut state, WriteOp::Put { key, value, return_previous: false, lease: 0 });
    }
    state
}

fn all_keys() -> KeyRange {
    KeyRange::Prefix("k".into())
}

fn shapes() -> [Vec<usize>; 5] {
    let edges = vec![0, 1, 2, 3, 110, 127, 128, 256, 257, 16_370, 16_384, 1 << 20];
    [vec![1], vec![300, 1, 400], edges, vec![40; 1_000], vec![1_024; 100]]
}

#[test]
fn each_range_of_a_transaction_gets_the_values_that_it_has_left_out() {
    let op = |range| {
        let Success::Range { entries, .. } = range else { panic!("{range:?}") };
        let kvs = entries.into_iter().map(KeyValue::from).collect();
        let response_range = Some(RangeResponse { kvs, ..RangeResponse::default() });
        ResponseOp { response_range, ..ResponseOp::default() }
    };
    let random = &mut Random::new(1);
    for (sizes, encoding) in shapes().iter().flat_map(|sizes| ENCODINGS.map(|it| (sizes, it))) {
        let state = state_of(sizes);
        let mut left_out = LeftOut::default();
        let (mut lacking, mut whole) = (TxnResponse::default(), TxnResponse::default());
        for (revision, keys_only) in [(0, false), (0, true), (1 + sizes.len() as u64, false)] {
            let selection = Selection::of(Range { revision, keys_only, ..Range::of(all_keys()) });
            lacking.responses.insert(0, op(left_out.add(state.select(&selection, None).unwrap())));
            whole
                .responses
                .insert(0, op(state.read(&ReadOp::Select(Box::new(selection))).unwrap()));
        }
        let body = describe(encoding, lacking, left_out, sizes.len() < 5);
        assert!(sent(body, random) == encoding.encode(&whole));
    }
}

#[test]
fn the_pieces_of_events_add_up_to_the_whole_whether_they_are_shared_or_not() {
    let budgets = Budgets::of(&Queues::default());
    let random = &mut Random::new(1);
    for (sizes, encoding) in shapes().iter().flat_map(|sizes| ENCODINGS.map(|it| (sizes, it))) {
        let mut state = state_of(sizes);
        write(&mut state, WriteOp::DeleteRange { keys: all_keys(), return_previous: false });
        let changes: Vec<_> = state.history().from(1).collect();
        for (with_previous, skipped, shared_every) in
            [(true, 0, 1), (false, 1, 2), (true, 0, usize::MAX)]
        {
            let revisions = changes.chunk_by(|one, next| one.revision() == next.revision());
            let shared: Vec<_> =
                revisions.map(|it| Arc::new(SharedEvents::of(it, with_previous))).collect();
            let of_others: Vec<_> =
                shared.iter().skip(skipped).step_by(shared_every).cloned().collect();
            let response = WatchResponse { watch_id: 7, ..WatchResponse::default() };
            let events = shared.iter().flat_map(|it| it.events(0)).map(|it| event(&it)).collect();
            let whole = WatchResponse { events, ..response.clone() };
            let body = events::describe(encoding, watch::Message { response, shared }, &budgets);
            assert!(sent(body, random) == encoding.encode(&whole));
            let first = [&of_others[0].json, &of_others[0].protobuf].map(|it| it.get().cloned());
            assert!(first.into_iter().flatten().flatten().count() == 1);
        }
    }
}
