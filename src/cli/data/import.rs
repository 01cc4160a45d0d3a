//! `import` and `verify`: pipelined writes and reads of many keys, with a progress bar.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use quorate_client::{Client, Error, Limits, Pending, Txn};
use quorate_etcd::Code;
use quorate_protocol::wire::client::{Delete, Expiring, Get, LeaseOp, Op, Put, Success};
use quorate_state::kv::copy::CopyOp;
use quorate_tools::text::escape;
use serde_json::{Value, json};

use crate::cli::args::{CellArgs, Common, ImportArgs, VerifyArgs};
use crate::cli::data::imported_items::{self, Items};
use crate::cli::data::read_ahead::{self, BufferedRecord};
use crate::cli::shared::connect::{builder, copy_target};
use crate::cli::shared::output::{Failed, exit, print_line};
use crate::cli::shared::records::{Cells, Found, Input, Opened, Record, Records, is_item};

/// A progress bar on stderr, or a spinner if the total is unknown. Only shown on a terminal.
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

/// The progress of an import or verification.
struct Pass {
    bar: ProgressBar,
    started: Instant,
    done: u64,
    bytes: u64,
    /// The records of queues that were not written, because the store is further already.
    left_out: u64,
}

impl Pass {
    fn new(message: &'static str, total: Option<u64>, quiet: bool) -> Self {
        let bar = bar(total, quiet);
        bar.set_message(message);
        Self { bar, started: Instant::now(), done: 0, bytes: 0, left_out: 0 }
    }

    fn finished(&mut self, record: &Record, read: u64) {
        self.done += 1;
        self.bytes += (record.key.len() + record.value.len()) as u64;
        if self.done.is_multiple_of(256) {
            self.bar.set_prefix(format!("{} records, {:.0}/s", self.done, self.rate()));
            self.bar.set_position(read);
        }
    }

    fn imported(&mut self, held: &BufferedRecord) {
        held.notes.iter().chain([&held.record]).for_each(|it| self.finished(it, held.read));
    }

