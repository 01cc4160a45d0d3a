//! Describes and verifies a whole archive.

use quorate_core::log_feed::Mark;

use super::catalog::{Break, Catalog, Goal, Span};
use super::label::Label;
use super::names::{File, Kind, Moment};
use super::reader::{Reader, Unread};
use super::replay::Replay;
use crate::error::Error;
use crate::input::Source;
use crate::observer::Observer;

/// What an archive holds.
#[derive(Debug)]
pub struct Summary {
    /// The archive's location, for messages.
    pub place: String,
    /// The moments that it covers, in order.
    pub spans: Vec<Covered>,
    /// A sentence for each missing or damaged file.
    pub faults: Vec<String>,
    /// The size of all files.
    pub bytes: u64,
    /// The number of bases.
    pub bases: usize,
    /// The number of logs.
    pub logs: usize,
    /// The number of encrypted files.
    pub encrypted: usize,
}

/// A period without a gap.
#[derive(Debug)]
pub struct Covered {
    /// The number of its line.
    pub line: u64,
    /// Its first moment.
    pub begin: Moment,
    /// Its last moment.
    pub end: Moment,
    /// The number of its bases.
    pub bases: usize,
    /// The number of its logs.
    pub logs: usize,
    /// Why it ends, if its line goes on.
    pub gap: Option<String>,
}

/// Describes an archive from the names of its files. If `verifies`, it also reads and replays them.
///
/// # Errors
/// If the archive cannot be read or decrypted.
pub fn inspect(
    observer: &dyn Observer,
    source: &Source<'_>,
    verifies: bool,
) -> Result<Summary, Error> {
    let (reader, mut catalog) = Reader::open(source.path, (source.identities)()?)?;
    if verifies {
        catalog = verify(&reader, catalog, |text| observer.warn(text))?;
    }
    let spans = catalog.all_spans();
    let mut faults = faults(&catalog, &spans);
    faults.extend(Label::read(&*reader.storage).err().map(|error| error.to_string()));
    without_base(&catalog, &spans).iter().for_each(|text| observer.warn(text));
    let count = |kind| catalog.files.iter().filter(|file| file.kind == kind).count();
    Ok(Summary {
        place: reader.storage.place().to_owned(),
        spans: spans.iter().map(|span| covered(&catalog, span)).collect(),
        faults,
        bytes: catalog.files.iter().map(|file| file.bytes).sum(),
        bases: count(Kind::Base),
        logs: count(Kind::Log),
        encrypted: catalog.files.iter().filter(|file| file.is_encrypted).count(),
    })
}

fn covered(catalog: &Catalog, span: &Span) -> Covered {
    Covered {
        line: span.line.number,
        begin: span.begin,
        end: span.end,
        bases: span.bases.len(),
        logs: span.logs.len(),
        gap: catalog.break_after(span).map(|why| why.to_string()),
    }
}

pub(super) fn faults(catalog: &Catalog, spans: &[Span]) -> Vec<String> {
    let damaged = catalog.damaged.iter().map(|file| Break::Damaged(file.name()));
    let breaks = spans.iter().filter_map(|span| catalog.break_after(span));
    let missing = breaks.filter(|it| matches!(it, Break::Missing(..)));
    let mut faults: Vec<String> = damaged.chain(missing).map(|it| it.to_string()).collect();
    if faults.is_empty() && catalog.span_for(Goal::Newest).is_err() {
        faults.push(
            "its newest files have no base, unless a follower is still writing one".to_owned(),
        );
    }
    faults
}

/// Reports logs that come before a line's first base. Up to ten minutes of them are normal: the
/// line has just begun, or old files are being removed.
fn without_base(catalog: &Catalog, spans: &[Span]) -> Vec<String> {
    let of_line = |line| {
        let (earliest, first) = (catalog.earliest(line), spans.iter().find(|it| it.line == line)?);
        let is_long = earliest.time_ms + 600_000 < first.begin.time_ms;
        (is_long && earliest.revision < first.begin.revision).then(|| {
            format!("the logs from {earliest} to {} have no base: was one removed?", first.begin)
        })
    };
    catalog.lines().into_iter().filter_map(of_line).collect()
}

/// Reads every file, replays every span, and returns the catalog without the damaged files.
pub(super) fn verify(
    reader: &Reader,
    mut catalog: Catalog,
    warn: impl Fn(&str),
) -> Result<Catalog, Error> {
    let (bases, mut unread) = read_each(reader, &catalog)?;
    loop {
        // A follower may have removed old files meanwhile.
        if !unread.is_empty() {
            let present = reader.catalog()?.files;
            catalog.files.retain(|file| present.contains(file));
        }
        for (file, what) in unread {
            if catalog.files.contains(&file) {
                warn(&format!("{} is damaged: {what}", file.name()));
                catalog.discard(file);
            }
        }
        unread = match catalog.all_spans().iter().try_for_each(|it| replay(reader, it, &bases)) {
            Ok(()) => return Ok(catalog),
            Err(Unread::Failed(failed)) => return Err(failed),
            Err(Unread::Damaged(file, what)) => vec![(file, what)],
        };
    }
}

type Each<T> = Vec<(File, T)>;

/// Returns the state of each base, and what is wrong with each damaged file.
fn read_each(reader: &Reader, catalog: &Catalog) -> Result<(Each<Mark>, Each<String>), Error> {
    let of = |kind| catalog.files.iter().copied().filter(move |file| file.kind == kind);
    let mut marks = Vec::new();
    let bases = of(Kind::Base).map(|file| {
        let (head, _) = reader.base(file)?;
        marks.push((file, Mark { index: file.last, hash: head.hash, ..Mark::default() }));
        Ok(())
    });
    let logs: Vec<File> = of(Kind::Log).collect();
    let mut damaged = Vec::new();
    for read in bases.chain(reader.logs(&logs).map(|(_, excerpt)| excerpt.map(drop))) {
        match read {
            Ok(()) => {}
            Err(Unread::Damaged(file, what)) => damaged.push((file, what)),
            Err(Unread::Failed(failed)) => return Err(failed),
        }
    }
    Ok((marks, damaged))
}

/// Replays a span from its first base, and compares the state with each later base.
fn replay(reader: &Reader, span: &Span, bases: &Each<Mark>) -> Result<(), Unread> {
    let later = bases.iter().filter(|(file, _)| span.bases.contains(file));
    let later: Vec<Mark> = later.map(|(_, mark)| *mark).collect();
    let (head, state) = reader.base(span.bases[0])?;
    let mut replay = Replay::new(state, &head);
    reader.logs(&span.logs).try_for_each(|(file, excerpt)| {
        let advanced = replay.advance(&excerpt?, Goal::Newest, &later);
        advanced.map(drop).map_err(|what| Unread::Damaged(file, what))
    })
}
