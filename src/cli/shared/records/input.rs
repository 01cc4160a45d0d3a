//! Lets `import` read its input twice, first to check it and then to write it, even from a pipe.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, Write};
use std::os::fd::AsFd;

use quorate_backup::spool::Spool;
use quorate_net::text::Source;

use super::without_at;
use crate::cli::shared::output::Failed;

const BUFFER_BYTES: usize = 1 << 20;

/// A file, or standard input.
pub(crate) struct Input {
    name: String,
    file: File,
    /// What has been read from a pipe.
    copy: Option<Spool>,
    /// The size in bytes; `None` for a pipe.
    pub(crate) total: Option<u64>,
}

/// The bytes of an input, and its name in messages.
pub(crate) struct Opened<'a> {
    pub(crate) name: &'a str,
    pub(crate) source: Source<'a>,
}

impl Input {
    /// Opens a file, or `-` for standard input.
    pub(crate) fn open(path: &str) -> Result<Self, Failed> {
        let (name, file) = match without_at(path) {
            "-" => ("standard input", io::stdin().as_fd().try_clone_to_owned().map(File::from)),
            path => (path, File::open(path)),
        };
        let file = file.map_err(|error| Failed::file(name, &error))?;
        // Standard input may begin in the middle of its file, so it counts as a pipe.
        let total =
            file.metadata().ok().filter(|it| it.is_file() && path != "-").map(|it| it.len());
        Ok(Self { name: name.to_owned(), file, copy: None, total })
    }

    /// Begins a first reading, which [`Self::read`] can repeat.
    pub(crate) fn read_and_keep(&mut self) -> Opened<'_> {
        if self.total.is_some() {
            return Opened::of(&self.name, &self.file);
        }
        let to = self.copy.insert(Spool::new(&std::env::temp_dir()));
        Opened::of(&self.name, Copying { from: &self.file, to })
    }

    /// Begins the last reading.
    pub(crate) fn read(&self) -> Result<Opened<'_>, Failed> {
        let failed = |error| Failed::file(&self.name, &error);
        if let Some(copy) = &self.copy {
            return Ok(Opened::of(&self.name, copy.read().map_err(failed)?));
        }
        if self.total.is_some() {
            (&self.file).rewind().map_err(failed)?;
        }
        Ok(Opened::of(&self.name, &self.file))
    }
}

impl<'a> Opened<'a> {
    fn of(name: &'a str, from: impl Read + Send + 'a) -> Self {
        Self { name, source: Box::new(BufReader::with_capacity(BUFFER_BYTES, from)) }
    }
}

struct Copying<'a> {
    from: &'a File,
    to: &'a mut Spool,
}

impl Read for Copying<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.from.read(buffer)?;
        self.to.write_all(&buffer[..length]).map(|()| length)
    }
}
