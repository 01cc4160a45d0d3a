use std::sync::Arc;

use quorate_actors::shared::budget::Budgets;
use quorate_actors::shared::settings::Queues;
use quorate_etcd::messages::{KeyValue, RangeResponse, ResponseHeader, WatchResponse};
use quorate_etcd::watch::{self, event};
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::{KeyRange, Range, Success};
use quorate_state::kv::{Command, Found, ReadOp, Selection, StateMachine, WriteOp};
use quorate_state::watch::SharedEvents;

use super::*;

const ENCODINGS: [Encoding; 2] = [Encoding::Json, Encoding::Protobuf];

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
        let value = vec![7; *size].into();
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
    [vec![1], vec![1 << 20], edges, vec![40; 5_000], vec![1_024; 300]]
}

fn assert_pieces(mut outgoing: Outgoing, whole: &[u8]) {
    assert_eq!(outgoing.length(), whole.len());
    let pieces: Vec<Bytes> = std::iter::from_fn(|| outgoing.read_piece()).collect();
    assert!(pieces.iter().all(|piece| piece.len() < 2 * PIECE_BYTES));
    assert!(pieces.concat() == whole);
}

#[test]
fn the_pieces_of_a_range_are_short_and_add_up_to_the_whole() {
    let response = |range| {
        let Success::Range { entries, count, .. } = range else { panic!("{range:?}") };
        let kvs = entries.into_iter().map(KeyValue::from).collect();
        RangeResponse { header: Some(ResponseHeader::at(9)), kvs, more: count > 3, count: 7 }
    };
    for (sizes, encoding) in shapes().iter().flat_map(|sizes| ENCODINGS.map(|it| (sizes, it))) {
        let state = state_of(sizes);
        let selection = Selection::of(Range::of(all_keys()));
        let Found { result: range, values } = state.select(&selection, None).unwrap();
        let whole = response(state.read(&ReadOp::Select(Box::new(selection))).unwrap());
        let (_, outgoing) = Outgoing::of_range(encoding, Listed { range: response(range), values });
        assert_pieces(outgoing, &encoding.encode(&whole));
    }
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_pieces_of_events_add_up_to_the_whole_whether_they_are_shared_or_not() {
    let budgets = Budgets::of(&Queues::default());
    for (sizes, encoding) in shapes().iter().flat_map(|sizes| ENCODINGS.map(|it| (sizes, it))) {
        let mut state = state_of(sizes);
        write(&mut state, WriteOp::DeleteRange { keys: all_keys(), return_previous: false });
        let changes: Vec<_> = state.history().from(1).collect();
        for (with_previous, shared_every) in [(true, 1), (false, 2), (true, usize::MAX)] {
            let revisions = changes.chunk_by(|one, next| one.revision() == next.revision());
            let shared: Vec<_> =
                revisions.map(|it| Arc::new(SharedEvents::of(it, with_previous))).collect();
            let of_others: Vec<_> = shared.iter().step_by(shared_every).cloned().collect();
            let response = WatchResponse { watch_id: 7, ..WatchResponse::default() };
            let events = shared.iter().flat_map(|it| it.events(0)).map(|it| event(&it)).collect();
            let whole = WatchResponse { events, ..response.clone() };
            let message = watch::Message { response, shared };
            let (_, outgoing) = Outgoing::of_events(encoding, message, &budgets);
            assert_pieces(outgoing, &encoding.encode(&whole));
            let first = [&of_others[0].json, &of_others[0].protobuf].map(|it| it.get().cloned());
            assert!(first.into_iter().flatten().flatten().count() == 1);
        }
    }
}
