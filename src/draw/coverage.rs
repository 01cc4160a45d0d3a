//! Finds the variants and fields that a generator never draws.
//!
//! The values are read from their `Debug` form, so a new field is checked without a change to any
//! test. A new variant does not compile until its enum's [`variants!`](crate::variants) lists it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

/// An enum's name, and the names of all its variants.
pub struct Variants(pub &'static str, pub &'static [&'static str]);

/// Lists the variants of an enum, and fails to compile if one is missing.
#[macro_export]
macro_rules! variants {
    ($name:ident: $($variant:ident)+) => {{
        let _ = |value: &$name| match value { $($name::$variant { .. })|+ => {} };
        $crate::Variants(stringify!($name), &[$(stringify!($variant)),+])
    }};
}

/// What was drawn at each place. A place is named by the two types or variants around it, and its
/// field: `Range.Range.limit`. The content of an option adds `?`, and that of a list `[]`.
#[derive(Default)]
pub struct Coverage(BTreeMap<String, Place>);

#[derive(Default)]
struct Place {
    /// The variants and structs.
    names: BTreeSet<String>,
    /// Up to two of the numbers, texts, flags and lengths.
    values: BTreeSet<String>,
    has_fields: bool,
}

impl Coverage {
    /// Reads these values.
    pub fn of<T: Debug>(values: impl IntoIterator<Item = T>) -> Self {
        let mut coverage = Self::default();
        for value in values {
            coverage.read(&mut format!("{value:?}").as_str(), "", "");
        }
        coverage
    }

    /// Checks that each enum was drawn in full, and that no place always has the same value.
    ///
    /// # Panics
    /// If not. Places with a part of their name in `constants` are exempt.
    #[track_caller]
    pub fn assert_complete(&self, enums: &[Variants], constants: &[&str]) {
        let is_exempt = |name: &str| constants.iter().any(|it| name.contains(it));
        let gaps = self.gaps(enums).into_iter().filter(|it| !is_exempt(it)).collect::<Vec<_>>();
        assert!(gaps.is_empty(), "the generator has gaps: {gaps:#?}");
    }

    fn gaps(&self, enums: &[Variants]) -> Vec<String> {
        let is_within =
            |place: &Place, all: &[&str]| place.names.iter().all(|it| all.contains(&it.as_str()));
        let mut gaps = Vec::new();
        for Variants(name, all) in enums {
            if !self.0.values().any(|it| it.names.len() == all.len() && is_within(it, all)) {
                gaps.push(format!("{name} lacks a variant"));
            }
        }
        for (name, place) in &self.0 {
            let kinds = place.names.len() + place.values.len();
            if kinds == 1 && !place.has_fields {
                gaps.push(format!("{name} never changes"));
            } else if place.names.len() > 1 && !enums.iter().any(|it| is_within(place, it.1)) {
                gaps.push(format!("{name} is an enum that is not listed"));
            }
        }
        gaps
    }

    /// Takes one value from the start of `text`. `outer` is the type or variant that holds it.
    fn read(&mut self, text: &mut &str, place: &str, outer: &str) {
        if skip(text, "[") {
            let mut length = 0;
            while !skip(text, "]") {
                self.read(text, &format!("{place}[]"), outer);
                skip(text, ", ");
                length += 1;
            }
            return self.note(place, &length.to_string());
        }
        if skip(text, "Some(") {
            self.read(text, &format!("{place}?"), outer);
            skip(text, ")");
            return self.note(place, "some");
        }
        let word = take_word(text);
        let has_fields = self.read_fields(text, outer, word);
        if !has_fields && !word.starts_with(char::is_uppercase) {
            return self.note(place, word);
        }
        let seen = self.0.entry(place.to_owned()).or_default();
        seen.has_fields |= has_fields;
        seen.names.insert(word.to_owned());
    }

    fn read_fields(&mut self, text: &mut &str, outer: &str, name: &str) -> bool {
        if skip(text, "(") {
            let mut position = 0;
            while !skip(text, ")") {
                self.read(text, &format!("{outer}.{name}.{position}"), name);
                skip(text, ", ");
                position += 1;
            }
        } else if skip(text, " { ") {
            while !skip(text, " }") && !skip(text, ".. }") {
                let field = take_word(text).trim_end_matches(':');
                skip(text, " ");
                self.read(text, &format!("{outer}.{name}.{field}"), name);
                skip(text, ", ");
            }
        } else {
            return false;
        }
        true
    }

    fn note(&mut self, place: &str, value: &str) {
        let values = &mut self.0.entry(place.to_owned()).or_default().values;
        if values.len() < 2 {
            values.insert(value.to_owned());
        }
    }
}

fn skip(text: &mut &str, start: &str) -> bool {
    assert!(!text.is_empty() || start == "(" || start == " { ", "a `Debug` form is not closed");
    text.strip_prefix(start).map(|rest| *text = rest).is_some()
}

/// Takes a name, a number, or a text with its quotes.
fn take_word<'a>(text: &mut &'a str) -> &'a str {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let end = text.bytes().position(|byte| {
        is_quoted ^= byte == b'"' && !is_escaped;
        is_escaped = byte == b'\\' && !is_escaped;
        !is_quoted && b" ,()]".contains(&byte)
    });
    let (word, rest) = text.split_at(end.unwrap_or(text.len()));
    assert!(!word.is_empty() || rest.starts_with('('), "an unknown `Debug` form: {rest}");
    *text = rest;
    word
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    #[expect(dead_code, reason = "only its `Debug` form is read")]
    enum Shape {
        Dot,
        Line { name: &'static str, ends: Vec<Option<u8>>, is_bold: bool },
    }

    #[test]
    fn a_variant_or_a_field_that_is_never_drawn_is_a_gap() {
        let line = |name, ends| Shape::Line { name, ends, is_bold: false };
        let lines = [line("a \"), ", vec![Some(1), None]), line("b\\", vec![Some(1)])];
        assert_eq!(
            Coverage::of(lines).gaps(&[variants!(Shape: Dot Line)]),
            ["Shape lacks a variant", ".Line.ends[]? never changes", ".Line.is_bold never changes"]
        );
    }
}
