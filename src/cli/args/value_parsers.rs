//! Parsers for argument values: ids, and values that begin with a dash.
//!
//! clap treats any argument with a leading dash as a flag and quotes it in its error, as for
//! `quorate put motd "-- closed --"` or a certificate. No flag contains a space or starts with
//! three dashes, so such arguments must be values. They pass through clap with a zero byte in
//! front, which no real argument can contain (execve(2)).

use std::convert::Infallible;
use std::ffi::OsString;

const MARK: char = '\0';

/// The commands that take arbitrary user data as arguments.
const WITH_VALUES: [&str; 4] = ["put", "set", "append", "cas"];

/// Marks the arguments that only look like flags. Also returns whether the command takes values.
#[must_use]
pub fn marked(words: impl Iterator<Item = OsString>) -> (Vec<OsString>, bool) {
    let mut takes_values = false;
    let mut marked = Vec::new();
    let mut may_be_flag = true;
    for word in words {
        may_be_flag &= word != "--";
        takes_values |= may_be_flag && WITH_VALUES.iter().any(|name| word == *name);
        let is_value = may_be_flag && takes_values && word.to_str().is_some_and(is_value);
        marked.push(if is_value {
            let mut with_mark = OsString::from(MARK.to_string());
            with_mark.push(word);
            with_mark
        } else {
            word
        });
    }
    (marked, takes_values)
}

/// Whether an argument begins with a dash but cannot be a flag.
fn is_value(word: &str) -> bool {
    let name = word.split_once('=').map_or(word, |(name, _)| name);
    word.starts_with("---") || (word.starts_with('-') && name.contains(char::is_whitespace))
}

/// Removes the mark, returning the argument as it was typed.
pub(crate) fn typed(word: &str) -> Result<String, Infallible> {
    Ok(word.strip_prefix(MARK).unwrap_or(word).to_owned())
}

/// Parses a node id: `3`, or `n3` as commands print it.
pub(crate) fn node_id(word: &str) -> Result<u64, String> {
    let digits = word.strip_prefix('n').unwrap_or(word);
    digits.parse().map_err(|_| "write a node's number, as in 3 or n3".to_owned())
}

/// Parses a lease: its number, or its id in hexadecimal as etcdctl writes it. Digits alone are
/// decimal, unless they are padded with zeros to sixteen or follow `0x`.
pub(crate) fn lease_id(word: &str) -> Result<u64, String> {
    let is_padded = word.len() == 16 && word.starts_with('0');
    let decimal = word.parse().ok().filter(|_| !is_padded);
    let hexadecimal = || u64::from_str_radix(word.strip_prefix("0x").unwrap_or(word), 16).ok();
    decimal
        .or_else(hexadecimal)
        .ok_or_else(|| "write a lease as 26, 0x1a or 000000000000001a".to_owned())
}

/// Parses the lease of a write. In the protocol, 0 would make a key that never expires.
pub(crate) fn granted_lease(word: &str) -> Result<u64, String> {
    match lease_id(word)? {
        0 => Err("no lease has the number 0: leave --lease out for a lasting key".to_owned()),
        lease => Ok(lease),
    }
}

/// Parses `SESSION:ID`, which identifies a write.
pub(crate) fn write_id(word: &str) -> Result<(u64, u64), String> {
    let numbers = word
        .split_once(':')
        .and_then(|(session, id)| Some((session.parse().ok()?, id.parse().ok()?)));
    numbers.ok_or_else(|| "write SESSION:ID, as in 5044031582654955:17".to_owned())
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn a_write_is_named_by_its_session_and_id() {
        assert_eq!(write_id("91:4"), Ok((91, 4)));
        assert!(write_id("91").is_err() && write_id("91:x").is_err());
    }

    #[test]
    fn a_lease_is_decimal_unless_it_is_written_as_etcdctl_does() {
        for word in ["32", "032", "0x20", "0000000000000020"] {
            assert_eq!(lease_id(word), Ok(32), "{word}");
        }
        assert_eq!(lease_id("694d77aa9e38260f"), Ok(0x694d_77aa_9e38_260f));
        assert!(lease_id("").is_err() && lease_id("99999999999999999999").is_err());
    }

    #[test]
    fn only_what_can_be_no_flag_is_a_value() {
        for word in ["-----BEGIN KEY-----\nx", "-h db1 -p 5432", "--- a", "- x"] {
            assert!(is_value(word), "{word}");
        }
        for word in ["-v", "--json", "--expect=a b", "-5", "-", "--", "a -b", "-ojson"] {
            assert!(!is_value(word), "{word}");
        }
        let words = ["quorate", "put", "k", "-a b"].map(OsString::from);
        let (marked, takes_values) = marked(words.into_iter());
        assert!(takes_values);
        let last = marked.last().and_then(|word| word.to_str()).map(typed);
        assert_eq!(last, Some(Ok("-a b".to_owned())));
    }
}
