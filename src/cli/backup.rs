//! `backup`: saves the state of a running cluster to a file that `restore` can read.

use std::borrow::Cow;
use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, IntoInnerError, Read, Write};
use std::path::Path;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget};
use quorate_core::kv::StateMachine;
use quorate_core::kv::backup::{Head, MAGIC, Reader, Writer};
use serde_json::json;

use super::access::{plain, refused};
use super::args::{BackupCommand, Common};
use super::connect::{endpoints, http_get};
use super::out_file::OutFile;
use super::output::{Failed, exit, print_line};
use super::records::start::packer;
use super::say::say;

/// Runs `quorate backup`.
///
/// # Errors
/// If no node answers, or the file cannot be read or written, or is damaged (76).
pub fn backup(common: &Common, command: &BackupCommand) -> Result<(), Failed> {
    match command {
        BackupCommand::Save { file } => save(common, file),
        BackupCommand::Verify { file } => {
            let (head, _) = read(common, file)?;
            print_summary(
                common,
                &head,
                "whole: every checksum and the state's hash are right",
                false,
            )
        }
        BackupCommand::Show { file } => print_summary(common, &open(file)?.head, "", false),
    }
}

/// Prints a line to standard output, or to standard error if standard output carries the backup.
pub(super) fn line(to_stderr: bool, line: impl Display) -> Result<(), Failed> {
    if !to_stderr {
        return print_line(line);
    }
    say(line);
    Ok(())
}

fn print_summary(
    common: &Common,
    head: &Head,
    verdict: &str,
    to_stderr: bool,
) -> Result<(), Failed> {
    if common.json() {
        let head = json!({
            "cluster": head.cluster, "cluster_id": head.cluster_id, "version": head.version,
            "index": head.position.index.0, "term": head.position.term.0,
            "revision": head.revision, "keys": head.keys, "hash": format!("{:016x}", head.hash),
            "verified": !verdict.is_empty(),
        });
        return line(to_stderr, head);
    }
    let cluster = &head.cluster;
    let position = head.position;
    let about = format!(
        "cluster {cluster}, as of {position}: {} keys, revision {}, state hash {:016x}, written by {}",
        head.keys, head.revision, head.hash, head.version
    );
    line(to_stderr, about)?;
    if verdict.is_empty() { Ok(()) } else { line(to_stderr, verdict) }
}

fn bar(common: &Common, records: u64, what: &'static str) -> ProgressBar {
    let bar = ProgressBar::new(records).with_message(what);
    if common.json() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}

/// Adapts a reader to the callback that the backup decoder reads from.
fn exact_reader(mut from: impl Read) -> impl FnMut(&mut [u8]) -> Result<(), String> {
    move |buffer| {
        from.read_exact(buffer).map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => "it is cut short".to_owned(),
            _ => error.to_string(),
        })
    }
}

/// Whether a CR precedes every LF at the start of a file, which is unlikely in binary data.
fn was_copied_as_text(file: &Path) -> bool {
    // A pipe cannot be read again.
    let read = || super::connect::read_bounded(File::open(file)?, 1 << 20);
    let Some(Ok(bytes)) = file.is_file().then(read) else { return false };
    let mut line_ends = bytes.windows(2).filter(|pair| pair[1] == b'\n').peekable();
    bytes.starts_with(MAGIC) && line_ends.peek().is_some() && line_ends.all(|pair| pair[0] == b'\r')
}

fn damaged(file: &Path, what: &str) -> Failed {
    let hint = if was_copied_as_text(file) {
        ". Its line ends were changed on the way: copy it in binary mode"
    } else if what.contains("checksum") || what.contains("damaged") {
        ". If it was copied in text mode, which changes line ends, copy it in binary mode"
    } else {
        ""
    };
    let file =
        if file == Path::new("-") { "standard input".into() } else { file.to_string_lossy() };
    let text = format!("damaged backup: {file}: {what}{hint}");
    Failed::new(exit::DAMAGED, "damaged", text)
}

/// A callback that fills a buffer completely, or fails.
type ReadExact = Box<dyn FnMut(&mut [u8]) -> Result<(), String>>;

