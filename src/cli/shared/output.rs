//! Output helpers, exit codes and the error type of all commands.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_client::without_all_clear;
use quorate_net::secrets::redact;
use quorate_protocol::wire::client::{ErrorCode, KeyValue, Leader, Success};
use quorate_tools::text::{escape, escaped, printable};
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::cli::args::{Common, Format};
use crate::cli::shared::stderr::say;
use crate::cli::shared::table::Table;

/// The exit codes of every command.
pub mod exit {
    /// Success.
    pub const OK: i32 = 0;
    /// Not found, or the condition is false.
    pub const NO: i32 = 1;
    /// Wrong usage.
    pub const USAGE: i32 = 2;
    /// A write or an operator's change may or may not have been executed.
    pub const UNKNOWN: i32 = 64;
    /// The data directory belongs to another node or cluster.
    pub const WRONG_DATA_DIRECTORY: i32 = 65;
    /// The node was removed from its cluster.
    pub const REMOVED: i32 = 66;
    /// There is no leader, or no node is reachable.
    pub const UNREACHABLE: i32 = 69;
    /// An internal error.
    pub const INTERNAL: i32 = 70;
    /// The data directory is in use.
    pub const IN_USE: i32 = 73;
    /// The disk failed, or a file cannot be read or written.
    pub const DISK: i32 = 74;
    /// The cluster is overloaded, or a lock is taken or was lost.
    pub const OVERLOADED: i32 = 75;
    /// The data is damaged.
    pub const DAMAGED: i32 = 76;
    /// Not permitted.
    pub const NOT_PERMITTED: i32 = 77;
    /// The configuration is unusable.
    pub const CONFIG: i32 = 78;
}

/// A command's failure: a message and an exit code.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Failed {
    /// The exit code.
    pub exit: i32,
    /// The protocol's error code, or a similar short identifier.
    pub code: &'static str,
    /// What happened, what it means for the data, what to do.
    pub message: String,
    /// The leader, if the node's reply named one.
    pub leader: Option<Leader>,
    /// Print nothing, because the exit code is enough or the result was already printed.
    pub silent: bool,
    /// No node has answered at all, so the addresses may be wrong or the nodes stopped.
    pub is_unanswered: bool,
}

impl Failed {
    /// Creates a failure from an exit code, an error code and a message.
    pub fn new(exit: i32, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            exit,
            code,
            message: message.into(),
            leader: None,
            silent: false,
            is_unanswered: false,
        }
    }

    /// No node has answered at all.
    #[must_use]
    pub fn unanswered(message: String) -> Self {
        Self { is_unanswered: true, ..Self::new(exit::UNREACHABLE, "unreachable", message) }
    }

    /// Wrong usage.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(exit::USAGE, "usage", message)
    }

    /// An operator's change that was sent, and has no definite answer.
    #[must_use]
    pub fn unknown_change(reason: &str, advice: &str) -> Self {
        let reason = without_all_clear(reason);
        let text =
            format!("outcome unknown: {reason}. The change may or may not be made: {advice}");
        Self::new(exit::UNKNOWN, "unknown_outcome", text)
    }

    /// A failure to read or write a file.
    pub fn file(path: &str, error: &io::Error) -> Self {
        Self::new(exit::DISK, "file", format!("cannot read or write {path}: {error}"))
    }

    /// A text file cannot be read. If it is not text, that is the caller's mistake.
    #[must_use]
    pub fn text_file(path: &str, error: &io::Error) -> Self {
        quorate_backup::Error::text_file(path, error).into()
    }

    /// A failure that only sets the exit code.
    #[must_use]
    pub fn silent(exit: i32) -> Self {
        Self { silent: true, ..Self::new(exit, "", "") }
    }

    /// A node's reply does not match the request.
    #[must_use]
    pub fn surprised(success: &Success) -> Self {
        let text = format!("the node sent an unexpected reply: {success:?}");
        Self::new(exit::INTERNAL, "internal", text)
    }

    /// Prints the failure to stderr, as JSON if requested.
    pub fn print(&self, json: bool) {
        if self.silent {
            return;
        }
        if json {
            // Redact before encoding, so that the JSON stays valid.
            let message = redact(&self.message);
            let error = json!({"code": self.code, "message": message, "leader": self.leader});
            say(json!({ "error": error }));
        } else {
            say(format_args!("quorate: {}", self.message));
        }
    }
}

