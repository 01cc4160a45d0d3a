//! The scrub of an open checkpoint finds changed bytes, and nothing else.

use std::os::unix::fs::FileExt;

use quorate_protocol::store::Scrubbed;

use super::*;
use crate::sled_scrub::SledScrub;

/// Damage is reported only when a second pass meets it again.
fn two_passes(scrub: &mut SledScrub) -> Result<(), String> {
    for _ in 0..2 {
        let end = std::iter::repeat_with(|| scrub.step()).find(|step| *step != Scrubbed::Part);
        if let Some(Scrubbed::Damage(cause)) = end {
            return Err(cause);
        }
    }
    Ok(())
}

#[test]
fn rewrites_and_restarts_are_no_damage() {
    let dir = TempDir::new().unwrap();
    let mut state = StateMachine::new();
    for _ in 0..3 {
        let (mut store, _) = open(dir.path()).unwrap();
        let mut interrupted = store.scrub();
        two_passes(&mut store.scrub()).unwrap();
        for bytes in [10, 300, 3_000, 5 << 20, 5 << 20] {
            put(&mut state, 1, bytes);
            save(&mut store, &mut state);
            two_passes(&mut store.scrub()).unwrap();
            assert!((0..9).all(|_| !matches!(interrupted.step(), Scrubbed::Damage(_))));
        }
    }
}

#[test]
fn any_changed_byte_and_any_lost_end_is_found() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = StateMachine::new();
    put(&mut state, 1, 100);
    save(&mut store, &mut state);
    for name in ["db", "conf"] {
        let path = dir.path().join(name);
        let mut whole = std::fs::read(&path).unwrap();
        // The zeros after the last message are not in use.
        whole.truncate(whole.iter().rposition(|byte| *byte != 0).unwrap() + 1);
        let file = std::fs::File::options().write(true).open(path).unwrap();
        let assert_found = |harm: &dyn Fn() -> std::io::Result<()>| {
            let mut scrub = store.scrub();
            harm().unwrap();
            assert!(two_passes(&mut scrub).is_err(), "{name}");
            file.write_all_at(&whole, 0).unwrap();
        };
        for (place, byte) in (0..).zip(&whole).step_by(5) {
            assert_found(&|| file.write_all_at(&[byte ^ 1], place));
        }
        assert_found(&|| file.write_all_at(&vec![0; whole.len()], 0));
        assert_found(&|| file.set_len(whole.len() as u64 / 2));
        assert_found(&|| file.set_len(0));
    }
}

#[test]
fn the_next_checkpoint_replaces_a_damaged_database_without_reading_it() {
    let dir = TempDir::new().unwrap();
    let (mut store, _) = open(dir.path()).unwrap();
    let mut state = StateMachine::new();
    (0..100).for_each(|key| put(&mut state, key, 100_000));
    save(&mut store, &mut state);
    let mut scrub = store.scrub();
    let file = std::fs::File::options().write(true).open(dir.path().join("db")).unwrap();
    file.write_all_at(&vec![7; 9 << 20], 0).unwrap();
    std::fs::write(dir.path().join("conf"), "damaged too").unwrap();
    assert!(two_passes(&mut scrub).is_err() && store.is_damaged());
    save(&mut store, &mut state);
    assert!(two_passes(&mut scrub).is_ok() && !store.is_damaged());
    same(store.load().ok().as_ref(), &state);
    drop(store);
    same(open(dir.path()).unwrap().1.as_ref(), &state);
}
