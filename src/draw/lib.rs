//! Inputs for the tests that compare a rule with a naive model. Only tests use this crate.
//!
//! A rule about names goes wrong next to the name: it takes a longer one, or another case. Random
//! bytes never get there, so [`Draw::near`] makes small changes to a name that matters.
//! [`Coverage`] finds the variants and fields that a generator leaves out.

use std::ops::RangeInclusive;

use xxhash_rust::xxh3::xxh3_64_with_seed;

mod coverage;

pub use coverage::{Coverage, Variants};

/// The bytes that divide names into parts.
const SEPARATORS: &[u8] = b"/.:-";
/// The bytes that are added to a name: the extremes, separators, and the neighbours of digits.
const ADDED: &[u8] = b"\0\xff/.:-* 09afgA";

/// Runs a test with `count` seeds. `PROPTEST_RNG_SEED` chooses other ones.
pub fn cases(count: u64, mut test: impl FnMut(&mut Draw)) {
    let round = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|it| it.parse::<u64>().ok());
    for case in 0..count {
        test(&mut Draw { seed: round.unwrap_or(1).rotate_left(32) ^ case, draws: 0 });
    }
}

/// Like [`cases`], for a test that returns whether its rule has matched.
///
/// # Panics
/// If either answer is rare, because the inputs are then too far from the rule's border.
#[track_caller]
pub fn both_ways(count: u64, mut test: impl FnMut(&mut Draw) -> bool) {
    let mut matched = 0;
    cases(count, |draw| matched += u64::from(test(draw)));
    assert!(matched.min(count - matched) >= count / 20, "{matched} of {count} cases matched");
}

/// The random choices of one case.
pub struct Draw {
    seed: u64,
    draws: u64,
}

impl Draw {
    /// A number in `[0, bound)`, or 0 if `bound` is 0.
    pub fn below(&mut self, bound: usize) -> usize {
        self.draws += 1;
        let bits = xxh3_64_with_seed(&self.draws.to_le_bytes(), self.seed);
        usize::try_from(bits % bound.max(1) as u64).unwrap_or(0)
    }

    /// True once in `times`.
    pub fn one_in(&mut self, times: usize) -> bool {
        self.below(times) == 0
    }

    /// True or false.
    pub fn flag(&mut self) -> bool {
        self.one_in(2)
    }

    /// One of the choices.
    pub fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())].clone()
    }

    /// A list with one of these lengths.
    pub fn list<T>(
        &mut self,
        lengths: RangeInclusive<usize>,
        mut item: impl FnMut(&mut Self) -> T,
    ) -> Vec<T> {
        let length = *lengths.start() + self.below(lengths.count());
        (0..length).map(|_| item(self)).collect()
    }

    /// A limit, or a number just beside it.
    pub fn around(&mut self, limit: u64) -> u64 {
        self.pick(&[limit.saturating_sub(1), limit, limit.saturating_add(1)])
    }

    /// The name itself half of the time, and otherwise a near miss.
    pub fn near(&mut self, name: impl AsRef<[u8]>) -> Vec<u8> {
        let mut name = name.as_ref().to_vec();
        for _ in 0..self.pick(&[0, 0, 0, 0, 1, 1, 1, 2]) {
            self.change(&mut name);
        }
        name
    }

    /// Like [`Self::near`] one of these names, in printable ASCII.
    pub fn near_text(&mut self, names: &[&str]) -> String {
        self.near_with(names, |byte| matches!(byte, b' '..=b'~'))
    }

    /// Like [`Self::near`] one of these names, of letters, digits, dots, hyphens and stars.
    pub fn near_host(&mut self, names: &[&str]) -> String {
        self.near_with(names, |byte| byte.is_ascii_alphanumeric() || b".-*".contains(&byte))
    }

    fn near_with(&mut self, names: &[&str], is_allowed: fn(u8) -> bool) -> String {
        let name = self.pick(names);
        let near = self.near(name);
        let is_valid = near.iter().copied().all(is_allowed);
        String::from_utf8(near).ok().filter(|_| is_valid).unwrap_or_else(|| name.to_owned())
    }

    fn change(&mut self, name: &mut Vec<u8>) {
        let (added, separator) = (self.pick(ADDED), self.pick(SEPARATORS));
        let Some(last) = name.len().checked_sub(1) else { return name.push(added) };
        // Most mistakes are at an end of the name, or where two parts meet.
        let borders: Vec<_> = (0..=last).filter(|it| SEPARATORS.contains(&name[*it])).collect();
        let anywhere = self.below(name.len());
        let border = if borders.is_empty() { anywhere } else { self.pick(&borders) };
        let place = self.pick(&[0, last, last, border, anywhere, anywhere]);
        match self.below(12) {
            0 | 1 => name.push(added),
            2 => name.insert(place, added),
            3 => _ = name.remove(place),
            4 => name.insert(place, name[place]),
            5 => name[place] = name[place].wrapping_add(1),
            6 => name[place] = name[place].wrapping_sub(1),
            7 if name[place].is_ascii_alphabetic() => name[place] ^= b'a' - b'A',
            7 => name.make_ascii_uppercase(),
            8 => name.extend([separator, b'x']),
            9 => _ = name.splice(..0, [b'x', separator]),
            10 => name.truncate(place),
            _ => _ = name.drain(..=place),
        }
    }
}
