//! What is printed, and how a command ends.

use std::fmt::Write as _;
use std::io::{self, IsTerminal, Write};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_core::wire::client::Success;
use quorate_core::wire::client::{ErrorCode, KeyValue, Leader};
use quorate_net::secrets::redact;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde_json::{Map, Value, json};

use super::args::{Common, Format};
use super::say::say;

/// The exit codes of every command.
pub mod exit {
    /// Ended as asked.
    pub const OK: i32 = 0;
    /// Not found, or the condition is false.
    pub const NO: i32 = 1;
    /// Wrong usage.
    pub const USAGE: i32 = 2;
    /// The outcome is unknown.
    pub const UNKNOWN: i32 = 64;
    /// The data directory is another's.
    pub const WRONG_DATA_DIRECTORY: i32 = 65;
    /// The node was removed from its cluster.
    pub const REMOVED: i32 = 66;
    /// No leader, or nobody reachable.
    pub const UNREACHABLE: i32 = 69;
    /// A rule was broken inside the program.
    pub const INTERNAL: i32 = 70;
    /// The data directory is in use.
    pub const IN_USE: i32 = 73;
    /// The disk failed, or a file cannot be read or written.
    pub const DISK: i32 = 74;
    /// Overloaded, or somebody else has the lock.
    pub const OVERLOADED: i32 = 75;
    /// The data are damaged.
    pub const DAMAGED: i32 = 76;
    /// Not permitted.
    pub const NOT_PERMITTED: i32 = 77;
    /// The configuration is unusable.
    pub const CONFIG: i32 = 78;
}

/// Why a command does not end with 0: one sentence, and the exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failed {
    /// The exit code.
    pub exit: i32,
    /// The code of the protocol, or another short word.
    pub code: &'static str,
    /// What happened, what it means for the data, what to do.
    pub message: String,
    /// The leader, where one was named.
    pub leader: Option<Leader>,
    /// Nothing is to be printed: the exit code says it all, or it was printed already.
    pub silent: bool,
}

impl Failed {
    /// A failure with an exit code, a word and a sentence.
    pub fn new(exit: i32, code: &'static str, message: impl Into<String>) -> Self {
        Self { exit, code, message: message.into(), leader: None, silent: false }
    }

    /// Wrong usage.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(exit::USAGE, "usage", message)
    }

    /// A file of the user's that cannot be read or written.
    pub fn file(path: &str, error: &io::Error) -> Self {
        Self::new(exit::DISK, "file", format!("cannot read or write {path}: {error}"))
    }

    /// Only an exit code.
    #[must_use]
    pub fn silent(exit: i32) -> Self {
        Self { silent: true, ..Self::new(exit, "", "") }
    }

    /// A node answers what nobody asked for.
    #[must_use]
    pub fn surprised(success: &Success) -> Self {
        let text = format!("the node answered something else: {success:?}");
        Self::new(exit::INTERNAL, "internal", text)
    }

    /// Prints it on stderr, as JSON where asked.
    pub fn print(&self, json: bool) {
        if self.silent {
            return;
        }
        if json {
            // Before it is encoded, so that the JSON stays whole.
            let message = redact(&self.message);
            let error = json!({"code": self.code, "message": message, "leader": self.leader});
            say(json!({ "error": error }));
        } else {
            say(format_args!("quorate: {}", self.message));
        }
    }
}

