//! The commands on single keys: `put`, `get`, `append`, `del`, `cas` and `incr`.

use std::io::IsTerminal;
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_client::{Client, Incremented, Swapped};
use quorate_protocol::wire::client::{
    Append, Consistency, Delete, Expect, Expiring, Get, KeyValue, LeaseOp, Op, Put, Success,
};
use quorate_tools::text::escape;
use serde_json::{Value, json};

use crate::cli::args::{
    AppendArgs, CasArgs, Common, DelArgs, Format, Freshness, GetArgs, IncrArgs, PutArgs,
};
use crate::cli::data::delete_folder::delete_folder;
use crate::cli::data::pattern_hints;
use crate::cli::shared::connect::{self, short_lived};
use crate::cli::shared::output::{
    Failed, entry_json, exit, hint, insert_bytes, print_bytes, print_line,
};
use crate::cli::shared::revision_at_time;

/// The client connection of one command.
struct Session<'a> {
    common: &'a Common,
    client: Client,
    started: Instant,
}

impl<'a> Session<'a> {
    async fn open(common: &'a Common) -> Result<Self, Failed> {
        let started = Instant::now();
        let client = short_lived::with_session(common).await?;
        Ok(Self { common, client, started })
    }

    async fn call(&self, op: Op) -> Result<Success, Failed> {
        Ok(self.client.call(op, None).await?)
    }

    /// Adds the current value to a failed increment's message. The cause is often a trailing
    /// newline.
    async fn with_current_value(&self, key: bytes::Bytes, failed: Failed) -> Failed {
        let get = Get { key, ..Get::default() };
        match self.call(Op::Get(get)).await {
            Ok(Success::Get { entry: Some(entry), .. }) if entry.value.len() <= 40 => {
                let message = format!(
                    "{}. The current value is \"{}\"",
                    failed.message,
                    escape(&entry.value)
                );
                Failed { message, ..failed }
            }
            _ => failed,
        }
    }

    /// Ends the session at once, so that the cluster need not wait for it to expire.
    async fn close(self) {
        short_lived::leave(self.client).await;
    }

    /// Prints a write's result: JSON if requested, a short line on a terminal, otherwise nothing.
    fn report(&self, line: &str, revision: u64, value: Value) -> Result<(), Failed> {
        if self.common.json() {
            return print_line(value);
        }
        if self.common.quiet || !std::io::stdout().is_terminal() {
            return Ok(());
        }
        let millis = self.started.elapsed().as_secs_f64() * 1e3;
        print_line(format_args!("{line}  revision {revision}, {millis:.1} ms"))
    }
}

/// Runs `quorate put`.
///
/// # Errors
/// If the request fails.
pub async fn put(common: &Common, args: &PutArgs) -> Result<(), Failed> {
    let put = Put {
        key: connect::key(&args.key, &args.escapes)?,
        value: connect::value(args.value.as_deref(), args.file.as_deref(), &args.escapes)?,
        return_previous: args.previous,
        lease: args.lease.unwrap_or(0),
    };
    let session = Session::open(common).await?;
    let written = match args.ttl {
        Some(ttl_ms) => session.call(Op::Expiring { write: Expiring::Put(put), ttl_ms }).await?,
        None => session.call(Op::Put(put)).await?,
    };
    match written {
        Success::Put { revision, index, previous } => {
            let mut value = json!({"revision": revision, "index": index});
            if let (Some(previous), Some(map)) = (&previous, value.as_object_mut()) {
                let previous = previous.as_ref().map(entry_json);
                map.insert("previous".into(), previous.unwrap_or(Value::Null));
            }
            session.report("OK", revision, value)?;
            if let (Some(Some(previous)), false) = (&previous, common.json()) {
                print_bytes(&previous.value, false)?;
            }
        }
        other => return Err(Failed::surprised(&other)),
    }
    session.close().await;
    Ok(())
}

/// Runs `quorate get`.
///
/// # Errors
/// If the request fails. Exit code 1 if there is no such key.
pub async fn get(common: &Common, args: &GetArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let consistency = match args.consistency {
        Freshness::Linearizable => Consistency::Linearizable,
        Freshness::Stale => Consistency::Stale,
    };
    let max_age_ms = args.max_age_ms;
    let revision = revision_at_time::revision(common, args.revision, args.at.as_ref())?;
    let get = Get { key, consistency, max_age_ms, revision, ..Get::default() };
    if get.max_age_ms.is_some() && consistency != Consistency::Stale {
        return Err(Failed::usage("--max-age-ms requires --consistency stale"));
    }
    let client = short_lived::reader(common, consistency).await?;
    let answer = client.call(Op::Get(get.clone()), None).await?;
    let Success::Get { revision, entry, .. } = answer else {
        return Err(Failed::surprised(&answer));
    };
    match entry {
        None if args.exists => Err(Failed::silent(exit::NO)),
        None => {
            let advice = pattern_hints::for_key("range", &args.key);
            let advice = advice.map(|advice| format!(": {advice}")).unwrap_or_default();
            let text = format!("no key \"{}\" (revision {revision}){advice}", escape(&get.key));
            Err(Failed::new(exit::NO, "not_found", text))
        }
        Some(_) if args.exists => Ok(()),
        Some(entry) => print_entry(common, &entry, revision, args.meta),
    }
}

