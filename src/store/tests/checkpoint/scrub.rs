//! The scrub of an open checkpoint finds changed bytes, and nothing else.

use std::os::unix::fs::FileExt;

use super::*;
use crate::sled_scrub::SledScrub;

/// Damage is reported only when a second pass meets it again.
fn two_passes(scrub: &mut SledScrub) -> Result<(), String> {
    for _ in 0..2 {
        while scrub.step()? {}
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
            (0..9).all(|_| interrupted.step().unwrap());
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
        let whole = std::fs::read(&path).unwrap();
        let file = std::fs::File::options().write(true).open(path).unwrap();
        let assert_found = |harm: &dyn Fn() -> std::io::Result<()>| {
            drop(std::fs::remove_file(dir.path().join("damage-seen")));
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
