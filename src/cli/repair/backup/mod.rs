//! The `backup` commands: their arguments, their requests to nodes and their output.
//! [`quorate_backup`] has the formats, archives, S3 and encryption.

mod archive;
pub(crate) mod earlier_file;
mod encryption_keys;
mod follow;
mod for_etcd;
mod nodes;
mod retry_warnings;
mod stale;

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, BufWriter, IntoInnerError, Read, Write};
use std::path::Path;
use std::time::Duration;

use quorate_backup::archive::{Goal, is_archive};
use quorate_backup::encryption::Recipients;
use quorate_backup::rotation::Rotation;
use quorate_backup::spool::Spool;
use quorate_backup::verified_source::{copy_verified, read_head};
use quorate_backup::{BackupInput, Observer};
use quorate_client::Consistency;
use quorate_client::download::{NotCopied, Request, exact_reader};
use quorate_client::http::because;
use quorate_client::last_copy::Label;
use quorate_state::kv::StateMachine;
use quorate_state::kv::backup::{Head, Reader, Writer};
use quorate_store::ownership::act_as_owner;
use serde_json::json;

use self::earlier_file::Otherwise;
use crate::cli::args::{BackupCommand, BackupFormat, Common, Identity, Then};
use crate::cli::shared::connect::cluster_filter::ClusterFilter;
use crate::cli::shared::connect::first_answer;
use crate::cli::shared::out_file::OutFile;
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::stderr::say;
use crate::cli::shared::tls_and_token;

/// Runs `quorate backup`.
///
/// # Errors
/// If no node answers, or the file cannot be read or written, or is damaged (76).
pub fn backup(common: &Common, command: &BackupCommand) -> Result<(), Failed> {
    match command {
        BackupCommand::Save { file, keep, format, stale, encrypt } => {
            let recipients = encryption_keys::recipients(&encrypt.encrypt_to)?;
            let save = |file: &Path| match format {
                BackupFormat::Quorate => save(common, file, *stale, &recipients),
                BackupFormat::Etcd => for_etcd::save(common, file, &recipients),
            };
            let Some(keep_ms) = *keep else {
                let (out, head) = save(file)?;
                return finish(common, (file, out), &head);
            };
            let rotation = Rotation::begin(file, keep_ms)?;
            // The owner's own rotation must read a file to learn whether it may remove it.
            if let Some(text) = act_as_owner(file) {
                common.note(&text);
            }
            rotate(common, &rotation, save)
        }
        BackupCommand::Follow(args) => follow::follow(common, args),
        BackupCommand::Forget => archive::forget(common),
        BackupCommand::Verify { file, identity } => {
            inspect(common, &source(file, identity, None, None), true)
        }
        BackupCommand::Show { file, identity } => {
            inspect(common, &source(file, identity, None, None), false)
        }
    }
}

/// Saves a backup in a directory, and only then removes the old ones.
fn rotate(
    common: &Common,
    rotation: &Rotation<'_>,
    save: impl Fn(&Path) -> Result<(OutFile, Head), Failed>,
) -> Result<(), Failed> {
    let draft = rotation.draft();
    let (out, head) = save(&draft)?;
    out.finish().map_err(|error| Failed::file(&name(&draft), &error))?;
    let file = rotation.name_draft(&head)?;
    print_saved(common, &file, &head, false)?;
    Ok(rotation.remove_old(common, &file, &head)?)
}

/// Converts the arguments that name a backup.
pub(crate) fn source<'a>(
    path: &'a Path,
    identity: &'a Identity,
    to: Option<Then>,
    line: Option<&'a str>,
) -> BackupInput<'a> {
    let goal = |then: &Then| match then {
        Then::Revision(revision) => Goal::Revision(*revision),
        Then::Time(time) => {
            Goal::Time(time.local.timestamp().as_millisecond().try_into().unwrap_or(0))
        }
    };
    let identities = Box::new(|| encryption_keys::identities(identity.identity.as_deref()));
    BackupInput { path, identities, to: to.map(|then| (goal(&then), then.to_string())), line }
}

fn inspect(common: &Common, source: &BackupInput<'_>, verifies: bool) -> Result<(), Failed> {
    if is_archive(source.path) {
        return archive::show(common, source, verifies);
    }
    let (head, has_checksum) = read_head(common, source, verifies)?;
    let verdict = match (verifies, has_checksum) {
        (false, _) => "",
        (true, true) => "whole: every checksum and the state's hash are right",
        (true, false) => {
            "its structure is whole, but it has no checksum that would show a damaged value"
        }
    };
    print_summary(common, &head, verdict, false)
}