    fn leave_out(&mut self, held: &BufferedRecord) {
        self.left_out += 1 + held.notes.len() as u64;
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

fn records(opened: Opened<'_>, args: CellArgs) -> Result<Records<'_>, Failed> {
    Ok(Records::of(opened.name, opened.source, args.into())?
        .with_format(args.format)
        .with_header(args.header)
        .without_header(args.no_header)
        .without_leased(args.skip_leased))
}

/// Validates the whole input before anything is written, so that a refusal leaves no partial import.
/// Returns the input, its revision in etcd, and its items of queues.
async fn validate(
    mut input: Input,
    args: CellArgs,
    limits: Limits,
) -> Result<(Input, u64, Items), Failed> {
    // Read on another thread to keep the session alive.
    let read = tokio::task::spawn_blocking(move || {
        let records = records(input.read_and_keep(), args)?.silent().within(limits);
        let mut items = Items::default();
        let revision = records.for_each(&mut |Found { record, .. }| {
            items.add(&record.key, &record.value);
            Ok(())
        })?;
        Ok((input, revision, items))
    });
    let read = read.await.unwrap_or_else(|error| Err(Failed::file("the records", &error.into())));
    read.map_err(|failed: Failed| {
        let message = format!("{}. Nothing was written", failed.message);
        Failed { message, ..failed }
    })
}

/// Raises the store's revision above that of an export, so that etcd's clients never see it fall.
struct Raising<'a> {
    common: &'a Common,
    above: u64,
}

impl Raising<'_> {
    async fn above(&mut self, revision: u64) -> Result<(), Failed> {
        if revision <= self.above {
            return Ok(());
        }
        self.above = revision;
        let cluster = copy_target(self.common)?;
        let Err(refused) = cluster.execute(&CopyOp::Raise(revision)).await else { return Ok(()) };
        // Only warn if etcd's API is off or the token is limited: the keys can still be imported.
        if !refused.is(Code::Unimplemented) && !refused.is_about_rights() {
            return Err(cluster.failed(&refused).into());
        }
        self.above = u64::MAX;
        let text = format!(
            "the revision was not raised above etcd's {revision}, so restart all of etcd's \
             clients. Raising the revision requires an operator's token for all keys, and \
             etcd.enabled ({refused})"
        );
        crate::cli::shared::output::warn(self.common.json(), &text);
        Ok(())
    }
}

/// Runs `quorate import`. Each record is a separate write in a single session, so the writes are
/// executed exactly once and in file order, even across leader changes.
///
/// # Errors
/// If a record is invalid, or a write fails or has an unknown outcome. Earlier writes remain.
pub async fn import(common: &Common, args: &ImportArgs) -> Result<(), Failed> {
    let mut input = Input::open(&args.file)?;
    let client = builder(common)?
        .deadline(Duration::from_millis(args.retry_for_ms))
        .window(args.outstanding.max(1) as u64)
        .connect()
        .await?;
    let limits = client.connection().await?.limits;
    let mut raising = Raising { common, above: 0 };
    let mut cells = args.cells;
    let mut stored = Items::default();
    let is_stream = args.stream;
    if is_stream {
        // A doubt about the first line is settled only by the later ones.
        cells.no_header = !cells.header;
    } else {
        let (etcd_revision, items);
        (input, etcd_revision, items) = validate(input, cells, limits).await?;
        stored = items.stored(&client).await?;
        items.require_free(&stored)?;
        raising.above(etcd_revision).await?;
    }
    let mut pass = Pass::new("importing", input.total, common.quiet || common.json());
    let mut incoming = Some(read_ahead::read(move |each| {
        records(input.read()?, cells)?.streaming(is_stream).within(limits).for_each(each)
    }));
    let mut waiting: VecDeque<(BufferedRecord, Pending)> = VecDeque::new();
    let mut wrong = None;
    while incoming.is_some() || !waiting.is_empty() {
        let more = incoming.as_mut().filter(|_| waiting.len() < args.outstanding.max(1));
        match next(more, waiting.front_mut()).await {
            // Writing it again would count as an attempt, or end its delay.
            Next::Received(Ok(held)) if stored.has(&held.record) => pass.leave_out(&held),
            Next::Received(Ok(held)) => {
                raising.above(held.etcd_revision).await?;
                let pending = client.submit(write_of(&held), None);
                waiting.push_back((held, pending));
            }
            // The records before the invalid one are still written.
            Next::Received(Err(failed)) => {
                wrong = Some(failed);
                incoming = None;
            }
            Next::End => incoming = None,
            Next::Answered(outcome) => {
                let Some((held, _)) = waiting.pop_front() else { break };
                let reply = outcome.map_err(Failed::from);
                let reply = reply
                    .and_then(|it| imported_items::check_reply(&held.record, &it).map(|()| it));
                let reply = reply.map_err(|failed| stopped(failed, &held.record, pass.done))?;
                match imported_items::was_left_out(&held.record, &reply) {
                    true => pass.leave_out(&held),
                    false => pass.imported(&held),
                }
            }
        }
    }
    pass.bar.finish_and_clear();
    let _ = client.close().await;
    if wrong.is_none() && common.quiet && !common.json() {
        return Ok(());
    }
    let Some(wrong) = wrong else {
        return summary(common, "imported", &pass, &json!({"left_out": pass.left_out}));
    };
    let message = format!(
        "{}. The {} records before it are written, and none after it",
        wrong.message, pass.done
    );
    Err(Failed { message, ..wrong })
}

fn write_of(BufferedRecord { record, notes, .. }: &BufferedRecord) -> Op {
    if let Some(number) = imported_items::counter_in(record) {
        return imported_items::unless_higher(record, number).into();
    }
    if !is_item(&record.key) {
        return put(record);
    }
    let writes = [record].into_iter().chain(notes).map(put).fold(Txn::new(), Txn::op);
    imported_items::if_free(record, writes).into()
}

fn put(record: &Record) -> Op {
    if record.expiry.is_over() {
        return Op::Delete(Delete { key: record.key.clone(), ..Delete::default() });
    }
    let put = Put { key: record.key.clone(), value: record.value.clone(), ..Put::default() };
    let Some(left_ms) = record.expiry.left_ms() else { return Op::Put(put) };
    Op::Expiring { write: Expiring::Put(put), ttl_ms: left_ms.max(LeaseOp::SHORTEST_MS) }
}

/// What happens next in an import.
enum Next {
    /// The reader produced a record or an error.
    Received(Result<BufferedRecord, Failed>),
    /// The input has ended.
    End,
    /// The oldest pending write has completed.
    Answered(Result<Success, Error>),
}

/// Waits for the next record or for the oldest pending write, whichever is ready first. This way
/// slow input and slow writes do not block each other.
async fn next(
    incoming: Option<&mut read_ahead::RecordReceiver>,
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

/// Adds the progress of the import to a failure's message.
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
    let left_out = match pass.left_out {
        0 => String::new(),
        count => format!("; left out {count} of queues that have the item, or a higher counter"),
    };
    print_line(format_args!(
        "{verb} {} records ({mib} MiB of keys and values) in {seconds:.1} s, {rate:.0} \
         records/s{left_out}",
        pass.done
    ))
}

/// The mismatches that `verify` found.
#[derive(Default)]
struct Findings {
    /// Whether mismatches are reported as JSON lines.
    json: bool,
    missing: u64,
    different: u64,
    /// Keys whose number of writes differs from their number of records in the file.
    rewritten: u64,
}

impl Findings {
    fn report(&mut self, kind: fn(&mut Self) -> &mut u64, key: &Bytes, what: &str) {
        let count = kind(self);
        *count += 1;
        if *count <= 10 {
            crate::cli::shared::output::warn(self.json, &format!("{}: {what}", escape(key)));
        }
    }
}

/// Runs `quorate verify`: checks that the store holds the file's last value for each key, that a key
/// expires if its record does, and that each item is in its queue.
///
/// # Errors
/// Exit code 1 if a key is missing or differs.
pub async fn verify(common: &Common, args: &VerifyArgs) -> Result<(), Failed> {
    let mut expected: BTreeMap<Bytes, (Record, u64)> = BTreeMap::new();
    let mut items = Items::default();
    records(Input::open(&args.file)?.read()?, args.cells)?.for_each(
        &mut |Found { record, .. }| {
            items.add(&record.key, &record.value);
            let times = expected.get(&record.key).map_or(0, |(_, times)| *times);
            expected.insert(record.key.clone(), (record, times + 1));
            Ok(())
        },
    )?;
    let client =
        builder(common)?.sessionless(true).window(args.outstanding.max(1) as u64).connect().await?;
    let total = expected.len() as u64;
    let mut pass = Pass::new("verifying", Some(total), common.quiet || common.json());
    let mut findings = Findings { json: common.json(), ..Findings::default() };
    let mut waiting: VecDeque<(Record, u64, Pending)> = VecDeque::new();
    let stored = items.stored(&client).await?;
    let mut left = expected.into_values();
    loop {
        let next = if waiting.len() < args.outstanding.max(1) { left.next() } else { None };
        match (next, waiting.is_empty()) {
            (Some((item, _)), _) if is_item(&item.key) => {
                if !stored.has(&item) {
                    findings.report(|f| &mut f.missing, &item.key, "is not in its queue");
                }
                pass.finished(&item, pass.done + 1);
            }
            (Some((record, times)), _) => {
                let pending = ask(&client, &record.key);
                waiting.push_back((record, times, pending));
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
        "{missing} missing, {different} different, {rewritten} written more or less often than in \
         the file"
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
            "the node sent an unexpected reply",
        );
    };
    let expires = record.expiry.left_ms().is_some();
    let Some(entry) = entry else {
        let what = if expires { "missing, or has expired since the import" } else { "missing" };
        if !record.expiry.is_over() {
            findings.report(|f| &mut f.missing, &record.key, what);
        }
        return;
    };
    let stored = Record { value: entry.value.clone(), ..record.clone() };
    let counters = imported_items::counter_in(&stored).zip(imported_items::counter_in(record));
    if counters.is_some_and(|(stored, exported)| stored > exported) {
        return;
    }
    if entry.value != record.value {
        findings.report(|f| &mut f.different, &record.key, "has another value");
    } else if expires && entry.lease == 0 {
        findings.report(|f| &mut f.different, &record.key, "does not expire");
    }
    if times.is_some_and(|times| entry.version != times) {
        let what = format!("was written {} times", entry.version);
        findings.report(|f| &mut f.rewritten, &record.key, &what);
    }
}
