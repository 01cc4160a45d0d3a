//! Encrypts backups to public keys in the format of `age` (age-encryption.org/v1), and decrypts them.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::path::Path;

use age::stream::StreamWriter;
use age::x25519::{Identity, Recipient};
use age::{DecryptError, Decryptor, Encryptor};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::cli::shared::connect::read_bounded;
use crate::cli::shared::output::{Failed, exit};
use crate::cli::shared::records::start::is_utf16;

/// How an encrypted file begins.
pub(super) const MAGIC: &[u8] = b"age-encryption.org/";
const KEY_FILE_BYTES: u64 = 1 << 20;
const PRIVATE: &str = "AGE-SECRET-KEY-";

/// Parses the lines of a file of keys. A line may be a secret, so no message repeats one.
fn keys_in<T: std::str::FromStr>(path: &Path, kind: &str) -> Result<Vec<T>, Failed> {
    let name = path.to_string_lossy();
    if name.to_ascii_uppercase().contains(PRIVATE) {
        return Err(Failed::usage(format!("a private key was given in place of a file of {kind}")));
    }
    let read = std::fs::File::open(path).and_then(|file| read_bounded(file, KEY_FILE_BYTES));
    let bytes = read.map_err(|error| Failed::file(&name, &error))?;
    if is_utf16(&bytes) {
        return Err(Failed::usage(format!("{name} is in UTF-16: save it as UTF-8")));
    }
    let text = String::from_utf8_lossy(&bytes);
    let lines = text.trim_start_matches('\u{feff}').split(['\n', '\r']).map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    let keys: Option<Vec<T>> = lines.map(|line| line.parse().ok()).collect();
    keys.filter(|keys| !keys.is_empty())
        .ok_or_else(|| Failed::usage(format!("{name} must have {kind}, one on each line")))
}

/// The public keys to encrypt to. Without any, nothing is encrypted.
#[derive(Clone, Default)]
pub(crate) struct Recipients(Vec<Recipient>);

impl Recipients {
    /// Each word is a key, or a file of keys.
    pub(crate) fn of(words: &[String]) -> Result<Self, Failed> {
        let mut keys = Vec::new();
        for word in words {
            match word.trim().parse() {
                Ok(key) => keys.push(key),
                Err(_) if word.starts_with("age1") && !Path::new(word).exists() => {
                    return Err(Failed::usage(format!(
                        "--encrypt-to: {word} is mistyped, or is not a key that plain age-keygen makes"
                    )));
                }
                Err(_) => keys.extend(keys_in(Path::new(word), "public keys such as age1...")?),
            }
        }
        Ok(Self(keys))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A number that identifies these keys; 0 if there are none.
    pub(crate) fn fingerprint(&self) -> u32 {
        let keys: BTreeSet<String> = self.0.iter().map(ToString::to_string).collect();
        let hash = keys.iter().fold(0, |hash, key| xxh3_64_with_seed(key.as_bytes(), hash));
        u32::try_from(hash >> 32).unwrap_or(0)
    }

    pub(crate) fn encrypt<W: Write>(&self, to: W) -> io::Result<Encrypting<W>> {
        if self.is_empty() {
            return Ok(Encrypting::Plain(to));
        }
        let keys = self.0.iter().map(|key| key as &dyn age::Recipient);
        let encryptor = Encryptor::with_recipients(keys).map_err(io::Error::other)?;
        Ok(Encrypting::Age(encryptor.wrap_output(to)?))
    }
}

/// A writer that may encrypt. Its output is complete only after [`Self::finish`].
pub(crate) enum Encrypting<W: Write> {
    Plain(W),
    Age(StreamWriter<W>),
}

impl<W: Write> Encrypting<W> {
    pub(crate) fn finish(self) -> io::Result<W> {
        match self {
            Self::Plain(to) => Ok(to),
            Self::Age(to) => to.finish(),
        }
    }
}

impl<W: Write> Write for Encrypting<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(to) => to.write(bytes),
            Self::Age(to) => to.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(to) => to.flush(),
            Self::Age(to) => to.flush(),
        }
    }
}

/// The private keys to decrypt with.
#[derive(Default)]
pub(crate) struct Identities(Vec<Identity>);

/// Why a file was not decrypted.
pub(crate) enum Locked {
    NoKey(Failed),
    Damaged(String),
}

impl Identities {
    pub(crate) fn of(file: Option<&Path>) -> Result<Self, Failed> {
        let keys = file.map(|file| keys_in(file, "private keys as age-keygen writes them"));
        Ok(Self(keys.transpose()?.unwrap_or_default()))
    }

    /// The reader fails at the first bytes that were changed, and if the file is cut short.
    pub(crate) fn decrypt<R: Read>(
        &self,
        from: R,
        name: &str,
    ) -> Result<impl Read + use<R>, Locked> {
        let keys = self.0.iter().map(|key| key as &dyn age::Identity);
        Decryptor::new(from).and_then(|it| it.decrypt(keys)).map_err(|error| {
            let why = match error {
                DecryptError::NoMatchingKeys if self.0.is_empty() => {
                    "name the file of its private key with --identity"
                }
                DecryptError::NoMatchingKeys => "no key in --identity can decrypt it",
                _ => return Locked::Damaged("its encrypted head is damaged".to_owned()),
            };
            let text = format!("{name} is encrypted: {why}");
            Locked::NoKey(Failed::new(exit::NOT_PERMITTED, "permission_denied", text))
        })
    }
}