/// Prints a line to standard output, or to standard error if standard output carries the backup.
pub(crate) fn line(to_stderr: bool, line: impl Display) -> Result<(), Failed> {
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

/// Downloads and verifies the state from the first node that answers. The file gets its final name
/// only when it is complete and durable.
fn save(
    common: &Common,
    file: &Path,
    is_stale: bool,
    recipients: &Recipients,
) -> Result<(OutFile, Head), Failed> {
    let mut filter = ClusterFilter::new(common)?;
    // Open the file first, so that an unwritable path fails before the download.
    let mut out = begin(common, file)?;
    let (addresses, consistency, otherwise) = match is_stale {
        true => (vec![stale::most_advanced(common)?], Consistency::Stale, Otherwise::Refuse),
        false => (filter.endpoints.clone(), Consistency::Linearizable, Otherwise::SetAside),
    };
    let patience = Duration::from_millis(common.timeout_ms);
    let received = first_answer(&addresses, patience, |address| {
        let security = tls_and_token::security();
        let token = tls_and_token::token_for(address);
        let body = match (Request { security, token, patience, consistency }).send(address) {
            Ok(body) => body,
            Err(error) => return Ok(Err(error)),
        };
        match receive(common, body, &mut out, recipients) {
            Ok((head, spool)) => {
                let admitted = filter.admit_by_http(address, &head.cluster)?;
                Ok(admitted.map(|()| (head, spool)).map_err(because))
            }
            Err(NotCopied::File(error)) => Err(Failed::file(&name(file), &error)),
            Err(NotCopied::Damaged(what)) => {
                Ok(Err(because(format!("the backup did not arrive whole: {what}"))))
            }
        }
    });
    let advice = if is_stale { "" } else { ". Without a quorum, --stale saves what one node has" };
    let (head, spool) = received?.map_err(|reasons| {
        let text =
            format!("no backup, nothing was saved: no node provided one ({reasons}){advice}");
        Failed::new(exit::UNREACHABLE, "unreachable", text)
    })?;
    earlier_file::protect(common, (file, &out), &head, otherwise)?;
    unspool(spool, &mut out).map_err(|error| Failed::file(&name(file), &error))?;
    Ok((out, head))
}

/// Verifies a download and writes it to `out`, in place of any earlier attempt. Bytes in a pipe
/// cannot be taken back, so for a pipe they go to the returned spool.
fn receive(
    common: &Common,
    from: impl Read,
    out: &mut OutFile,
    recipients: &Recipients,
) -> Result<(Head, Option<Spool>), NotCopied> {
    let (label, from) = peek_label(from)?;
    let copy = |to: &mut dyn Write| {
        let mut to = recipients.encrypt_backup(to, label)?;
        let (head, _) = copy_verified(common, from, &mut to)?;
        to.finish()?;
        Ok::<_, NotCopied>(head)
    };
    if let Some(file) = out.emptied()? {
        return Ok((copy(file)?, None));
    }
    let mut spool = Spool::new(&std::env::temp_dir());
    Ok((copy(&mut spool)?, Some(spool)))
}

/// Returns the label of a download, and a reader of all its bytes.
fn peek_label(mut from: impl Read) -> Result<(Label, impl Read), NotCopied> {
    let mut start = Vec::new();
    let note = |bytes: &mut [u8]| exact_reader(&mut from)(bytes).map(|()| start.extend(&*bytes));
    let label = Label::of(&Reader::new(note).map_err(NotCopied::Damaged)?.head);
    Ok((label, io::Cursor::new(start).chain(from)))
}

fn unspool(spool: Option<Spool>, out: &mut OutFile) -> io::Result<()> {
    spool.map_or(Ok(()), |spool| io::copy(&mut spool.read()?, out).map(drop))
}

fn name(file: &Path) -> Cow<'_, str> {
    if file == Path::new("-") { "standard output".into() } else { file.to_string_lossy() }
}

pub(crate) fn begin(common: &Common, file: &Path) -> Result<OutFile, Failed> {
    OutFile::open(file, common.json()).map_err(|error| Failed::file(&name(file), &error))
}

/// Writes a backup and prints its summary.
pub(crate) fn write(
    common: &Common,
    (file, out): (&Path, OutFile),
    state: StateMachine,
    head: &Head,
) -> Result<(), Failed> {
    let write = || {
        let mut out = BufWriter::new(out);
        for piece in Writer::with_head(state, head) {
            out.write_all(&piece)?;
        }
        out.into_inner().map_err(IntoInnerError::into_error)
    };
    let out = write().map_err(|error| Failed::file(&name(file), &error))?;
    finish(common, (file, out), head)
}

/// Makes a written backup durable and prints its summary.
fn finish(common: &Common, (file, out): (&Path, OutFile), head: &Head) -> Result<(), Failed> {
    let to_stderr = out.is_stdout();
    out.finish().map_err(|error| Failed::file(&name(file), &error))?;
    print_saved(common, file, head, to_stderr)
}

fn print_saved(common: &Common, file: &Path, head: &Head, to_stderr: bool) -> Result<(), Failed> {
    // Print nothing with `--quiet`, because cron sends a mail for any output.
    if common.quiet && !common.json() {
        return Ok(());
    }
    print_summary(common, head, &format!("saved to {}", name(file)), to_stderr)
}