impl From<quorate_node::Error> for Failed {
    fn from(error: quorate_node::Error) -> Self {
        use quorate_node::ErrorKind;
        let exit = match error.kind() {
            ErrorKind::Config | ErrorKind::AddressInUse => exit::CONFIG,
            ErrorKind::DataInUse => exit::IN_USE,
            ErrorKind::WrongData => exit::WRONG_DATA_DIRECTORY,
            ErrorKind::Damaged => exit::DAMAGED,
            ErrorKind::Disk => exit::DISK,
            ErrorKind::Unreachable => exit::UNREACHABLE,
            _ => exit::INTERNAL,
        };
        Self::new(exit, error.code(), error.to_string())
    }
}

impl From<quorate_backup::Error> for Failed {
    fn from(error: quorate_backup::Error) -> Self {
        use quorate_backup::Cause;
        let (exit, code) = match error.cause {
            Cause::Usage => (exit::USAGE, "usage"),
            Cause::File => (exit::DISK, "file"),
            Cause::InUse => (exit::IN_USE, "in_use"),
            Cause::Damaged => (exit::DAMAGED, "damaged"),
            Cause::NotPermitted => (exit::NOT_PERMITTED, "permission_denied"),
            Cause::UnusableArchive => (exit::CONFIG, "archive"),
            Cause::S3Settings => (exit::CONFIG, "s3"),
            Cause::WrongCluster => (exit::CONFIG, "wrong_cluster"),
            Cause::WouldBeClear => (exit::CONFIG, "encrypted"),
            Cause::SeveralLines => (exit::NO, "several_lines"),
            Cause::NotCovered => (exit::NO, "not_covered"),
            Cause::ClocksDiffer => (exit::NO, "clocks_differ"),
        };
        Self::new(exit, code, error.message)
    }
}

impl From<quorate_tools::Error> for Failed {
    fn from(error: quorate_tools::Error) -> Self {
        use quorate_tools::{Cause, Error};
        let Error { cause, message } = error;
        let (exit, code) = match cause {
            Cause::Client(error) => return (*error).into(),
            Cause::Node(error) => return Self { message, ..(*error).into() },
            Cause::Backup(cause) => return quorate_backup::Error { cause, message }.into(),
            Cause::DataDir(exit) => (exit, "data_directory"),
            Cause::Usage => (exit::USAGE, "usage"),
            Cause::Config => (exit::CONFIG, "config"),
            Cause::File => (exit::DISK, "file"),
            Cause::Disk => (exit::DISK, "disk"),
            Cause::Damaged => (exit::DAMAGED, "damaged"),
            Cause::WrongDataDir => (exit::WRONG_DATA_DIRECTORY, "data_directory"),
            Cause::WrongCluster => (exit::CONFIG, "wrong_cluster"),
            Cause::Unreachable => (exit::UNREACHABLE, "unreachable"),
            Cause::NotPermitted => (exit::NOT_PERMITTED, "permission_denied"),
            Cause::Refused => (exit::NO, "refused"),
            Cause::TooLarge => (exit::CONFIG, "too_large"),
            Cause::Internal => (exit::INTERNAL, "internal"),
            Cause::NotCopied => (exit::NO, "not_copied"),
            Cause::Different => (exit::NO, "different"),
            Cause::SourceWritten => (exit::NO, "source_written"),
            Cause::SourceDamaged => (exit::NO, "source_damaged"),
            Cause::Replaced => (exit::NO, "replaced"),
            Cause::Interrupted => (exit::NO, "interrupted"),
            Cause::Timeout => (exit::UNREACHABLE, "timeout"),
            Cause::UnknownOutcome => (exit::UNKNOWN, "unknown_outcome"),
            Cause::NoState => (exit::NO, "not_found"),
            Cause::ShorterLog => (exit::NO, "shorter_log"),
            Cause::DifferentRun => (exit::USAGE, "different_run"),
            Cause::MissingEvents => (exit::INTERNAL, "missing"),
            Cause::Script => (exit::USAGE, "script"),
            Cause::NoFreePorts => (exit::IN_USE, "ports"),
            Cause::Spawn => (exit::INTERNAL, "spawn"),
            Cause::NodeExited => (exit::INTERNAL, "node"),
            Cause::NoLeader => (exit::UNREACHABLE, "playground"),
            Cause::Inconsistent => (exit::INTERNAL, "playground"),
        };
        Self::new(exit, code, message)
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
                Self::unanswered(format!("no node answers: {reason}. Nothing was done"))
            }
            Error::Unknown { session, id, reason } => {
                // Without a session the cluster does not record the write's outcome.
                let ask = match session {
                    0 => "read the key before you write again".to_owned(),
                    _ => format!("run `quorate session resolve {session}:{id}` to find out"),
                };
                let message = format!(
                    "outcome unknown: {reason}. The write may or may not have happened: {ask}"
                );
                Self::new(exit::UNKNOWN, "unknown_outcome", message)
            }
        }
    }
}

