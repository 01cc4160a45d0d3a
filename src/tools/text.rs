//! Reads and escapes text that comes from users.

use std::fmt::Write as _;

use quorate_actors::runtime::logging::is_unprintable;

/// Escapes a name, a key or a value for a terminal: printable text is kept, and other bytes become `\xNN`.
#[must_use]
pub fn escape(bytes: &[u8]) -> String {
    let mut out = String::new();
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
    out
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
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-./:,@%+=".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        word.to_owned()
    } else if word.contains(is_unprintable) {
        format!("$'{}'", escape(word.as_bytes()).replace('\'', "\\'"))
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

/// Detects UTF-16 by its byte order mark, or by the zero in every second byte of ASCII text.
pub fn is_utf16(head: &[u8]) -> bool {
    let zeros = |first: usize| head.iter().skip(first).step_by(2).all(|byte| *byte == 0);
    let marked = head.starts_with(b"\xff\xfe") || head.starts_with(b"\xfe\xff");
    marked || (head.len() >= 4 && (zeros(0) || zeros(1)))
}

/// Parses a duration into milliseconds: `10s`, `5m`, `2h`, `1d`, `250ms` or `250`.
///
/// # Errors
/// If the word is not a duration above zero.
pub fn milliseconds(word: &str) -> Result<u64, String> {
    let digits = word.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    let scale = match word.strip_prefix(digits) {
        Some("" | "ms") => 1,
        Some("s") => 1_000,
        Some("m") => 60_000,
        Some("h") => 3_600_000,
        Some("d") => 86_400_000,
        _ => 0,
    };
    let number = digits.parse::<u64>().ok().and_then(|number| number.checked_mul(scale));
    let is_time = scale != 0 && !digits.is_empty() && digits.bytes().all(|it| it.is_ascii_digit());
    match number {
        Some(time @ 1..) => Ok(time),
        Some(0) if is_time => Err("the time must be longer than 0".to_owned()),
        None if is_time => Err("the time is too long".to_owned()),
        _ => Err("write a time such as 250ms, 10s, 5m, 2h or 1d".to_owned()),
    }
}

/// Like [`milliseconds`], but also accepts zero.
///
/// # Errors
/// If the word is not a duration.
pub fn waiting(word: &str) -> Result<u64, String> {
    if matches!(word, "0" | "0ms" | "0s" | "0m" | "0h" | "0d") { Ok(0) } else { milliseconds(word) }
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
            ("it's", r"'it'\''s'"),
            ("\x1b'\\\n", r"$'\x1b\'\\\n'"),
        ] {
            assert_eq!(shell_word(word), wanted);
        }
    }

    #[test]
    fn times_have_units_and_a_bare_number_is_milliseconds() {
        let times =
            [("250", 250), ("250ms", 250), ("10s", 10_000), ("5m", 300_000), ("2h", 7_200_000)];
        for (word, wanted) in times {
            assert_eq!(milliseconds(word), Ok(wanted));
        }
        for word in
            ["", "s", "0s", "-1s", "1.5s", "10 s", "10w", "99999999999999999999d", "213503982335d"]
        {
            assert!(milliseconds(word).is_err(), "{word}");
        }
        for (word, why) in [("213503982335d", "too long"), ("0s", "than 0"), ("1w", "such as")] {
            assert!(milliseconds(word).unwrap_err().contains(why), "{word}");
        }
    }
}
