//! A storage in memory, which can fail, or show another archive.

use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read, Write};

use quorate_sync::Mutex;

use crate::archive::storage::{Listed, Storage, Upload};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Fault {
    #[default]
    None,
    Down,
    Full,
    /// Stores a file, and reports an error.
    LosesAnswers,
    /// Reports success, and stores nothing.
    LosesFiles,
    ChangesFiles,
}

/// Each file's bytes and stamp.
pub(super) type Files = BTreeMap<String, (Vec<u8>, u64)>;

#[derive(Clone, Default)]
pub(super) struct Contents {
    pub(super) files: Files,
    pub(super) fault: Fault,
    pub(super) reads: usize,
    /// The files that are not mounted.
    pub(super) aside: Files,
    /// After this many more steps, the two sets of files change places.
    pub(super) swap_in: Option<u64>,
    /// The attempts at a change since that swap.
    pub(super) changes: usize,
}

#[derive(Default)]
pub(super) struct Disk(pub(super) Mutex<Contents>);

impl Contents {
    /// A swap may come before any reading and after any change. Nothing can guard against one between
    /// the last reading and a change.
    fn step(&mut self) {
        if self.swap_in == Some(0) {
            std::mem::swap(&mut self.files, &mut self.aside);
            self.changes = 0;
        }
        self.swap_in = self.swap_in.and_then(|steps| steps.checked_sub(1));
    }

    fn changed(&mut self) {
        self.changes += 1;
        self.step();
    }

    fn reach(&mut self) -> io::Result<&mut Self> {
        if self.fault == Fault::Down { Err(ErrorKind::TimedOut.into()) } else { Ok(self) }
    }
}

impl Storage for Disk {
    fn place(&self) -> &'static str {
        "memory"
    }

    fn list_after(&self, prefix: &str, after: &str) -> io::Result<Vec<Listed>> {
        let mut contents = self.0.lock();
        contents.step();
        let files = contents.reach()?.files.iter();
        let files = files.filter(|(name, _)| name.starts_with(prefix) && name.as_str() > after);
        let listed = files.map(|(name, (bytes, stamp))| Listed {
            name: name.clone(),
            bytes: bytes.len() as u64,
            stamp: *stamp,
        });
        Ok(listed.collect())
    }

    fn read(&self, name: &str, _: u64) -> io::Result<Box<dyn Read + '_>> {
        let mut contents = self.0.lock();
        contents.step();
        contents.reach()?.reads += 1;
        Ok(Box::new(Cursor::new(contents.files.get(name).ok_or(ErrorKind::NotFound)?.0.clone())))
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload + '_>> {
        self.0.lock().changed();
        Ok(Box::new(Partial { disk: self, name: name.to_owned(), bytes: Vec::new() }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let mut contents = self.0.lock();
        contents.reach()?.files.remove(name);
        contents.changed();
        Ok(())
    }

    fn tidy(&self) -> io::Result<()> {
        self.0.lock().changed();
        Ok(())
    }
}

struct Partial<'a> {
    disk: &'a Disk,
    name: String,
    bytes: Vec<u8>,
}

impl Write for Partial<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Partial<'_> {
    fn finish(mut self: Box<Self>) -> io::Result<()> {
        let mut contents = self.disk.0.lock();
        match contents.fault {
            Fault::Down | Fault::Full => return Err(ErrorKind::StorageFull.into()),
            Fault::LosesFiles => return Ok(()),
            Fault::ChangesFiles => self.bytes.reverse(),
            Fault::None | Fault::LosesAnswers => {}
        }
        contents.files.entry(self.name).or_insert((self.bytes, 0));
        contents.changed();
        if contents.fault == Fault::LosesAnswers { Err(ErrorKind::TimedOut.into()) } else { Ok(()) }
    }
}
