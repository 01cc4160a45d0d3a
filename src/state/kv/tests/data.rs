use std::assert_matches;

use super::*;

#[test]
fn an_append_beyond_the_limit_names_size_and_limit_and_changes_nothing() {
    let mut replica = Replica::default();
    replica.write(put("a", &"x".repeat(64))).unwrap();
    let before = replica.entry("a");
    let bytes_before = replica.state.summary().state_bytes;
    let refused = replica.write(append("a", "y"));
    assert_eq!(code(&refused), Some(ErrorCode::TooLarge));
    let message = refused.unwrap_err().message;
    assert!(message.contains("65") && message.contains("64"), "{message}");
    assert_eq!((replica.entry("a"), replica.revision()), (before, 2));
    assert_eq!(replica.state.summary().state_bytes, bytes_before);
    assert_eq!(code(&replica.write(append("b", &"y".repeat(65)))), Some(ErrorCode::TooLarge));
    assert_eq!(replica.entry("b"), None);
}

#[test]
fn the_bytes_of_the_state_follow_what_is_in_it() {
    let mut replica = Replica::default();
    assert_eq!(replica.state.summary().state_bytes, 0);
    replica.write(put("key", "12345")).unwrap();
    let one = replica.state.summary().state_bytes;
    replica.write(append("key", "678")).unwrap();
    assert_eq!(replica.state.summary().state_bytes, one + 3);
    replica.write(put("key", "1")).unwrap();
    assert_eq!(replica.state.summary().state_bytes, one - 4);
    replica.write(delete("key")).unwrap();
    assert_eq!(replica.state.summary().state_bytes, 0);
}

/// An entry is a slice of its batch, so storing any part of it would keep the whole batch in
/// memory.
#[test]
fn nothing_that_is_kept_keeps_an_entry_alive() {
    let mut replica = Replica::default();
    let session = replica.open(1_000, 100);
    let long = |letter: &str| bytes(&letter.repeat(60));
    let key = long("k");
    let value = long("v");
    let rewrite =
        WriteOp::Put { key: key.clone(), value: value.clone(), return_previous: true, lease: 0 };
    let append = |key| WriteOp::Append { key, value: bytes("x") };
    let expect = Expect::Value(value.clone());
    let swap = WriteOp::CompareAndSwap { key: key.clone(), expect, value: Some(long("w")) };
    let remove = WriteOp::Delete { key: key.clone(), return_previous: true };
    let ops = [rewrite.clone(), rewrite, swap, append(key), append(long("n")), remove];
    let mut state = replica.state;
    for (id, op) in (1..).zip(ops) {
        let command = Command::Write { session, id, acked: 0, value_bytes: 1_000, op };
        let payload = command.encode();
        let entry = at(state.applied().0 + 1, Payload::Command(payload.clone()));
        assert_matches!(state.apply(&entry), Some(Ok(_)), "{command:?}");
        drop(entry);
        assert!(payload.is_unique(), "{command:?}");
    }
}