impl From<quorate_client::Error> for Failed {
    fn from(error: quorate_client::Error) -> Self {
        use quorate_client::Error;
        match error {
            Error::NotExecuted { code, message, leader } => {
                let exit = match code {
                    ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Timeout => {
                        exit::UNREACHABLE
                    }
                    ErrorCode::Overloaded => exit::OVERLOADED,
                    ErrorCode::Unauthenticated | ErrorCode::PermissionDenied => exit::NOT_PERMITTED,
                    ErrorCode::NotFound => exit::NO,
                    ErrorCode::UnknownOutcome | ErrorCode::SessionExpired => exit::UNKNOWN,
                    ErrorCode::BadRequest | ErrorCode::TooLarge | ErrorCode::Unsupported => {
                        exit::USAGE
                    }
                    ErrorCode::StaleRequest | ErrorCode::Compacted | ErrorCode::Internal => {
                        exit::INTERNAL
                    }
                };
                let leader = leader.clone();
                Self { leader, ..Self::new(exit, code.as_str(), message) }
            }
            Error::Compacted { message, .. } => Self::new(exit::NO, "compacted", message),
            Error::Unreachable { reason } => {
                let message = format!("no node answers: {reason}. Nothing was done");
                Self::new(exit::UNREACHABLE, "unreachable", message)
            }
            Error::Unknown { session, id, reason } => {
                // Without a session nobody keeps what became of it.
                let ask = match session {
                    0 => "read the key before you write again".to_owned(),
                    _ => format!("`quorate session resolve {session}:{id}` finds out"),
                };
                let message = format!(
                    "outcome unknown: {reason}. The write may or may not have happened: {ask}"
                );
                Self::new(exit::UNKNOWN, "unknown_outcome", message)
            }
        }
    }
}

/// Writes a warning to stderr, as a line of JSON where asked.
pub fn warn(json: bool, message: &str) {
    if json {
        say(json!({"warning": {"message": redact(message)}}));
    } else {
        say(format_args!("quorate: {message}"));
    }
}

/// Whether a character breaks the line or changes the direction of the text after it.
fn changes_layout(character: char) -> bool {
    matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Bytes for a terminal: printable text as it is, the rest as `\xNN`.
#[must_use]
pub fn escape(bytes: &[u8]) -> String {
    let mut out = String::new();
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '\\' => out.push_str("\\\\"),
                '\n' => out.push_str("\\n"),
                '\t' => out.push_str("\\t"),
                control if control.is_control() || changes_layout(control) => {
                    let mut buffer = [0; 4];
                    for byte in control.encode_utf8(&mut buffer).bytes() {
                        let _ = write!(out, "\\x{byte:02x}");
                    }
                }
                plain => out.push(plain),
            }
        }
        for byte in chunk.invalid() {
            let _ = write!(out, "\\x{byte:02x}");
        }
    }
    out
}

/// The bytes that an escaped text stands for.
///
/// # Errors
/// What is wrong with it.
pub fn unescape(text: &str) -> Result<Vec<u8>, Failed> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, after)) = rest.split_once('\\') {
        out.extend_from_slice(plain.as_bytes());
        let wrong = || {
            // The rest of the value may be a secret.
            let after: String = after.chars().take(3).collect();
            Failed::usage(format!("\"\\{after}\" is no escape: \\xNN, \\n, \\r, \\t and \\\\ are"))
        };
        let mut characters = after.chars();
        rest = match characters.next() {
            Some('n') => {
                out.push(b'\n');
                characters.as_str()
            }
            Some('t') => {
                out.push(b'\t');
                characters.as_str()
            }
            Some('r') => {
                out.push(b'\r');
                characters.as_str()
            }
            Some('\\') => {
                out.push(b'\\');
                characters.as_str()
            }
            Some('x') => {
                let digits = after.get(1..3).ok_or_else(wrong)?;
                out.push(u8::from_str_radix(digits, 16).map_err(|_| wrong())?);
                after.get(3..).unwrap_or_default()
            }
            _ => return Err(wrong()),
        };
    }
    out.extend_from_slice(rest.as_bytes());
    Ok(out)
}

/// Writes a value to stdout: unchanged into a pipe, escaped and with a newline on a terminal.
///
/// # Errors
/// When stdout cannot be written.
pub fn print_bytes(bytes: &[u8], raw: bool) -> Result<(), Failed> {
    let mut out = io::stdout().lock();
    let written = if out.is_terminal() && !raw {
        writeln!(out, "{}", escape(bytes))
    } else {
        out.write_all(bytes)
    };
    written.and_then(|()| out.flush()).or_else(unread_is_fine)
}

