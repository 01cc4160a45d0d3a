//! The file of a plan: a head, the changes, and a checksum, in MessagePack.
//!
//! A rollback's own writes may push the earlier values out of the history, so it writes from this
//! file. The file also has the values that it replaces, for `--undo`.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader, BufWriter, Seek, Write};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::Xxh3Default;

use super::plan::Change;
use super::selection::Wanted;
use crate::{Cause, Error};

const FORMAT: &str = "quorate rollback plan 1";
const BUFFER_BYTES: usize = 128 << 10;

/// The head of a plan, which says what the plan is for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Head {
    /// The ids of the cluster and of its store.
    pub(super) store: (u64, u64),
    /// The keys.
    pub wanted: Wanted,
    /// Describes the earlier state that the plan goes back to.
    pub source: String,
    /// For a plan that was made from a list of changes: the list's last revision. Stored plans need
    /// the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed_until: Option<u64>,
}

/// Writes a plan. `name` is for messages.
pub(super) struct Writer<'a> {
    out: BufWriter<&'a File>,
    name: &'a str,
    checksum: Checksum,
}

impl<'a> Writer<'a> {
    pub(super) fn new(file: &'a File, name: &'a str, head: &Head) -> Result<Self, Error> {
        let out = BufWriter::with_capacity(BUFFER_BYTES, file);
        let mut writer = Self { out, name, checksum: Checksum::default() };
        writer.write(&FORMAT)?;
        writer.write(head)?;
        Ok(writer)
    }

    pub(super) fn add(&mut self, change: &Change) -> Result<(), Error> {
        self.write(&Some(change))
    }

    pub(super) fn finish(mut self) -> Result<(), Error> {
        self.write(&None::<Change>)?;
        self.write(&self.checksum.hash.digest())?;
        self.out.flush().map_err(|error| not_saved(self.name, &error))
    }

    fn write(&mut self, item: &impl Serialize) -> Result<(), Error> {
        self.out.write_all(self.checksum.add(item)).map_err(|error| not_saved(self.name, &error))
    }
}

pub(super) fn not_saved(name: &str, error: &io::Error) -> Error {
    let text = format!(
        "cannot save the plan in {name}: {error}. Set XDG_STATE_HOME to use another directory. \
         Nothing was written"
    );
    Error::new(Cause::File, text)
}

/// Reads a plan. Damage may show only at the end, so read all of it once before you act on it.
pub struct Reader<'a> {
    input: BufReader<&'a File>,
    name: &'a str,
    checksum: Checksum,
    has_ended: bool,
}

impl<'a> Reader<'a> {
    pub(super) fn new(mut file: &'a File, name: &'a str) -> Result<(Head, Self), Error> {
        file.rewind().map_err(|error| Error::file(name, &error))?;
        let input = BufReader::with_capacity(BUFFER_BYTES, file);
        let mut reader = Self { input, name, checksum: Checksum::default(), has_ended: false };
        if !reader.read::<String>().is_ok_and(|format| format == FORMAT) {
            return Err(Error::usage(format!("{name} is not the plan of a rollback")));
        }
        Ok((reader.read()?, reader))
    }

    /// The keys that the plan brings back.
    ///
    /// # Errors
    /// If the plan is damaged.
    pub fn missing_keys(self) -> Result<BTreeSet<Bytes>, Error> {
        let missing = self.filter(|it| it.as_ref().map_or(true, Change::brings_back));
        missing.map(|change| Ok(change?.key)).collect()
    }

    fn read<T: Serialize + DeserializeOwned>(&mut self) -> Result<T, Error> {
        let item = rmp_serde::from_read(&mut self.input).map_err(|_| self.damaged())?;
        self.checksum.add(&item);
        Ok(item)
    }

    fn next_change(&mut self) -> Result<Option<Change>, Error> {
        let change: Option<Change> = self.read()?;
        let hash = self.checksum.hash.digest();
        if change.is_none() && self.read::<u64>()? != hash {
            return Err(self.damaged());
        }
        Ok(change)
    }

    fn damaged(&self) -> Error {
        Error::new(Cause::Damaged, format!("the plan {} is damaged or cut short", self.name))
    }
}

impl Iterator for Reader<'_> {
    type Item = Result<Change, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let next = if self.has_ended { None } else { self.next_change().transpose() };
        self.has_ended = !matches!(next, Some(Ok(_)));
        next
    }
}

/// The hash of the items so far.
#[derive(Default)]
struct Checksum {
    hash: Xxh3Default,
    encoded: Vec<u8>,
}

impl Checksum {
    /// Adds an item, and returns its bytes.
    fn add(&mut self, item: &impl Serialize) -> &[u8] {
        self.encoded.clear();
        rmp_serde::encode::write(&mut self.encoded, item).expect("writes into memory cannot fail");
        self.hash.update(&self.encoded);
        &self.encoded
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::super::plan::{Action, Version};
    use super::*;

    #[test]
    fn every_changed_byte_and_every_cut_is_noticed() {
        let file = tempfile::tempfile().unwrap();
        let source = "revision 7".to_owned();
        let head = Head { store: (1, 2), wanted: Wanted::default(), source, listed_until: None };
        let earlier = Some(Version { value: "value".into(), lease: 3, created: 4 });
        let change = Change {
            key: "k".into(),
            action: Action::Restore,
            earlier,
            now: None,
            seen: 0,
            tie: None,
        };
        let mut writer = Writer::new(&file, "plan", &head).unwrap();
        writer.add(&change).unwrap();
        writer.finish().unwrap();
        let read = || Reader::new(&file, "plan")?.1.collect::<Result<Vec<_>, _>>();
        assert_eq!(read().unwrap()[0].earlier, change.earlier);
        for place in (0..file.metadata().unwrap().len()).rev() {
            let mut byte = [0];
            file.read_exact_at(&mut byte, place).unwrap();
            file.write_all_at(&[byte[0] ^ 1], place).unwrap();
            assert!(read().is_err(), "byte {place}");
            file.write_all_at(&byte, place).unwrap();
        }
        file.set_len(file.metadata().unwrap().len() - 1).unwrap();
        assert!(read().is_err());
    }
}
