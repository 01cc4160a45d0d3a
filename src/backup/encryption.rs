//! Encrypts backups to public keys in the format of `age` (age-encryption.org/v1), and decrypts them.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};

use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor};
use quorate_client::last_copy::Label;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::error::{Cause, Error};
use crate::keys::{Identity, Recipient};
use crate::label::Labelling;

/// How an encrypted file begins.
pub(crate) const MAGIC: &[u8] = b"age-encryption.org/";

/// The public keys to encrypt to. Without any, nothing is encrypted.
#[derive(Clone, Default)]
pub struct Recipients(pub Vec<Recipient>);

impl Recipients {
    /// Whether there are no keys.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A number that identifies these keys; 0 if there are none.
    pub(crate) fn fingerprint(&self) -> u32 {
        let keys: BTreeSet<String> = self.0.iter().map(ToString::to_string).collect();
        let hash = keys.iter().fold(0, |hash, key| xxh3_64_with_seed(key.as_bytes(), hash));
        u32::try_from(hash >> 32).unwrap_or(0)
    }

    /// Wraps the writer of an archive's file.
    pub(crate) fn encrypt<W: Write>(&self, to: W) -> io::Result<Encrypting<W>> {
        if self.is_empty() {
            return Ok(Encrypting::Plain(to));
        }
        wrap(self.0.iter().map(Recipient::as_age), to)
    }

    /// Wraps the writer of a single backup, whose label stays readable.
    ///
    /// # Errors
    /// If the head of the encryption cannot be written.
    pub fn encrypt_backup<W: Write>(&self, to: W, label: Label) -> io::Result<Encrypting<W>> {
        let mut keys = self.0.iter().map(Recipient::as_age);
        let Some(first) = keys.next() else { return Ok(Encrypting::Plain(to)) };
        let first = Labelling(first, label);
        let mut all: Vec<&dyn age::Recipient> = keys.collect();
        all.insert(0, &first);
        wrap(all.into_iter(), to)
    }
}

fn wrap<'a, W: Write>(
    keys: impl Iterator<Item = &'a dyn age::Recipient>,
    to: W,
) -> io::Result<Encrypting<W>> {
    let encryptor = Encryptor::with_recipients(keys).map_err(io::Error::other)?;
    Ok(Encrypting::Age(encryptor.wrap_output(to)?))
}

/// A writer that may encrypt. Its output is complete only after [`Self::finish`].
pub enum Encrypting<W: Write> {
    /// There are no recipients.
    Plain(W),
    /// The bytes are encrypted.
    Age(StreamWriter<W>),
}

impl<W: Write> Encrypting<W> {
    /// Writes the last bytes, and returns the inner writer.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn finish(self) -> io::Result<W> {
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
pub struct Identities(pub Vec<Identity>);

/// Why a file was not decrypted.
pub(crate) enum Locked {
    NoKey(Error),
    Damaged(String),
}

impl Identities {
    /// The reader fails at the first bytes that were changed, and if the file is cut short.
    pub(crate) fn decrypt<R: Read>(
        &self,
        from: R,
        name: &str,
    ) -> Result<impl Read + use<R>, Locked> {
        let keys = self.0.iter().map(Identity::as_age);
        Decryptor::new(from).and_then(|it| it.decrypt(keys)).map_err(|error| {
            let why = match error {
                DecryptError::NoMatchingKeys if self.0.is_empty() => {
                    "name the file of its private key with --identity"
                }
                DecryptError::NoMatchingKeys => "no key in --identity can decrypt it",
                _ => return Locked::Damaged("its encrypted head is damaged".to_owned()),
            };
            let text = format!("{name} is encrypted: {why}");
            Locked::NoKey(Error::new(Cause::NotPermitted, text))
        })
    }
}
