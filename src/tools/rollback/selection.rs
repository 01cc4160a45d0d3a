//! The keys that a rollback is about, and a way to read them in order.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_client::{Client, KeyRange, KeyValue, Pages, Range};
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::text::escape;

/// The prefixes and patterns, as the user has given them. Their `Debug` form is hashed into the name
/// of an unfinished plan, so these names must stay.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Wanted {
    /// The values of `--prefix`.
    pub prefixes: Vec<Bytes>,
    /// The values of `--pattern`.
    pub patterns: Vec<Bytes>,
}

impl Wanted {
    /// All of them in quotes, for messages.
    pub fn shown(&self) -> String {
        let all = self.prefixes.iter().chain(&self.patterns);
        all.map(|it| format!("\"{}\"", escape(it))).collect::<Vec<_>>().join(", ")
    }

    /// Prefixes that cover all these keys, in order. None of them begins with another.
    pub fn covering(&self) -> Vec<Bytes> {
        let start = |it: &Bytes| it.slice(..it.iter().take_while(|byte| **byte != b'*').count());
        let mut all: Vec<_> =
            self.prefixes.iter().cloned().chain(self.patterns.iter().map(start)).collect();
        all.sort();
        all.dedup_by(|later, earlier| later.starts_with(earlier));
        all
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.prefixes.iter().any(|prefix| key.starts_with(prefix))
            || self.patterns.iter().any(|pattern| matches(pattern, key))
    }

    /// Removes the prefixes and patterns that match this key.
    pub(super) fn strike(&mut self, key: &[u8]) {
        self.prefixes.retain(|prefix| !key.starts_with(prefix));
        self.patterns.retain(|pattern| !matches(pattern, key));
    }

    /// The entries at a revision, or with 0 the current ones.
    pub(super) fn entries<'a>(&'a self, client: &'a Client, revision: u64) -> Entries<'a> {
        let prefixes = self.covering().into();
        Entries { wanted: self, client, revision, prefixes, pages: None, page: VecDeque::new() }
    }
}

/// Glob crates expect paths, but keys are any bytes. The time is O(pattern length × key length).
fn matches(pattern: &[u8], key: &[u8]) -> bool {
    // Whether the pattern so far matches the first `n` bytes of the key.
    let mut ends = vec![false; key.len() + 1];
    ends[0] = true;
    for part in pattern.chunk_by(|one, next| (*one, *next) == (b'*', b'*')) {
        let mut before = ends[0];
        ends[0] &= part[0] == b'*';
        for (place, byte) in key.iter().enumerate() {
            let was = ends[place + 1];
            ends[place + 1] = match part {
                b"*" => was || (ends[place] && *byte != b'/'),
                [literal] => before && literal == byte,
                _ => was || ends[place],
            };
            before = was;
        }
    }
    ends[key.len()]
}

/// Reads the selected entries in order, a page at a time.
pub(super) struct Entries<'a> {
    wanted: &'a Wanted,
    client: &'a Client,
    revision: u64,
    prefixes: VecDeque<Bytes>,
    pages: Option<Pages>,
    page: VecDeque<KeyValue>,
}

impl Entries<'_> {
    /// Takes the next entry, unless its key comes after `last`.
    pub(super) async fn next(&mut self, last: Option<&[u8]>) -> Result<Option<KeyValue>, Error> {
        while self.page.is_empty() {
            let Some(pages) = &mut self.pages else {
                let Some(prefix) = self.prefixes.pop_front() else { return Ok(None) };
                let range =
                    Range { revision: self.revision, ..Range::of(KeyRange::Prefix(prefix)) };
                self.pages = Some(self.client.pages(range).await?);
                continue;
            };
            match pages.next().await? {
                Some(page) => {
                    self.page.extend(page.into_iter().filter(|it| self.wanted.has(&it.key)));
                }
                None => self.pages = None,
            }
        }
        let is_beyond =
            self.page.front().zip(last).is_some_and(|(next, last)| next.key[..] > *last);
        Ok(if is_beyond { None } else { self.page.pop_front() })
    }
}

#[cfg(test)]
mod tests {
    use quorate_draw::{Draw, both_ways};

    use super::*;

    /// Tries every way in which the stars could take bytes.
    fn fits(pattern: &[u8], key: &[u8]) -> bool {
        let takes = |rest, most: usize| (0..=most).any(|taken| fits(rest, &key[taken..]));
        match pattern {
            [] => key.is_empty(),
            [b'*', b'*', rest @ ..] => takes(rest, key.len()),
            [b'*', rest @ ..] => takes(rest, key.iter().take_while(|it| **it != b'/').count()),
            [byte, rest @ ..] => key.first() == Some(byte) && fits(rest, &key[1..]),
        }
    }

    /// A key that nearly fits a pattern.
    fn key_near(draw: &mut Draw, pattern: &[u8]) -> Vec<u8> {
        let filled = pattern.iter().flat_map(|byte| match byte {
            b'*' => draw.pick(&[&b""[..], b"a", b"ab", b"/", b"\xff\n"]).to_vec(),
            other => vec![*other],
        });
        let filled: Vec<u8> = filled.collect();
        draw.near(filled)
    }

    #[test]
    fn one_star_stays_within_a_folder_and_all_else_is_literal() {
        both_ways(5_000, |draw| {
            let text = |draw: &mut Draw, parts: &[&str]| {
                Bytes::from(draw.list(1..=4, |it| it.pick(parts)).concat())
            };
            let prefixes = draw.list(0..=2, |it| text(it, &["a", "ab", "/", "*"]));
            let patterns = draw.list(1..=2, |it| text(it, &["a", "b", "/", ".", "?", "*", "**"]));
            let aim = draw.pick(&[&prefixes[..], &patterns].concat());
            let key = key_near(draw, &aim);
            let mut wanted = Wanted { prefixes, patterns };
            let mut left = wanted.clone();
            left.prefixes.retain(|it| !key.starts_with(it));
            left.patterns.retain(|it| !fits(it, &key));
            let is_wanted = left.shown() != wanted.shown();
            let case = format!("{wanted:?} {}", escape(&key));
            assert_eq!(wanted.has(&key), is_wanted, "{case}");

            let covering = wanted.covering();
            let reads = covering.iter().filter(|it| key.starts_with(it)).count();
            assert!(
                covering.is_sorted() && (usize::from(is_wanted)..=1).contains(&reads),
                "{case}"
            );
            wanted.strike(&key);
            assert_eq!(wanted.shown(), left.shown(), "{case}");
            is_wanted
        });
    }

    #[test]
    fn only_the_keys_that_begin_like_a_pattern_are_read() {
        let patterns = vec!["/r/**/shop/*".into(), "/r/ns/a.b".into(), "x*".into()];
        let wanted = Wanted { prefixes: vec!["/r/z".into(), "p/".into()], patterns };
        assert_eq!(wanted.covering(), ["/r/", "p/", "x"]);
    }
}
