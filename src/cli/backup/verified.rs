//! Reads a backup for a restore: once to verify it, and then again for each data directory.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use quorate_core::kv::backup::{Head, Reader};
use quorate_core::kv::{Outline, Record};

use super::spool::Spool;
use super::{NotCopied, copy_verified, damaged, exact_reader, open, unpacked};
use crate::cli::args::Common;
use crate::cli::output::Failed;

/// A verified backup whose keys can be read again.
pub(in crate::cli) struct Verified<'a> {
    pub(in crate::cli) head: Head,
    path: &'a Path,
    file: File,
    /// A copy of the input, if that is a pipe.
    spool: Option<Spool>,
}

impl<'a> Verified<'a> {
    /// Verifies a backup. A pipe is copied to the file system of `data_dir`, which need not exist.
    pub(in crate::cli) fn read(
        common: &Common,
        path: &'a Path,
        data_dir: &Path,
    ) -> Result<(Self, Outline), Failed> {
        let file = open(path)?;
        let is_file = path != Path::new("-") && file.metadata().is_ok_and(|found| found.is_file());
        let dir = data_dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
        let mut spool = (!is_file).then(|| Spool::new(dir));
        let from = unpacked(path, &file)?;
        let copied = match &mut spool {
            Some(spool) => copy_verified(common, from, spool),
            None => copy_verified(common, from, io::sink()),
        };
        let (head, outline) = copied.map_err(|error| error.of(path))?;
        Ok((Self { head, path, file, spool }, outline))
    }

    /// Passes the records of all keys to `write`. If the file has changed since it was verified,
    /// this fails, and the caller must discard what was written.
    pub(in crate::cli) fn with_keys(
        &self,
        write: impl FnOnce(&mut dyn Iterator<Item = Record>) -> Result<(), Failed>,
    ) -> Result<(), Failed> {
        let changed = |what: &str| damaged(self.path, &format!("on a second reading, {what}"));
        let from = self.rewound().map_err(|error| NotCopied::File(error).of(self.path))?;
        let reader = Reader::new(exact_reader(from)).map_err(|what| changed(&what))?;
        if reader.head != self.head {
            return Err(changed("it is another backup"));
        }
        let mut failure = None;
        let chunks = reader.keys().map_while(|keys| keys.map_err(|what| failure = Some(what)).ok());
        write(&mut chunks.flatten())?;
        failure.map_or(Ok(()), |what| Err(changed(&what)))
    }

    fn rewound(&self) -> io::Result<Box<dyn Read + '_>> {
        if let Some(spool) = &self.spool {
            return spool.read();
        }
        (&self.file).rewind()?;
        Ok(Box::new(&self.file))
    }
}
