//! Reads a file's [`Label`] without a private key, to learn whether a new backup may replace it.
//!
//! An encrypted backup shows its label in a stanza of its header. `age` skips the stanzas that it
//! does not know (age-encryption.org/v1, "Recipient stanza").
//!
//! ```text
//! -> quorate CLUSTER STORE REVISION KEYS
//! ```

use std::cell::Cell;
use std::collections::HashSet;
use std::fs::File;
use std::io::{BufReader, Read};
use std::path::Path;

use age::{DecryptError, Decryptor, EncryptError};
use age_core::format::{FileKey, Stanza};
use quorate_client::last_copy::Label;
use quorate_etcd::file::is_etcds;
use quorate_protocol::types::{ClusterId, StoreId};
use quorate_state::kv::backup::MAGIC;

use crate::encryption::{self, Identities};
use crate::input::BackupInput;
use crate::progress_callbacks::Observer;
use crate::verified_source::read_head;

const TAG: &str = "quorate";

/// What a regular file holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// It has no byte.
    Nothing,
    /// A backup in either format.
    Backup(Label),
    /// It is unreadable or damaged, or encrypted without a label.
    Unknown,
    /// Anything else, such as a private key.
    NoBackup,
}

impl Content {
    /// Examines a file.
    #[must_use]
    pub fn of(observer: &dyn Observer, path: &Path) -> Self {
        let mut start = Vec::new();
        if File::open(path).and_then(|file| file.take(512).read_to_end(&mut start)).is_err() {
            return Self::Unknown;
        }
        let label = if start.starts_with(encryption::MAGIC) {
            of_encrypted(path)
        } else if start.starts_with(MAGIC) || is_etcds(&start) {
            let identities = Box::new(|| Ok(Identities::default()));
            let source = BackupInput { path, identities, to: None, line: None };
            read_head(observer, &source, false).ok().map(|(head, _)| Label::of(&head))
        } else {
            return if start.is_empty() { Self::Nothing } else { Self::NoBackup };
        };
        label.map_or(Self::Unknown, Self::Backup)
    }
}

/// A recipient that also writes a label.
pub(crate) struct Labelling<'a>(pub(crate) &'a dyn age::Recipient, pub(crate) Label);

impl age::Recipient for Labelling<'_> {
    fn wrap_file_key(&self, key: &FileKey) -> Result<(Vec<Stanza>, HashSet<String>), EncryptError> {
        let Self(recipient, Label { cluster, store, revision, keys }) = self;
        let args = [cluster.0, store.0, *revision, *keys].map(|it| it.to_string());
        let (mut stanzas, kinds) = recipient.wrap_file_key(key)?;
        stanzas.push(Stanza { tag: TAG.to_owned(), args: args.into(), body: Vec::new() });
        Ok((stanzas, kinds))
    }
}

/// An identity that decrypts nothing, and notes the label. The crate shows stanzas in no other way.
#[derive(Default)]
struct LabelReader(Cell<Option<Label>>);

impl age::Identity for LabelReader {
    fn unwrap_stanza(&self, stanza: &Stanza) -> Option<Result<FileKey, DecryptError>> {
        let numbers: Vec<u64> =
            stanza.args.iter().map(|it| it.parse().ok()).collect::<Option<_>>()?;
        if let (TAG, &[cluster, store, revision, keys]) = (stanza.tag.as_str(), &numbers[..]) {
            let (cluster, store) = (ClusterId(cluster), StoreId(store));
            self.0.set(Some(Label { cluster, store, revision, keys }));
        }
        None
    }
}

fn of_encrypted(path: &Path) -> Option<Label> {
    let file = Decryptor::new_buffered(BufReader::new(File::open(path).ok()?)).ok()?;
    let reader = LabelReader::default();
    drop(file.decrypt(std::iter::once(&reader as &dyn age::Identity)));
    reader.0.get()
}