/// Opens a backup; `-` is standard input.
fn open(file: &Path) -> Result<Reader<ReadExact>, Failed> {
    let mut source: Box<dyn BufRead> = if file == Path::new("-") {
        Box::new(std::io::stdin().lock())
    } else {
        let from = File::open(file);
        let from = from.map_err(|error| Failed::file(&file.to_string_lossy(), &error))?;
        Box::new(BufReader::new(from))
    };
    if let Some((kind, command)) = source.fill_buf().ok().and_then(packer) {
        let what = format!("it is {kind}: unpack it, as in `{command} FILE | quorate restore -`");
        return Err(damaged(file, &what));
    }
    let filling: ReadExact = Box::new(exact_reader(source));
    Reader::new(filling).map_err(|what| damaged(file, &what))
}

pub(super) fn read(common: &Common, file: &Path) -> Result<(Head, StateMachine), Failed> {
    let reader = open(file)?;
    let head = reader.head.clone();
    let bar = bar(common, head.records, "reading");
    let state = reader.state(|done| bar.set_position(done));
    bar.finish_and_clear();
    state.map(|state| (head, state)).map_err(|what| damaged(file, &what))
}

/// Downloads and verifies the state from the first node that answers. The file gets its final name
/// only when it is complete and durable.
fn save(common: &Common, file: &Path) -> Result<(), Failed> {
    let mut errors = Vec::new();
    // The timeout applies to each step, since a large download can take arbitrarily long.
    let time = Some(Duration::from_millis(common.timeout_ms));
    let addresses = endpoints(common)?;
    // Open the file first, so that an unwritable path fails before the download.
    let out = begin(file)?;
    for address in addresses {
        let request = http_get(&address, "/v1/backup").config();
        let request = request.timeout_connect(time).timeout_recv_response(time);
        let answer = request.timeout_per_read(time).build().call();
        if let Some(refused) = answer.as_ref().err().and_then(refused) {
            return Err(refused);
        }
        let received = answer.map_err(|error| plain(&error)).and_then(|mut answer| {
            let from = answer.body_mut().with_config().limit(u64::MAX).reader();
            receive(common, from)
        });
        match received {
            Ok((head, state)) => {
                return write(common, (file, out), state, &head);
            }
            Err(what) => errors.push(format!("{address}: {what}")),
        }
    }
    let text =
        format!("no backup, nothing was saved: no node provided one ({})", errors.join("; "));
    Err(Failed::new(exit::UNREACHABLE, "unreachable", text))
}

/// Reads a backup from the network and verifies it.
fn receive(common: &Common, from: impl Read) -> Result<(Head, StateMachine), String> {
    let whole = |what: String| format!("the backup did not arrive whole: {what}");
    let reader = Reader::new(exact_reader(from)).map_err(whole)?;
    let head = reader.head.clone();
    let bar = bar(common, head.records, "receiving");
    let state = reader.state(|done| bar.set_position(done));
    bar.finish_and_clear();
    Ok((head, state.map_err(whole)?))
}

fn name(file: &Path) -> Cow<'_, str> {
    if file == Path::new("-") { "standard output".into() } else { file.to_string_lossy() }
}

pub(super) fn begin(file: &Path) -> Result<OutFile, Failed> {
    OutFile::open(file).map_err(|error| Failed::file(&name(file), &error))
}

/// Writes a backup and prints its summary.
pub(super) fn write(
    common: &Common,
    (file, out): (&Path, OutFile),
    state: StateMachine,
    head: &Head,
) -> Result<(), Failed> {
    let to_stderr = out.is_stdout();
    let write = || {
        let mut out = BufWriter::new(out);
        for piece in Writer::new(state, &head.cluster, head.cluster_id, &head.version) {
            out.write_all(&piece)?;
        }
        out.into_inner().map_err(IntoInnerError::into_error)?.finish()
    };
    write().map_err(|error| Failed::file(&name(file), &error))?;
    // cron sends a mail for any output.
    if common.quiet && !common.json() {
        return Ok(());
    }
    print_summary(common, head, &format!("saved to {}", name(file)), to_stderr)
}
