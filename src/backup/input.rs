//! Opens what a command was given to read, and says what is wrong with it.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::fd::AsFd;
use std::path::Path;

use quorate_client::download::NotCopied;
use quorate_etcd::file::is_etcds;
use quorate_state::kv::backup::MAGIC;

use crate::archive::Goal;
use crate::compressed::packer;
use crate::encryption::{self, Identities, Locked};
use crate::error::{Cause, Error};

/// A backup, a snapshot of etcd, or a moment of an archive.
pub struct BackupInput<'a> {
    /// `-` is standard input.
    pub path: &'a Path,
    /// Reads the private keys. It is not called for a single file that is not encrypted.
    pub identities: Box<dyn Fn() -> Result<Identities, Error> + 'a>,
    /// The moment of an archive, and its description for messages.
    pub to: Option<(Goal, String)>,
    /// The timeline of an archive: its number, or the name of its folder.
    pub line: Option<&'a str>,
}

/// A single file.
pub(crate) struct Opened {
    /// All its plain bytes.
    pub(crate) from: Box<dyn Read>,
    /// The file, if those bytes can be read from it again.
    pub(crate) file: Option<File>,
    pub(crate) is_etcds: bool,
}

/// Decrypts its input, and refuses compressed input.
pub(crate) fn open(source: &BackupInput<'_>) -> Result<Opened, Error> {
    let path = source.path;
    let failed = |error| Error::file(&path.to_string_lossy(), &error);
    let is_stdin = path == Path::new("-");
    let file = match is_stdin {
        true => io::stdin().as_fd().try_clone_to_owned().map(File::from),
        false => File::open(path),
    };
    let file = file.map_err(failed)?;
    if source.to.is_some() || source.line.is_some() {
        return Err(Error::usage(format!(
            "{} is a single backup: only an archive lets you choose a timeline, a time or a revision",
            shown(path)
        )));
    }
    let (mut start, mut from) = peek(path, file.try_clone().map_err(failed)?)?;
    let mut file = Some(file).filter(|it| !is_stdin && it.metadata().is_ok_and(|it| it.is_file()));
    if start.starts_with(encryption::MAGIC) {
        file = None;
        (start, from) = match (source.identities)()?.decrypt(from, &shown(path)) {
            Ok(plain) => peek(path, plain)?,
            Err(Locked::NoKey(failed)) => return Err(failed),
            Err(Locked::Damaged(what)) => return Err(damaged(path, &what)),
        };
    }
    if let Some((kind, command)) = packer(&start) {
        let what = format!("it is {kind}: unpack it, as in `{command} FILE | quorate restore -`");
        return Err(damaged(path, &what));
    }
    if is_text(&start) {
        let text = format!(
            "{} is text, not a backup: check the path. For the output of `quorate export`, use \
             `quorate import`",
            shown(path)
        );
        return Err(Error::new(Cause::Damaged, text));
    }
    Ok(Opened { from, file, is_etcds: is_etcds(&start) })
}

/// Both kinds of backup have zero bytes near their start, unless they are cut short there.
fn is_text(start: &[u8]) -> bool {
    let is_control = |byte: &u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    let may_be_cut = MAGIC.iter().zip(start).all(|(one, other)| one == other);
    !may_be_cut && !start.iter().any(is_control)
}

/// Returns the first bytes, and a reader of the whole input, including those bytes.
fn peek(path: &Path, mut from: impl Read + 'static) -> Result<(Vec<u8>, Box<dyn Read>), Error> {
    let mut start = Vec::new();
    let read = from.by_ref().take(512).read_to_end(&mut start);
    read.map_err(|error| damaged(path, &error.to_string()))?;
    Ok((start.clone(), Box::new(io::Cursor::new(start).chain(BufReader::new(from)))))
}

fn shown(path: &Path) -> std::borrow::Cow<'_, str> {
    if path == Path::new("-") { "standard input".into() } else { path.to_string_lossy() }
}

/// Whether a CR precedes every LF at the start of a file, which is unlikely in binary data.
fn was_copied_as_text(file: &Path) -> bool {
    let mut bytes = Vec::new();
    let read = || File::open(file)?.take(1 << 20).read_to_end(&mut bytes);
    // A pipe cannot be read again.
    let Some(Ok(_)) = file.is_file().then(read) else { return false };
    let mut line_ends = bytes.windows(2).filter(|pair| pair[1] == b'\n').peekable();
    let is_backup = bytes.starts_with(MAGIC) || is_etcds(&bytes);
    is_backup && line_ends.peek().is_some() && line_ends.all(|pair| pair[0] == b'\r')
}

/// The error for a damaged backup, with a hint if it may have been copied as text.
#[must_use]
pub fn damaged(file: &Path, what: &str) -> Error {
    let hint = if was_copied_as_text(file) {
        ". Its line ends were changed on the way: copy it in binary mode"
    } else if what.contains("checksum") || what.contains("damaged") {
        ". If it was copied in text mode, which changes line ends, copy it in binary mode"
    } else {
        ""
    };
    let text = format!("damaged backup: {}: {what}{hint}", shown(file));
    Error::new(Cause::Damaged, text)
}

/// The failure of a command that reads `file`.
pub(crate) fn not_read(file: &Path, error: NotCopied) -> Error {
    match error {
        NotCopied::Damaged(what) => damaged(file, &what),
        NotCopied::File(error) => Error::file(&file.to_string_lossy(), &error),
    }
}
