//! Reads the keys that `--encrypt-to` and `--identity` name.

use std::path::Path;

use quorate_backup::Error;
use quorate_backup::encryption::{Identities, Recipients};
use quorate_backup::keys::Recipient;
use quorate_net::text;

const KEY_FILE_BYTES: u64 = 1 << 20;
const PRIVATE: &str = "AGE-SECRET-KEY-";
/// A key has at least 59 letters and digits in a row, and few words in a path have this many.
const LONGEST_WORD: usize = 24;

/// An argument as a message may repeat it: without whatever could be part of a key.
fn without_keys(argument: &str) -> String {
    let runs = argument.split_inclusive(|letter: char| !letter.is_ascii_alphanumeric());
    runs.map(|run| {
        let end = run.trim_start_matches(|letter: char| letter.is_ascii_alphanumeric());
        if run.len() - end.len() <= LONGEST_WORD {
            return run.to_owned();
        }
        let public_start = if run.starts_with("age1") { &run[..12] } else { "" };
        format!("{public_start}...{end}")
    })
    .collect()
}

/// Parses the lines of a file of keys. A line may be a secret, so no message repeats one.
fn keys_in<T: std::str::FromStr>(path: &Path, kind: &str) -> Result<Vec<T>, Error> {
    let name = path.to_string_lossy();
    if name.to_ascii_uppercase().contains(PRIVATE) {
        return Err(Error::usage(format!("a private key was given in place of a file of {kind}")));
    }
    let name = if path.exists() { name.into_owned() } else { without_keys(&name) };
    let text = text::read_file(path, KEY_FILE_BYTES).map_err(|it| Error::text_file(&name, &it))?;
    let lines = text.split(['\n', '\r']).map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let keys: Option<Vec<T>> = lines.map(|line| line.parse().ok()).collect();
    keys.filter(|keys| !keys.is_empty())
        .ok_or_else(|| Error::usage(format!("{name} must have {kind}, one on each line")))
}

/// Each word is a key, or a file of keys.
pub(super) fn recipients(words: &[String]) -> Result<Recipients, Error> {
    let mut keys: Vec<Recipient> = Vec::new();
    for word in words {
        match word.trim().parse() {
            Ok(key) => keys.push(key),
            Err(_) if word.starts_with("age1") && !Path::new(word).exists() => {
                let word = without_keys(word);
                return Err(Error::usage(format!(
                    "--encrypt-to: {word} is mistyped, or is not a key that age-keygen makes"
                )));
            }
            Err(_) => keys.extend(keys_in(Path::new(word), "public keys such as age1...")?),
        }
    }
    if keys.iter().any(Recipient::is_post_quantum) && !keys.iter().all(Recipient::is_post_quantum) {
        return Err(Error::usage(
            "--encrypt-to: post-quantum keys (age1pq1...) protect nothing beside other keys: \
             give only one kind",
        ));
    }
    Ok(Recipients(keys))
}

pub(super) fn identities(file: Option<&Path>) -> Result<Identities, Error> {
    let keys = file.map(|file| keys_in(file, "private keys as age-keygen writes them"));
    Ok(Identities(keys.transpose()?.unwrap_or_default()))
}
