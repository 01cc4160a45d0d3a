//! Refuses a run that would overwrite a key which no benchmark has created.
//!
//! The benchmark recognises its keys by their values, which are the same in every run and version.
//! That needs no record in the store, and it notices a key that a user has taken over since.

use quorate_client::{Client, KeyRange};

use super::SEED;
use super::keys::Keys;
use super::options::Operation;
use super::settings::Settings;
use super::workload::{SECOND_KEY, value};
use crate::Error;
use crate::text::escape;

/// How many bytes at the start of a value identify it.
const MARK_BYTES: usize = 8;

/// Checks all keys that a run with these settings may write.
pub(super) async fn check(client: &Client, settings: &Settings) -> Result<(), Error> {
    let mut keys = Keys::new(settings, SEED);
    let mut end = keys.bytes(settings.keys - 1).to_vec();
    // The range ends after the last key and its second key.
    if let Some(digit) = end.last_mut() {
        *digit += 1;
    }
    let range = KeyRange::Between { start: keys.bytes(0), end: end.into() };
    let mark = value(MARK_BYTES, SEED);
    // Values of 0 or 1 bytes could be anybody's text, so only a run with that size accepts them.
    let is_own = |value: &[u8]| {
        is_marked(value, &mark) && (!value.is_ascii() || settings.value_bytes == value.len().min(1))
    };
    let advice = "Another --key-bytes gives the benchmark other keys";
    check_range(client, range, |key| is_written(settings, key), is_own, advice).await
}

/// Fails at the first key in `range` that the run writes, unless its value is the benchmark's own.
pub(super) async fn check_range(
    client: &Client,
    range: KeyRange,
    is_written: impl Fn(&[u8]) -> bool,
    is_own: impl Fn(&[u8]) -> bool,
    advice: &str,
) -> Result<(), Error> {
    let mut scan = client.store().scan(range);
    while let Some(entry) = scan.next().await.transpose()? {
        if is_written(&entry.key) && (entry.lease != 0 || !is_own(&entry.value)) {
            return Err(Error::usage(format!(
                "the benchmark would overwrite the key {}, which it does not recognise as its \
                 own: nothing was written. {advice}",
                escape(&entry.key)
            )));
        }
    }
    Ok(())
}

/// Whether a key between the run's first and last key is one of the run's keys.
fn is_written(settings: &Settings, key: &[u8]) -> bool {
    let first = key.strip_suffix(SECOND_KEY).filter(|_| settings.what == Operation::Txn);
    let key = first.unwrap_or(key);
    key.len() == settings.key_bytes
        && key.iter().skip(settings.prefix.len()).all(u8::is_ascii_digit)
}

/// Whether a value begins with the mark. A short value has only its start, which `append` repeats.
fn is_marked(mut value: &[u8], mark: &[u8]) -> bool {
    while !value.is_empty() && !value.starts_with(mark) {
        match value.iter().zip(mark).take_while(|(a, b)| a == b).count() {
            0 => return false,
            same => value = &value[same..],
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_every_size_are_recognised_also_after_appends() {
        let mark = value(MARK_BYTES, SEED);
        assert_eq!(mark, *b"\x3d\x91\xae\x2a\x00\x1a\x2c\x0e", "stored values have these bytes");
        for first in 1..20 {
            for second in 0..20 {
                assert!(is_marked(&[value(first, SEED), value(second, SEED)].concat(), &mark));
            }
        }
        assert!(!is_marked(b"mine", &mark));
        assert!(!is_marked(&[&mark[..7], b"mine"].concat(), &mark));
    }
}