fn print_entry(common: &Common, entry: &KeyValue, revision: u64, meta: bool) -> Result<(), Failed> {
    if common.json() {
        let mut object = entry_json(entry);
        object["revision"] = revision.into();
        return print_line(object);
    }
    if meta {
        let KeyValue { create_revision, mod_revision, version, .. } = entry;
        let lease =
            if entry.lease == 0 { String::new() } else { format!("  lease {}", entry.lease) };
        print_line(format_args!(
            "key {}  version {version}  create_revision {create_revision}  \
             mod_revision {mod_revision}  revision {revision}  {} bytes{lease}",
            escape(&entry.key),
            entry.value.len()
        ))?;
    }
    print_bytes(&entry.value, common.output == Format::Raw)
}

/// Runs `quorate append`.
///
/// # Errors
/// If the request fails.
pub async fn append(common: &Common, args: &AppendArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let value = connect::value(args.value.as_deref(), args.file.as_deref(), &args.escapes)?;
    let session = Session::open(common).await?;
    match session.call(Op::Append(Append { key, value })).await? {
        Success::Append { revision, index, length } if common.json() => {
            print_line(json!({"revision": revision, "index": index, "length": length}))?;
        }
        Success::Append { length, .. } => print_line(length)?,
        other => return Err(Failed::surprised(&other)),
    }
    session.close().await;
    Ok(())
}

/// Runs `quorate del`.
///
/// # Errors
/// If a request fails. Exit code 1 if none of the keys existed.
pub async fn del(common: &Common, args: &DelArgs) -> Result<(), Failed> {
    if let Some(prefix) = args.prefix.as_deref().or(args.all.then_some("")) {
        return delete_folder(common, args, prefix);
    }
    let keys = args.keys.iter().map(|key| connect::key(key, &args.escapes));
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    let session = Session::open(common).await?;
    let mut total = 0;
    let mut last = 0;
    for key in keys {
        match session.call(Op::Delete(Delete { key, return_previous: false })).await? {
            Success::Delete { deleted, revision, .. } => {
                total += deleted;
                last = revision;
            }
            other => return Err(Failed::surprised(&other)),
        }
    }
    if common.json() {
        print_line(json!({"deleted": total, "revision": last}))?;
    } else {
        print_line(total)?;
    }
    session.close().await;
    if total == 0 {
        hint(common, args.keys.iter().find_map(|key| pattern_hints::for_key("del", key)));
        return Err(Failed::silent(exit::NO));
    }
    Ok(())
}

/// Runs `quorate cas`.
///
/// # Errors
/// If the request fails. Exit code 1 if the key was not as expected.
pub async fn cas(common: &Common, args: &CasArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    let (file, expect_file) = (args.file.as_deref(), args.expect_file.as_deref());
    if [file, expect_file] == [Some(Path::new("-")); 2] {
        return Err(Failed::usage("--file and --expect-file cannot both read standard input"));
    }
    let expect = match args.expect_revision {
        Some(revision) => Expect::ModRevision(revision),
        None if args.expect_absent => Expect::Absent,
        None => Expect::Value(connect::value(args.expect.as_deref(), expect_file, &args.escapes)?),
    };
    let read_value = || connect::value(args.value.as_deref(), file, &args.escapes);
    let value = (!args.delete).then(read_value).transpose()?;
    let session = Session::open(common).await?;
    let Swapped { swapped, entry, revision, index } = match (value, args.ttl) {
        (Some(value), Some(ttl_ms)) => {
            let ttl = Duration::from_millis(ttl_ms);
            session.client.store().put_if_with_ttl(&key, expect, value, ttl).await?
        }
        (value, _) => session.client.compare_and_swap(key.clone(), expect, value).await?,
    };
    if common.json() || swapped {
        let entry = entry.as_ref().map_or(Value::Null, entry_json);
        let value =
            json!({"swapped": swapped, "revision": revision, "index": index, "entry": entry});
        session.report("OK", revision, value)?;
    }
    session.close().await;
    if swapped {
        return Ok(());
    }
    if common.json() {
        return Err(Failed::silent(exit::NO));
    }
    let name = escape(&key);
    let found = entry;
    let text = match found {
        Some(entry) => format!(
            "not swapped: {name} is \"{}\" (mod_revision {})",
            escape(&entry.value),
            entry.mod_revision
        ),
        None => format!("not swapped: there is no key \"{name}\" (revision {revision})"),
    };
    Err(Failed::new(exit::NO, "condition_false", text))
}

/// Runs `quorate incr`.
///
/// # Errors
/// If the request fails.
pub async fn incr(common: &Common, args: &IncrArgs) -> Result<(), Failed> {
    let key = connect::key(&args.key, &args.escapes)?;
    // Checked here, so that a later refusal is about the key's value.
    args.ttl.map_or(Ok(()), LeaseOp::check_ttl).map_err(Failed::usage)?;
    let session = Session::open(common).await?;
    let answer = match args.ttl.map(Duration::from_millis) {
        Some(ttl) => session.client.increment_with_ttl(&key, args.by, ttl).await,
        None => session.client.increment(key.clone(), args.by).await,
    };
    let Incremented { revision, index, number } = match answer.map_err(Failed::from) {
        Err(failed) if failed.exit == exit::USAGE => {
            return Err(session.with_current_value(key, failed).await);
        }
        answer => answer?,
    };
    if common.json() {
        let mut map = serde_json::Map::new();
        insert_bytes(&mut map, "key", &key);
        map.insert("number".into(), number.into());
        map.insert("revision".into(), revision.into());
        map.insert("index".into(), index.into());
        print_line(Value::from(map))?;
    } else {
        print_line(number)?;
    }
    session.close().await;
    Ok(())
}