/// Writes a line to stdout.
///
/// # Errors
/// When stdout cannot be written.
pub fn print_line(line: impl std::fmt::Display) -> Result<(), Failed> {
    writeln!(io::stdout().lock(), "{line}").or_else(unread_is_fine)
}

/// Writes a list: as one JSON value `{"NAME": [..]}`, or each element on a line of its own.
///
/// # Errors
/// As [`print_line`].
pub fn print_list<T>(
    common: &Common,
    name: &str,
    all: &[T],
    as_json: impl Fn(&T) -> Value,
    in_words: impl Fn(&T) -> String,
) -> Result<(), Failed> {
    if !common.json() && common.output == Format::Table {
        return super::table::print(&all.iter().map(as_json).collect::<Vec<_>>());
    }
    if !common.json() {
        return all.iter().try_for_each(|one| print_line(in_words(one)));
    }
    let mut all = all.iter().map(as_json);
    if common.output == Format::Jsonl {
        return all.try_for_each(print_line);
    }
    print_line(json!({ name: all.collect::<Vec<_>>() }))
}

/// `| head` wants no more: the rest is dropped. What the command does and its exit code stay what
/// they are; one that would print for ever asks [`is_read`].
///
/// # Errors
/// Any other error.
#[expect(clippy::needless_pass_by_value, reason = "for or_else")]
pub fn unread_is_fine(error: io::Error) -> Result<(), Failed> {
    if error.kind() == io::ErrorKind::BrokenPipe {
        return Ok(());
    }
    Err(Failed::file("standard output", &error))
}

/// Whether stdout may still have a reader. The end of a pipe that nobody reads is in error, without
/// a byte written (poll(2), `POLLERR`).
#[must_use]
pub fn is_read() -> bool {
    let stdout = io::stdout();
    let mut asked = [PollFd::new(&stdout, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    let gone = PollFlags::ERR | PollFlags::HUP;
    poll(&mut asked, Some(&at_once)).is_err() || !asked[0].revents().intersects(gone)
}

/// `NAME` where the bytes are UTF-8, else `NAME_base64`.
pub fn insert_bytes(map: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => map.insert(name.to_owned(), text.into()),
        Err(_) => map.insert(format!("{name}_base64"), STANDARD.encode(bytes).into()),
    };
}

/// An entry as JSON.
#[must_use]
pub fn entry_json(entry: &KeyValue) -> Map<String, Value> {
    let mut map = Map::new();
    insert_bytes(&mut map, "key", &entry.key);
    insert_bytes(&mut map, "value", &entry.value);
    map.insert("create_revision".into(), entry.create_revision.into());
    map.insert("mod_revision".into(), entry.mod_revision.into());
    map.insert("version".into(), entry.version.into());
    let lease = if entry.lease == 0 { Value::Null } else { entry.lease.into() };
    map.insert("lease".into(), lease);
    map
}

#[cfg(test)]
mod tests {
    use quorate_client::Error;

    use super::{Failed, escape, unescape};

    #[test]
    fn escaped_bytes_come_back() {
        let all: Vec<u8> = (0..=255).collect();
        for bytes in [&all[..], "grüße\n\\x41\t\u{7f}\u{85}".as_bytes(), b""] {
            assert_eq!(unescape(&escape(bytes)).unwrap(), bytes);
        }
    }

    #[test]
    fn an_unknown_outcome_says_how_to_find_out() {
        let said = |session| {
            let reason = "no answer".to_owned();
            Failed::from(Error::Unknown { session, id: 17, reason }).message
        };
        assert!(said(5).ends_with("`quorate session resolve 5:17` finds out"), "{}", said(5));
        assert!(said(0).ends_with("read the key before you write again"), "{}", said(0));
    }

    #[test]
    fn a_wrong_escape_is_named() {
        for text in ["\\q", "\\x4", "\\xzz", "end\\"] {
            assert!(unescape(text).is_err(), "{text}");
        }
    }
}
