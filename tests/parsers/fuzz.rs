//! The coverage-guided fuzzer, which `cargo xtask fuzz` builds and runs.
//!
//! `QUORATE_PARSER` names the parser to fuzz. With `QUORATE_SAMPLES=FOLDER`, the program instead
//! writes each parser's samples into a subfolder, and prints the parsers' names.

#![no_main]

mod damage;
mod targets;

use std::path::Path;
use std::sync::LazyLock;

use quorate_protocol::random::Random;

use targets::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    Target::named(&std::env::var("QUORATE_PARSER").expect("QUORATE_PARSER names a parser"))
});

libfuzzer_sys::fuzz_target!(init: write_samples_if_asked(), |input: &[u8]| drop(TARGET.feed(input)));

// libFuzzer seldom hits on the largest number of an encoding by itself, so the tests' damage helps.
libfuzzer_sys::fuzz_mutator!(|buffer: &mut [u8], length: usize, most: usize, seed: u32| {
    if !seed.is_multiple_of(4) {
        return libfuzzer_sys::fuzzer_mutate(buffer, length, most);
    }
    let mut input = damage::damaged(&buffer[..length], &mut Random::new(seed.into()));
    input.truncate(most);
    buffer[..input.len()].copy_from_slice(&input);
    input.len()
});

fn write_samples_if_asked() {
    let Some(folder) = std::env::var_os("QUORATE_SAMPLES") else { return };
    for target in &TARGETS {
        let folder = Path::new(&folder).join(target.name);
        std::fs::create_dir_all(&folder).expect("the folder can be created");
        for (number, sample) in (target.samples)().iter().enumerate() {
            std::fs::write(folder.join(format!("sample-{number}")), sample)
                .expect("it is writable");
        }
        println!("{}", target.name);
    }
    std::process::exit(0);
}