/// Writes a warning to stderr, as a line of JSON if requested.
pub fn warn(json: bool, message: &str) {
    if json {
        say(json!({"warning": {"message": redact(message)}}));
    } else {
        say(format_args!("quorate: {message}"));
    }
}

/// Warns if a node has left out of its answer what the token does not cover. Returns whether it has.
pub(crate) fn warn_if_limited(common: &Common, answer: &Value) -> bool {
    let is_limited = answer["is_limited"] == true;
    if is_limited {
        warn(common.json(), "your token covers only some keys, so the others are left out");
    }
    is_limited
}

/// Writes advice about a valid command to stderr, unless only the result or JSON is wanted.
pub(crate) fn hint(common: &Common, advice: Option<String>) {
    if let Some(advice) = advice.filter(|_| !common.quiet && !common.json()) {
        warn(false, &advice);
    }
}

/// Decodes the escape sequences in `text`.
///
/// # Errors
/// If an escape sequence is invalid.
pub fn unescape(text: &str) -> Result<Vec<u8>, Failed> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, after)) = rest.split_once('\\') {
        out.extend_from_slice(plain.as_bytes());
        let wrong = || {
            // The rest of the value may be a secret.
            let after: String = after.chars().take(3).collect();
            Failed::usage(format!(
                "\"\\{after}\" is not a valid escape: use \\xNN, \\n, \\r, \\t or \\\\"
            ))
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
/// If stdout cannot be written.
pub fn print_bytes(bytes: &[u8], raw: bool) -> Result<(), Failed> {
    let mut out = io::stdout().lock();
    let written = if out.is_terminal() && !raw {
        writeln!(out, "{}", escape(bytes))
    } else {
        out.write_all(bytes)
    };
    written.and_then(|()| out.flush()).or_else(unread_is_fine)
}

/// Writes a line to stdout. Nothing in it can control a terminal.
///
/// # Errors
/// If stdout cannot be written.
pub fn print_line(line: impl std::fmt::Display) -> Result<(), Failed> {
    print_part(&format!("{line}\n"))
}

/// Like [`print_line`], without the end of the line.
pub(crate) fn print_part(text: &str) -> Result<(), Failed> {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| io::stdout().is_terminal());
    let safe = IS_TERMINAL.then(|| printable(text));
    io::stdout()
        .lock()
        .write_all(safe.as_deref().unwrap_or(text).as_bytes())
        .or_else(unread_is_fine)
}

/// Writes a list: as one JSON value `{"NAME": [..]}`, or each element on a line of its own.
///
/// # Errors
/// The same as [`print_line`].
pub fn print_list<T>(
    common: &Common,
    name: &str,
    all: &[T],
    as_json: impl Fn(&T) -> Value,
    in_words: impl Fn(&T) -> String,
) -> Result<(), Failed> {
    if !common.json() && common.output == Format::Table {
        return print_table(&all.iter().map(as_json).collect::<Vec<_>>());
    }
    if !common.json() {
        return all.iter().try_for_each(|one| print_line(in_words(one)));
    }
    let mut all = all.iter().map(as_json);
    if common.output == Format::Jsonl {
        return all.try_for_each(print_line);
    }
    // One element at a time, because their text can be far longer than they are in memory.
    print_part(&format!("{{{}:[", json!(name)))?;
    for (place, one) in all.enumerate() {
        print_part(&format!("{}{one}", if place == 0 { "" } else { "," }))?;
    }
    print_line("]}")
}

/// Ignores a broken pipe, as caused by `| head`. The remaining output is dropped, but the command's
/// effect and exit code do not change. Commands that print forever must check [`is_read`].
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

/// Whether stdout may still have a reader. poll(2) reports `POLLERR` for a pipe without one, so
/// nothing needs to be written to find out.
#[must_use]
pub fn is_read() -> bool {
    let stdout = io::stdout();
    let mut asked = [PollFd::new(&stdout, PollFlags::empty())];
    let at_once = Timespec { tv_sec: 0, tv_nsec: 0 };
    let gone = PollFlags::ERR | PollFlags::HUP;
    poll(&mut asked, Some(&at_once)).is_err() || !asked[0].revents().intersects(gone)
}

/// Inserts the bytes as `NAME` if they are valid UTF-8, and as `NAME_base64` otherwise.
pub fn insert_bytes(map: &mut Map<String, Value>, name: &str, bytes: &[u8]) {
    let (text, base64) = text_or_base64(bytes);
    map.extend(text.map(|text| (name.to_owned(), text.into())));
    map.extend(base64.map(|text| (format!("{name}_base64"), text.into())));
}

/// An entry as JSON. A list writes it directly, which is several times as fast as through a [`Value`].
/// The fields are in alphabetical order, as a `Value` has them.
#[derive(Serialize)]
pub(crate) struct EntryJson<'a> {
    create_revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key_base64: Option<String>,
    lease: Option<u64>,
    mod_revision: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    version: u64,
}

