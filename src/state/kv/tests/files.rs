//! Large values in files, and the upkeep of a long history.

use std::assert_matches;
use std::sync::Arc;

use quorate_protocol::wire::client::{Get, Range};

use super::*;
use crate::kv::{Builder, MemoryFiles, ReadOp, Retention, Spill, Writer};

/// A replica that keeps replaced values in files, after writes of these lengths to the key `a`.
fn with_values(lengths: &[usize]) -> Replica {
    let mut replica = Replica::after([]);
    replica
        .apply(&Command::Retain(Retention { memory_bytes: u64::MAX, ..Retention::default() }))
        .unwrap();
    replica.write_all(lengths.iter().map(|length| put("a", &"x".repeat(*length))));
    replica
}

fn get(revision: u64) -> ReadOp {
    ReadOp::Get(Get { key: bytes("a"), revision, ..Get::default() })
}

#[test]
fn replaced_values_move_to_a_file_only_as_far_as_it_has_room_and_the_rest_follow_later() {
    let mut state = with_values(&[300; 6]).state;
    let mut spill = Spill::new(Arc::new(MemoryFiles::default()), 0);
    let written = [0, 299, 600, 599, 9_000].map(|room| spill.add(state.take_replaced(), room));
    assert_eq!(written.map(Result::unwrap), [0, 0, 600, 300, 600]);
}

#[test]
fn replaced_values_over_256_bytes_leave_memory_down_to_three_quarters_of_their_limit() {
    for (length, most_bytes, written) in
        [(256, 0, 0), (257, 0, 1_285), (300, 1_500, 0), (300, 1_200, 600)]
    {
        let mut state = with_values(&[length; 6]).state;
        let mut spill = Spill::new(Arc::new(MemoryFiles::default()), most_bytes);
        assert_eq!(spill.add(state.take_replaced(), u64::MAX).unwrap(), written);
        let on_disk = || state.find(&get(2)).unwrap().on_disk();
        let loan = on_disk().map(|values| values.lend());
        assert!(on_disk().is_none());
        drop(loan);
        assert_eq!(on_disk().is_some(), written > 0);
    }
}

#[test]
fn a_checkpoint_writes_each_value_once_and_a_snapshots_values_go_straight_to_files() {
    let mut state = with_values(&[300, 400]).state;
    let files = Arc::new(MemoryFiles::default());
    for values in [state.take_changes().records(&state).values(), state.checkpoint_values()] {
        values.write(&*files, Writer::Checkpoint, |_| Ok(())).unwrap();
        assert_eq!(files.bytes(), (700, 700));
    }
    let mut builder = Builder::of_snapshot(files.clone());
    builder.add_chunk(&state.chunk(&Bytes::new(), usize::MAX).bytes).unwrap();
    assert_eq!((builder.writes_files(), builder.written_bytes()), (true, 700));
    let received = builder.finish().unwrap();
    files.spoil();
    assert_eq!([&state, &received].map(StateMachine::unreadable_keys), [vec![], vec![bytes("a")]]);
    assert_eq!(
        [3, 2].map(|it| code(&received.read(&get(it)))),
        [ErrorCode::Overloaded, ErrorCode::Compacted].map(Some)
    );
    assert_eq!([&state, &received].map(|it| it.history().lost_before()), [None, Some(3)]);
}

#[test]
fn a_long_history_is_long_work_until_it_is_open_and_is_trimmed_after_a_compaction() {
    let mut replica = with_values(&[1; 3_000]);
    let takes_long =
        |it: &Replica| [0, 2, 2_990].map(|from| it.state.history().opening_takes_long(from));
    assert_eq!(takes_long(&replica), [false, true, false]);
    replica.state.open_history(2);
    assert_eq!(takes_long(&replica), [false; 3]);
    replica.state.close_history();
    assert_eq!(takes_long(&replica), [false, true, false]);
    replica.advance(7_000);
    let reach = replica.state.history().reach();
    assert_eq!(
        (reach.seconds, reach.is_cut, replica.state.history().needs_trim()),
        (7, false, false)
    );
    replica.write_all([WriteOp::Compact { revision: 2_000 }]);
    assert!(replica.state.history().needs_trim() && !replica.state.history().reach().is_cut);
    (0..100).for_each(|_| replica.state.trim_history());
    assert!(!replica.state.history().needs_trim());
    let counting = Range { count_only: true, revision: 2_500, ..Range::of("a".into()) };
    assert_matches!(
        replica.state.range(&counting, at_most(1)),
        Ok(Success::Range { count: 1, .. })
    );
}
