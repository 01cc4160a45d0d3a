//! Describes a whole archive.

use super::catalog::{Break, Catalog, Span};
use super::file_names::{File, Kind, Moment};
use super::manifest::Manifest;
use super::reader::Reader;
use super::verify::verify;
use crate::error::Error;
use crate::input::BackupInput;
use crate::progress_callbacks::Observer;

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
    /// The number of its timeline.
    pub timeline: u64,
    /// Its first moment.
    pub begin: Moment,
    /// Its last moment.
    pub end: Moment,
    /// The number of its bases.
    pub bases: usize,
    /// The number of its logs.
    pub logs: usize,
    /// Why it ends, if its timeline goes on.
    pub gap: Option<String>,
}

/// Describes an archive from the names of its files. If `verifies`, it also reads and replays them.
///
/// # Errors
/// If the archive cannot be read or decrypted.
pub fn inspect(
    observer: &dyn Observer,
    source: &BackupInput<'_>,
    verifies: bool,
) -> Result<Summary, Error> {
    let (reader, mut catalog) = Reader::open(source.path, (source.identities)()?)?;
    if verifies {
        let progress = observer.step("verifying", catalog.files.iter().map(File::weight).sum());
        let damaged = verify(&reader, &mut catalog, |file| progress.add(file.weight()))?;
        drop(progress);
        damaged.iter().for_each(|text| observer.warn(text));
    }
    if let timelines @ [_, _, ..] = &catalog.newest_timelines()[..] {
        observer.warn(&format!("for the newest moment, {}", catalog.question(timelines)));
    }
    let spans = catalog.all_spans();
    let mut faults = faults(&catalog, &spans);
    faults.extend(Manifest::read(&*reader.storage).err().map(|error| error.to_string()));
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
        timeline: span.timeline.number,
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
    let is_whole =
        |timeline| spans.iter().any(|span| span.timeline == timeline && catalog.ends_with(span));
    if faults.is_empty() && !catalog.newest_timelines().into_iter().all(is_whole) {
        faults.push(
            "its newest files have no full backup, unless an archiver is writing one".to_owned(),
        );
    }
    faults
}

/// Reports logs that come before a timeline's first base. Up to ten minutes of them are normal: the
/// timeline has just begun, or old files are being removed.
fn without_base(catalog: &Catalog, spans: &[Span]) -> Vec<String> {
    let of_timeline = |timeline| {
        let (earliest, first) =
            (catalog.earliest(timeline), spans.iter().find(|it| it.timeline == timeline)?);
        let is_long = earliest.time_ms + 600_000 < first.begin.time_ms;
        (is_long && earliest.revision < first.begin.revision).then(|| {
            format!(
                "the logs from {earliest} to {} have no full backup: was one removed?",
                first.begin
            )
        })
    };
    catalog.timelines().into_iter().filter_map(of_timeline).collect()
}
