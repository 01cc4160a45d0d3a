//! Reads and escapes text that comes from users.

use std::borrow::Cow;
use std::fmt::Write as _;

use jiff::{Span, SpanRelativeTo};
use quorate_actors::runtime::logging::is_unprintable;

/// Escapes a name, a key or a value for a terminal: printable text is kept, and other bytes become `\xNN`.
#[must_use]
pub fn escape(bytes: &[u8]) -> String {
    escaped(bytes).into_owned()
}

/// Like [`escape`], but does not copy plain ASCII.
#[must_use]
pub fn escaped(bytes: &[u8]) -> Cow<'_, str> {
    if bytes.iter().all(|byte| matches!(byte, b' '..=b'~') && *byte != b'\\') {
        return str::from_utf8(bytes).unwrap_or_default().into();
    }
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => out.push_str("\\\\"),
                '\n' => out.push_str("\\n"),
                '\t' => out.push_str("\\t"),
                control if is_unprintable(control) => {
                    let mut buffer = [0; 4];
                    for byte in control.encode_utf8(&mut buffer).bytes() {
                        let _ = write!(out, "\\x{byte:02x}");
                    }
                }
                plain => out.push(plain),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    out.into()
}

/// Makes finished output safe for a terminal, whatever a server or a file has put into it. Lines,
/// tabs and the result of [`escape`] are kept. The rest is escaped as in JSON, so JSON keeps its
/// meaning.
#[must_use]
pub fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if is_unprintable(character) && !matches!(character, '\n' | '\t') {
            let _ = write!(out, "\\u{:04x}", u32::from(character));
        } else {
            out.push(character);
        }
    }
    out
}

/// Quotes a word for a command that the user is advised to run, unless no shell would change it.
#[must_use]
pub fn shell_word(word: &str) -> String {
    match shlex::try_quote(word) {
        Ok(quoted) if !word.contains(is_unprintable) => quoted.into_owned(),
        // Inside plain quotes, such a character would reach the terminal as it is.
        _ => format!("$'{}'", escape(word.as_bytes()).replace('\'', "\\'")),
    }
}

/// Parses a duration into milliseconds: `10s`, `1h30m`, `1d` or `250ms`.
///
/// # Errors
/// If the word is not a duration above zero.
pub fn milliseconds(word: &str) -> Result<u64, String> {
    match waiting(word)? {
        0 => Err("the time must be longer than 0".to_owned()),
        time => Ok(time),
    }
}

/// Like [`milliseconds`], but also accepts zero.
///
/// # Errors
/// If the word is not a duration. A number without a unit is none, unless it is zero.
pub fn waiting(word: &str) -> Result<u64, String> {
    const FORMS: &str = "write a time such as 250ms, 10s, 5m, 2h or 1d";
    const TOO_LONG: &str = "the time is too long";
    match word.parse::<u64>() {
        Ok(0) => return Ok(0),
        Ok(bare) => {
            return Err(format!(
                "the time has no unit: write {bare}s for seconds, or {bare}ms for milliseconds"
            ));
        }
        Err(_) => {}
    }
    let time =
        word.parse().and_then(|it: Span| it.to_duration(SpanRelativeTo::days_are_24_hours()));
    let time = time.map_err(|error| if error.is_range() { TOO_LONG } else { FORMS })?;
    if time.subsec_nanos() % 1_000_000 != 0 {
        return Err("the time must be a whole number of milliseconds".to_owned());
    }
    time.as_millis().try_into().map_err(|_| "the time must not be negative".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_text_keeps_its_lines_and_json_its_meaning() {
        assert_eq!(printable("a\tb\\x1b\n\x1b[2J\r"), "a\tb\\x1b\n\\u001b[2J\\u000d");
        let value = serde_json::json!("a\u{202e}\u{9b}\\\u{200f}");
        let text = printable(&value.to_string());
        assert!(text.is_ascii(), "{text}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), value);
    }

    #[test]
    fn a_word_in_advice_is_one_printable_word_for_the_shell() {
        for (word, wanted) in [
            ("jobs/a-1", "jobs/a-1"),
            ("", "''"),
            ("a b;$(c)", "'a b;$(c)'"),
            ("it's", r#""it's""#),
            ("it's $a", r#""it's "'$a'"#),
            ("\x1b'\\\n", r"$'\x1b\'\\\n'"),
        ] {
            assert_eq!(shell_word(word), wanted);
        }
    }

    #[test]
    fn times_are_read_with_their_units() {
        for (word, wanted) in [
            ("250ms", 250),
            ("10s", 10_000),
            ("5m", 300_000),
            ("2h", 7_200_000),
            ("1d", 86_400_000),
            ("36500d", 36_500 * 86_400_000),
            ("1w", 7 * 86_400_000),
            ("1.5s", 1_500),
            ("1h30m", 5_400_000),
        ] {
            assert_eq!(milliseconds(word), Ok(wanted), "{word}");
        }
        assert_eq!(["0", "0ms", "0s", "0d"].map(waiting), [const { Ok(0) }; 4]);
    }

    #[test]
    fn a_time_that_is_not_an_exact_number_of_milliseconds_is_refused() {
        for (words, why) in [
            (&["", "s", "-1", "1.5", "5M", "1mo", "1y", "P1M", "1:30"][..], "such as"),
            (&["3600", "+3600"], "3600s for seconds, or 3600ms"),
            (&["0", "0s"], "than 0"),
            (&["-1s", "5m ago"], "negative"),
            (&["1.5ms", "1us"], "whole number"),
            (&["213503982335d"], "too long"),
            (&["99999999999999999999", "99999999999999999999d"], "time"),
        ] {
            for word in words {
                let error = milliseconds(word).expect_err(word);
                assert!(error.contains(why), "{word}: {error}");
            }
        }
    }
}
