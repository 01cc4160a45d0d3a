//! Names the character that spoils a setting. The setting is not quoted, since it may be a secret.

use super::flag_set::FlagSet;
use crate::Error;

/// Adds the stray characters of the flags that a refusal names. As in etcd, a text may have quotes
/// and spaces, so they are a likely cause only once it is refused.
pub(super) fn explain(flag_set: &FlagSet, failed: Error) -> Error {
    let words = failed.message.split(|it: char| !it.is_ascii_alphanumeric() && it != '-');
    let flags: Vec<&str> = words.filter_map(|word| word.strip_prefix("--")).collect();
    let mut lines = vec![failed.message.clone()];
    for (flag, value) in flag_set.values.iter().filter(|(flag, _)| flags.contains(flag)) {
        let cause = clause(value, |it| " \"'".contains(it) || is_hard_to_see(it));
        lines.extend((!cause.is_empty()).then(|| format!("Check the value of --{flag}{cause}")));
    }
    Error { message: lines.join("\n"), ..failed }
}

/// A clause to append to a refusal, about the first character that `is_stray`. Empty if none is.
pub(super) fn clause(text: &str, is_stray: fn(char) -> bool) -> String {
    let Some((at, character)) = text.char_indices().find(|(_, it)| is_stray(*it)) else {
        return String::new();
    };
    let place = match at {
        0 => "begins with",
        _ if at + character.len_utf8() == text.len() => "ends with",
        _ => "contains",
    };
    format!(": it {place} {}", name(character))
}

/// Whether no switch, number or time has this character.
pub(super) fn is_outside_words(character: char) -> bool {
    !character.is_ascii_alphanumeric() && !"+-._µ".contains(character)
}

/// Whether an editor may hide this character, or show it like another one.
pub(super) fn is_hard_to_see(character: char) -> bool {
    character.is_control() || !(character.is_ascii() || character.is_alphanumeric())
}

fn name(character: char) -> String {
    match character {
        '\r' => "a carriage return (\\r). Save the file with Unix line ends".to_owned(),
        '\n' => "a line break".to_owned(),
        '\t' => "a tab".to_owned(),
        ' ' => "a space".to_owned(),
        '\u{a0}' => "a no-break space (U+00A0)".to_owned(),
        '"' | '\'' => format!("a quote ({character})"),
        _ if character.is_ascii_graphic() => format!("\"{character}\""),
        _ => format!("the character U+{:04X}", u32::from(character)),
    }
}
