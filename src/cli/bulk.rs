//! `import` and `verify`: many keys, pipelined, with a bar for whoever watches.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use quorate_client::{Client, Error, Limits, Pending};
use quorate_core::wire::client::{Get, Op, Put, Success};
use serde_json::{Value, json};

use super::ahead::{self, BufferedRecord};
use super::args::{CellArgs, Common, ImportArgs, VerifyArgs};
use super::connect::builder;
use super::output::{Failed, escape, exit, print_line};
use super::records::{Cells, Record, Records};

/// A bar on stderr, by bytes where the total is known; hidden where nobody watches.
fn bar(total: Option<u64>, quiet: bool) -> ProgressBar {
    let bar = match total {
        Some(total) => ProgressBar::new(total).with_style(style(
            "{msg:>12} {bar:30} {percent:>3} %  {pos_records} records, {rate}/s, {eta} left",
        )),
        None => ProgressBar::new_spinner()
            .with_style(style("{msg:>12} {spinner} {pos_records} records, {rate}/s")),
    };
    if quiet {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    bar
}

fn style(template: &str) -> ProgressStyle {
    let template = template.replace("{pos_records} records, {rate}/s", "{prefix}");
    ProgressStyle::with_template(&template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

/// Where a pipelined pass over records stands.
struct Pass {
    bar: ProgressBar,
    started: Instant,
    done: u64,
    bytes: u64,
}

impl Pass {
    fn new(message: &'static str, total: Option<u64>, quiet: bool) -> Self {
        let bar = bar(total, quiet);
        bar.set_message(message);
        Self { bar, started: Instant::now(), done: 0, bytes: 0 }
    }

    fn finished(&mut self, record: &Record, read: u64) {
        self.done += 1;
        self.bytes += (record.key.len() + record.value.len()) as u64;
        if self.done.is_multiple_of(256) {
            self.bar.set_prefix(format!("{} records, {:.0}/s", self.done, self.rate()));
            self.bar.set_position(read);
        }
    }

    fn seconds(&self) -> f64 {
        self.started.elapsed().as_secs_f64().max(1e-9)
    }

    fn rate(&self) -> f64 {
        #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
        let done = self.done as f64;
        done / self.seconds()
    }
}

impl From<CellArgs> for Cells {
    fn from(args: CellArgs) -> Self {
        match (args.escaped, args.quoted, args.plain) {
            (true, ..) => Cells::Escaped,
            (_, true, _) => Cells::Quoted,
            (.., true) => Cells::Plain,
            _ => Cells::Undecided,
        }
    }
}

fn open(file: &str, cells: CellArgs) -> Result<Records, Failed> {
    Ok(Records::open(file, cells.into())?.with_header(cells.header))
}

/// Reads a file to its end before anything is written: one wrong record is no reason to write half of
/// the others. What comes through a pipe is gone once it is read.
async fn validate_file(file: &str, cells: CellArgs, limits: Limits) -> Result<(), Failed> {
    if !std::fs::metadata(file).is_ok_and(|metadata| metadata.is_file()) {
        return Ok(());
    }
    let records = open(file, cells)?.silent().within(limits);
    // The session goes on meanwhile.
    let read = tokio::task::spawn_blocking(move || {
        records.into_iter().find_map(Result::err).map_or(Ok(()), Err)
    });
    let read = read.await.unwrap_or_else(|error| Err(Failed::file("the records", &error.into())));
    read.map_err(|failed| {
        let message = format!("{}. Nothing was written", failed.message);
        Failed { message, ..failed }
    })
}

/// `import`: every record a put of its own in one session, so that each happens exactly once
/// however often the leader changes on the way, and in the order of the file.
///
/// # Errors
/// When a record is wrong, or a write fails or is unknown; what was written before stays.
pub async fn import(common: &Common, args: &ImportArgs) -> Result<(), Failed> {
    let records = open(&args.file, args.cells)?;
    let client = builder(common)?
        .deadline(Duration::from_millis(args.retry_for_ms))
        .window(args.outstanding.max(1) as u64)
        .connect()
        .await?;
    let limits = client.connection().await?.limits;
    validate_file(&args.file, args.cells, limits).await?;
    let records = records.within(limits);
    let mut pass = Pass::new("importing", records.total, common.quiet || common.json());
    let mut incoming = Some(ahead::read(records));
    let mut waiting: VecDeque<(BufferedRecord, Pending)> = VecDeque::new();
    let mut wrong = None;
    while incoming.is_some() || !waiting.is_empty() {
        let more = incoming.as_mut().filter(|_| waiting.len() < args.outstanding.max(1));
        match next(more, waiting.front_mut()).await {
            Next::Received(Ok(held)) => {
                let Record { key, value } = held.record.clone();
                let put = Put { key, value, ..Put::default() };
                waiting.push_back((held, client.submit(Op::Put(put), None)));
            }
            // What came before it is written all the same.
            Next::Received(Err(failed)) => {
                wrong = Some(failed);
                incoming = None;
            }
            Next::End => incoming = None,
            Next::Answered(outcome) => {
                let Some((held, _)) = waiting.pop_front() else { break };
                outcome.map_err(|error| stopped(error.into(), &held.record, pass.done))?;
                pass.finished(&held.record, held.read);
            }
        }
    }
    pass.bar.finish_and_clear();
    let _ = client.close().await;
    if wrong.is_none() && common.quiet && !common.json() {
        return Ok(());
    }
    let Some(wrong) = wrong else { return summary(common, "imported", &pass, &json!({})) };
    let message = format!(
        "{}. The {} records before it are written, and none behind it",
        wrong.message, pass.done
    );
    Err(Failed { message, ..wrong })
}

/// What happens next in an import.
enum Next {
    /// A record has come, or what is none.
    Received(Result<BufferedRecord, Failed>),
    /// No more will come.
    End,
    /// The oldest write has its outcome.
    Answered(Result<Success, Error>),
}

/// Waits for a further record and for the oldest write, where there is one: a slow source holds up
/// no write, and a slow write no further ones.
async fn next(
    incoming: Option<&mut ahead::RecordReceiver>,
    oldest: Option<&mut (BufferedRecord, Pending)>,
) -> Next {
    let received = async {
        match incoming {
            Some(incoming) => incoming.recv().await.map_or(Next::End, Next::Received),
            None => std::future::pending().await,
        }
    };
    let answered = async {
        match oldest {
            Some((_, pending)) => Next::Answered(pending.await),
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        biased;
        next = received => next,
        next = answered => next,
    }
}

/// A failure in the middle of an import says how far it came.
fn stopped(mut failed: Failed, record: &Record, done: u64) -> Failed {
    failed.message = format!(
        "stopped at key \"{}\" after {done} records: {}. Importing the same file again is safe: \
         it writes the same values",
        escape(&record.key),
        failed.message
    );
    failed
}

fn summary(common: &Common, verb: &str, pass: &Pass, more: &Value) -> Result<(), Failed> {
    let seconds = pass.seconds();
    let rate = pass.rate();
    if common.json() {
        let mut value = json!({"records": pass.done, "bytes": pass.bytes, "seconds": seconds});
        if let (Some(map), Some(more)) = (value.as_object_mut(), more.as_object()) {
            map.extend(more.clone());
        }
        return print_line(value);
    }
    let mib = pass.bytes / (1 << 20);
    print_line(format_args!(
        "{verb} {} records ({mib} MiB of keys and values) in {seconds:.1} s, {rate:.0} records/s",
        pass.done
    ))
}

/// What `verify` found.
#[derive(Default)]
struct Findings {
    /// Each is reported as a line of JSON.
    json: bool,
    missing: u64,
    different: u64,
    /// Written more or less often than the file has the key.
    rewritten: u64,
}

impl Findings {
    fn report(&mut self, kind: fn(&mut Self) -> &mut u64, key: &Bytes, what: &str) {
        let count = kind(self);
        *count += 1;
        if *count <= 10 {
            super::output::warn(self.json, &format!("{}: {what}", escape(key)));
        }
    }
}

/// `verify`: the last record of each key is what the store must hold.
///
/// # Errors
/// Exit code 1 where something is missing or different.
pub async fn verify(common: &Common, args: &VerifyArgs) -> Result<(), Failed> {
    let mut expected: BTreeMap<Bytes, (Bytes, u64)> = BTreeMap::new();
    let mut records = open(&args.file, args.cells)?;
    for record in records.by_ref() {
        let record = record?;
        let slot = expected.entry(record.key).or_default();
        *slot = (record.value, slot.1 + 1);
    }
    let client =
        builder(common)?.sessionless(true).window(args.outstanding.max(1) as u64).connect().await?;
    let total = expected.len() as u64;
    let mut pass = Pass::new("verifying", Some(total), common.quiet || common.json());
    let mut findings = Findings { json: common.json(), ..Findings::default() };
    let mut waiting: VecDeque<(Record, u64, Pending)> = VecDeque::new();
    let mut left = expected.into_iter();
    loop {
        let next = if waiting.len() < args.outstanding.max(1) { left.next() } else { None };
        match (next, waiting.is_empty()) {
            (Some((key, (value, times))), _) => {
                let pending = ask(&client, &key);
                waiting.push_back((Record { key, value }, times, pending));
            }
            (None, true) => break,
            (None, false) => {
                if let Some((record, times, pending)) = waiting.pop_front() {
                    let answer = pending.await?;
                    let times = args.exactly_once.then_some(times);
                    compare(&record, times, &answer, &mut findings);
                    let done = pass.done + 1;
                    pass.finished(&record, done);
                }
            }
        }
    }
    pass.bar.finish_and_clear();
    let _ = client.close().await;
    let Findings { missing, different, rewritten, .. } = findings;
    let found = json!({"missing": missing, "different": different, "rewritten": rewritten});
    summary(common, "verified", &pass, &found)?;
    if missing + different + rewritten == 0 {
        return Ok(());
    }
    let text = format!(
        "{missing} missing, {different} different, {rewritten} not written as often as in the file"
    );
    Err(Failed::new(exit::NO, "different", text))
}

fn ask(client: &Client, key: &Bytes) -> Pending {
    client.submit(Op::Get(Get { key: key.clone(), ..Get::default() }), None)
}

fn compare(record: &Record, times: Option<u64>, answer: &Success, findings: &mut Findings) {
    let Success::Get { entry, .. } = answer else {
        return findings.report(
            |f| &mut f.different,
            &record.key,
            "the node answered something else",
        );
    };
    let Some(entry) = entry else {
        return findings.report(|f| &mut f.missing, &record.key, "missing");
    };
    if entry.value != record.value {
        findings.report(|f| &mut f.different, &record.key, "has another value");
    }
    if times.is_some_and(|times| entry.version != times) {
        let what = format!("was written {} times", entry.version);
        findings.report(|f| &mut f.rewritten, &record.key, &what);
    }
}
