//! Finds the spaces that text from a web page or a chat brings along. They look like ordinary ones,
//! and TOML's own errors blame the quote or the key beside them.

use super::diagnostics::{ConfigText, Problem};

/// The odd spaces that keep a file from being TOML. Those in strings and comments do no harm.
pub(super) fn problems(source: &ConfigText<'_>) -> Vec<Problem> {
    let mut problems = Vec::new();
    let errors = toml::de::DeTable::parse_recoverable(source.text).1;
    let lines: Vec<usize> = errors
        .iter()
        .filter_map(toml::de::Error::span)
        .map(|it| source.position(it.start).0)
        .collect();
    let mut start = 0;
    for (line, number) in source.text.split_inclusive('\n').zip(1..) {
        if let Some((at, space)) = first_in_syntax(line).filter(|_| lines.contains(&number)) {
            let span = start + at..start + at + space.len_utf8();
            let name = if space == '\u{a0}' { "a no-break space" } else { "an unusual space" };
            let what = format!("{name} (U+{:04X})", u32::from(space));
            let remark = "TOML allows only ordinary spaces: type this line again".to_owned();
            problems.push(source.with_excerpt(&span, what, remark));
        }
        start += line.len();
    }
    problems
}

fn first_in_syntax(line: &str) -> Option<(usize, char)> {
    let mut quote = None;
    for (at, character) in line.char_indices() {
        match (quote, character) {
            (None, '#') => break,
            (None, '"' | '\'') => quote = Some(character),
            (None, _) if is_odd_space(character) => return Some((at, character)),
            (Some(open), _) if open == character => quote = None,
            _ => {}
        }
    }
    None
}

fn is_odd_space(character: char) -> bool {
    !character.is_ascii() && character.is_whitespace() || character == '\u{200b}'
}
