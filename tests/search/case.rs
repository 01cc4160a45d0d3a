//! A case is a seed, and the choices that the search has changed since.
//!
//! Each choice has a path, such as `a.success.count`, and depends only on that path and the seed. So
//! changing one choice leaves all others as they were. The simplest value is always 0.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use quorate_protocol::random::Random;
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Case {
    pub(crate) seed: u64,
    changes: BTreeMap<String, usize>,
}

/// A value below `count`.
#[derive(Clone, Copy)]
pub(crate) struct Choice {
    pub(crate) value: usize,
    count: usize,
}

/// The choices that a case has made, by their paths.
pub(crate) type Choices = BTreeMap<String, Choice>;

impl Case {
    pub(crate) fn of(seed: u64) -> Self {
        Self { seed, changes: BTreeMap::new() }
    }

    pub(crate) fn with(&self, changes: impl Iterator<Item = (String, usize)>) -> Self {
        Self { seed: self.seed, changes: self.changes.clone().into_iter().chain(changes).collect() }
    }

    /// The case with a few other choices. It keeps its call and its store.
    pub(crate) fn changed(&self, made: &Choices, random: &mut Random) -> Self {
        let is_kept = |path: &str| path == "a.call" || path == "store";
        let open: Vec<_> =
            made.iter().filter(|(path, it)| it.count > 1 && !is_kept(path)).collect();
        self.with((0..1 + open.len() / 8).map(|_| {
            let (path, Choice { value, count }) = open[below(random, open.len())];
            let other = (value + 1 + below(random, count - 1)) % count;
            let values = [other, other, 0, count - 1];
            (
                path.clone(),
                values.get(below(random, 4)).copied().filter(|it| it != value).unwrap_or(other),
            )
        }))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.seed)?;
        self.changes.iter().try_for_each(|(path, value)| write!(f, " {path}={value}"))
    }
}

impl FromStr for Case {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut words = text.split_whitespace();
        let mut case = Self::of(words.next().unwrap_or_default().parse()?);
        for word in words {
            let (path, value) = word.split_once('=').unwrap_or((word, ""));
            case.changes.insert(path.to_owned(), value.parse()?);
        }
        Ok(case)
    }
}

/// Makes the choices of a case, and records them.
pub(crate) struct Draw<'a> {
    case: &'a Case,
    pub(crate) made: Choices,
}

impl<'a> Draw<'a> {
    pub(crate) fn of(case: &'a Case) -> Self {
        Self { case, made: Choices::new() }
    }

    /// A value below `count`. It is the `usual` one, unless the case has changed it.
    pub(crate) fn choose(
        &mut self,
        path: &str,
        count: usize,
        usual: impl FnOnce(&mut Random) -> usize,
    ) -> usize {
        let mut random = Random::new(xxh3_64_with_seed(path.as_bytes(), self.case.seed));
        let value = self.case.changes.get(path).copied().unwrap_or_else(|| usual(&mut random));
        let value = value.min(count - 1);
        self.made.insert(path.to_owned(), Choice { value, count });
        value
    }

    pub(crate) fn one_of<T: Clone>(&mut self, path: &str, all: &[T]) -> T {
        all[self.choose(path, all.len(), |random| below(random, all.len()))].clone()
    }

    /// One of `all`, and `usual` unless the case has changed it.
    pub(crate) fn given<T: Copy + PartialEq>(&mut self, path: &str, all: &[T], usual: T) -> T {
        all[self.choose(path, all.len(), |_| all.iter().position(|it| *it == usual).unwrap_or(0))]
    }

    pub(crate) fn chance(&mut self, path: &str, percent: usize) -> bool {
        self.choose(path, 2, |random| usize::from(below(random, 100) < percent)) == 1
    }

    /// `most` in `percent` of the cases, and otherwise mostly 1. A few are a half of it, or a quarter, and so on.
    pub(crate) fn size(&mut self, path: &str, most: usize, percent: usize) -> usize {
        let top = most.ilog2() as usize;
        let level = self.choose(path, top + 1, |random| match below(random, 100) {
            drawn if drawn < percent => top,
            90.. => below(random, top + 1),
            _ => 0,
        });
        most >> (top - level)
    }
}

pub(crate) fn below(random: &mut Random, count: usize) -> usize {
    usize::try_from(random.below(count as u64)).expect("it is below a usize")
}