impl<'a> EntryJson<'a> {
    /// Leaves out the value if `keys_only` is set.
    pub(crate) fn of(entry: &'a KeyValue, keys_only: bool) -> Self {
        let (key, key_base64) = text_or_base64(&entry.key);
        let (value, value_base64) =
            if keys_only { (None, None) } else { text_or_base64(&entry.value) };
        let KeyValue { create_revision, mod_revision, version, lease, .. } = *entry;
        let lease = Some(lease).filter(|lease| *lease != 0);
        Self { create_revision, key, key_base64, lease, mod_revision, value, value_base64, version }
    }
}

fn text_or_base64(bytes: &[u8]) -> (Option<&str>, Option<String>) {
    let text = str::from_utf8(bytes).ok();
    (text, text.is_none().then(|| STANDARD.encode(bytes)))
}

/// An entry with its value, as JSON.
pub(crate) fn entry_json(entry: &KeyValue) -> Value {
    json!(EntryJson::of(entry, false))
}

/// The columns of a table that come first, in this order.
const FIRST_COLUMNS: [&str; 7] =
    ["step", "name", "kind", "key", "key_base64", "value", "value_base64"];

/// `-o table`: prints a row for each object, under a heading; nothing for an empty list.
pub(crate) fn print_table(rows: &[Value]) -> Result<(), Failed> {
    let mut columns: Vec<&str> = Vec::new();
    for name in rows.iter().filter_map(Value::as_object).flat_map(Map::keys) {
        if !columns.contains(&name.as_str()) {
            columns.push(name);
        }
    }
    let rank = |name: &str| {
        FIRST_COLUMNS.iter().position(|first| *first == name).unwrap_or(FIRST_COLUMNS.len())
    };
    columns.sort_by_key(|name| (rank(name), *name));
    if columns.is_empty() {
        return Ok(());
    }
    let mut table = Table::new(columns.iter().map(|name| name.to_uppercase()));
    for row in rows {
        table.add_row(columns.iter().map(|name| cell(&row[*name])));
    }
    print_line(table)
}

fn cell(value: &Value) -> Cow<'_, str> {
    match value {
        Value::Null => "-".into(),
        Value::Number(number) => number.to_string().into(),
        Value::String(text) => escaped(text.as_bytes()),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(" ").into(),
        // A token's queue must not look like a prefix.
        Value::Object(fields)
            if fields.len() == 1 && fields.keys().all(|it| it.starts_with("prefix")) =>
        {
            fields.values().map(cell).collect::<String>().into()
        }
        other => escape(other.to_string().as_bytes()).into(),
    }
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
        assert!(said(5).ends_with("`quorate session resolve 5:17` to find out"), "{}", said(5));
        assert!(said(0).ends_with("read the key before you write again"), "{}", said(0));
    }

    #[test]
    fn a_wrong_escape_is_named() {
        for text in ["\\q", "\\x4", "\\xzz", "end\\"] {
            assert!(unescape(text).is_err(), "{text}");
        }
    }
}
