//! Feeds damaged input to each handwritten parser. None may panic, loop for ever, overflow its stack,
//! or take memory out of proportion to the input.
//!
//! `PROPTEST_RNG_SEED` and `PROPTEST_CASES` choose other inputs. `cargo xtask fuzz` searches far better.

mod damage;
mod pinned;
mod targets;

use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use quorate_protocol::random::Random;
use quorate_sync::Mutex;

use damage::damaged;
use targets::{TARGETS, Target};

/// An input takes milliseconds, so a parser that needs this long does not end.
const ENDLESS: Duration = Duration::from_secs(60);
/// The stack of a node's threads.
const STACK_BYTES: usize = 2 << 20;

/// The allocator counts for the whole process, so only one test may run at a time.
static TURN: Mutex<()> = Mutex::new(());

/// Runs `work`, which sends a description of each input before it feeds it to a parser.
fn watched(work: impl FnOnce(&Sender<String>) + Send + 'static) {
    let _turn = TURN.lock();
    let (sender, receiver) = mpsc::channel();
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    let thread = thread.spawn(move || work(&sender)).expect("a thread can be started");
    let mut last = String::new();
    loop {
        match receiver.recv_timeout(ENDLESS) {
            Ok(input) => last = input,
            Err(RecvTimeoutError::Timeout) => panic!("no end of {last}"),
            Err(RecvTimeoutError::Disconnected) => break,
        }
    }
    assert!(thread.join().is_ok(), "the last input was {last}");
}

fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("it is a number"))
}

#[test]
fn damaged_input_is_read_or_refused_in_bounded_memory() {
    for target in &TARGETS {
        watched(move |announce| feed_damaged_samples(target, announce));
    }
}

/// Random damage seldom hits one given number, and each may be added to.
#[test]
fn each_number_in_a_backup_or_an_archived_log_may_be_the_largest() {
    for target in ["backup", "archive_log"].map(Target::named) {
        watched(move |announce| {
            let sample = (target.samples)().swap_remove(0);
            // MessagePack has a small number in one byte.
            for at in (0..sample.len()).filter(|at| sample[*at] < 0x80) {
                drop(
                    announce.send(format!("the first sample of {}, changed at {at}", target.name)),
                );
                drop(
                    target.feed(&[&sample[..at], &[0xcf], &[0xff; 8], &sample[at + 1..]].concat()),
                );
            }
        });
    }
}

fn feed_damaged_samples(target: &Target, announce: &Sender<String>) {
    let name = target.name;
    let samples = (target.samples)();
    for (number, sample) in samples.iter().enumerate() {
        assert_eq!(target.feed(sample), Ok(()), "sample {number} of {name}");
    }
    let seed = setting("PROPTEST_RNG_SEED", 1);
    let mut random = Random::new(seed);
    // An archive is written to disk, and read four times.
    let cases = setting("PROPTEST_CASES", 1_000) / if name == "archive" { 3 } else { 1 };
    let mut accepted = 0;
    let mut has_passed_checksum = false;
    for (case, sample) in (0..cases).zip(samples.iter().cycle()) {
        let input = damaged(sample, &mut random);
        drop(announce.send(format!("case {case} of {name}, with the seed {seed}")));
        if target.feed(&input).is_ok() {
            accepted += 1;
            // Without the repair, the parser accepts the sample and refuses the damage.
            has_passed_checksum = has_passed_checksum
                || (target.parse)(sample).is_ok() && (target.parse)(&input).is_err();
        }
    }
    assert!(accepted > 0, "{name} has refused everything");
    assert!(has_passed_checksum || target.repair.is_none(), "{name}: no repair has mattered");
}
