//! What a node has heard from `quorate backup follow`: how far each archive has got, and so which
//! entries the node's disk should keep. Times are milliseconds since 1970, by the node's clock.
//!
//! A backup lists its cluster's archives, and a restored node expects them to go on. So an archiver
//! that is not started again, or cannot log in any more, raises the alarm like one that has stopped.

use serde::{Deserialize, Serialize};

use quorate_protocol::types::Index;
use quorate_protocol::wire::client::ArchiveStatus;
use quorate_state::kv::backup::KnownArchive;

/// The most archives that a node knows. Beyond that, it drops the least recently reported one.
const MOST: usize = 8;

const SILENT: &str = "its archiver is silent. If quorate backup follow runs, its log says why it \
                      cannot reach the nodes, such as a changed CA or token. Otherwise start it, or \
                      end this alarm with quorate backup forget";

const NOT_RESUMED: &str = "its archiver has been silent since the restore: start quorate backup \
                           follow, or end this alarm with quorate backup forget";

/// An archiver's report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveReport {
    /// The number in the archive's label.
    pub id: u64,
    /// The destination, as the archiver names it.
    pub name: String,
    /// The archiver needs the entries after this index; 0 if it has not begun to follow this store.
    pub index: Index,
    /// The newest revision that can be restored.
    pub revision: u64,
    /// How long ago the archive last had every write; `None` if nothing can be restored yet.
    pub lag_ms: Option<u64>,
    /// A longer lag raises the alarm.
    pub patience_ms: u64,
    /// The problem that delays the archiver, if any.
    pub trouble: Option<String>,
}

impl ArchiveReport {
    fn has_begun(&self) -> bool {
        self.index > Index(0)
    }

    fn has_name(&self, name: &str) -> bool {
        self.name.trim_end_matches('/') == name.trim_end_matches('/')
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    report: ArchiveReport,
    heard_ms: u64,
    /// When the archive last had every write, or else when the node first heard of it.
    complete_ms: u64,
}

/// The archives of a node's store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Archives {
    known: Vec<Known>,
    /// No archiver could report to the node before this time.
    #[serde(skip)]
    started_ms: u64,
}

impl Archives {
    /// What a node knows after a restore from a backup that lists these archives.
    #[must_use]
    pub fn expecting(listed: &[KnownArchive], now_ms: u64) -> Self {
        let mut archives = Self::default();
        for KnownArchive { id, name, patience_ms } in listed.iter().cloned() {
            archives.hear(ArchiveReport { id, name, patience_ms, ..Default::default() }, now_ms);
        }
        archives
    }

    /// The archives, for the head of a backup.
    #[must_use]
    pub fn listed(&self) -> Vec<KnownArchive> {
        let listed = self.known.iter().map(|Known { report, .. }| KnownArchive {
            id: report.id,
            name: report.name.clone(),
            patience_ms: report.patience_ms,
        });
        listed.collect()
    }

    /// Prepares the saved archives for use after the node restarts.
    #[must_use]
    pub fn resumed(self, now_ms: u64) -> Self {
        Self { started_ms: now_ms, ..self }
    }

    /// Notes a report. Of two archivers of one archive, the one that is ahead counts. A copy of an
    /// archive has the same number, so the destination must match too.
    pub fn hear(&mut self, mut report: ArchiveReport, now_ms: u64) {
        if report.has_begun() {
            // This is the archive that was expected, even if it has moved or was begun anew.
            let is_meant = |it: &ArchiveReport| it.id == report.id || it.has_name(&report.name);
            self.known.retain(|it| it.report.has_begun() || !is_meant(&it.report));
        }
        let is_same =
            |it: &mut Known| it.report.id == report.id && it.report.has_name(&report.name);
        let earlier = self.known.extract_if(.., is_same).next();
        let reported_ms = report.lag_ms.map(|lag| now_ms.saturating_sub(lag));
        let earlier_ms = earlier.as_ref().map(|it| it.complete_ms).filter(|ms| *ms <= now_ms);
        if let Some(earlier) = earlier.filter(|_| earlier_ms > reported_ms) {
            report.index = report.index.max(earlier.report.index);
            report.revision = report.revision.max(earlier.report.revision);
        }
        let complete_ms = reported_ms.max(earlier_ms).unwrap_or(now_ms);
        self.known.push(Known { report, heard_ms: now_ms, complete_ms });
        if self.known.len() > MOST {
            self.known.remove(0);
        }
    }

    /// The number of each archive, in order, and whether it has a base. A change of these should
    /// survive a crash.
    #[must_use]
    pub fn outline(&self) -> Vec<(u64, bool)> {
        self.rows(0).iter().map(|row| (row.id, row.revision > 0)).collect()
    }

    /// The highest index up to `through` that may be trimmed. The log is already trimmed up to
    /// `trimmed`, and an archive that needs entries from that part no longer delays trimming.
    #[must_use]
    pub fn may_trim(&self, through: Index, trimmed: Index) -> Index {
        let begun = self.known.iter().filter(|it| it.report.has_begun());
        let needed = begun.map(|it| it.report.index).filter(|index| *index >= trimmed);
        // Keep the archiver's last entry too, because the archiver compares it with the node's.
        needed.map(|index| Index(index.0.saturating_sub(1))).fold(through, Index::min)
    }

    /// The archives, for the status.
    #[must_use]
    pub fn rows(&self, now_ms: u64) -> Vec<ArchiveStatus> {
        let row = |Known { report, complete_ms, heard_ms }: &Known| ArchiveStatus {
            id: report.id,
            name: report.name.clone(),
            revision: report.revision,
            lag_ms: now_ms.saturating_sub(*complete_ms),
            silent_ms: report
                .has_begun()
                .then(|| now_ms.saturating_sub(self.started_ms.max(*heard_ms))),
        };
        let mut rows: Vec<_> = self.known.iter().map(row).collect();
        rows.sort_by_key(|row| (row.id, row.name.clone()));
        rows
    }

    /// Why an archive lags too far, in words that follow a node's name.
    #[must_use]
    pub fn cause(&self, now_ms: u64) -> Option<String> {
        let is_late = |it: &Known, since: u64| {
            now_ms.saturating_sub(since.max(self.started_ms)) > it.report.patience_ms
        };
        // No wait helps an archiver that was refused, and nothing of this store is in its archive.
        let is_refused = |it: &Known| !it.report.has_begun() && it.report.trouble.is_some();
        let late = self.known.iter().find(|it| is_refused(it) || is_late(it, it.complete_ms))?;
        let why = match &late.report.trouble {
            Some(trouble) if is_late(late, late.heard_ms) => {
                &format!("{SILENT}. It last reported: {trouble}")
            }
            None if !late.report.has_begun() => NOT_RESUMED,
            None if is_late(late, late.heard_ms) => SILENT,
            Some(trouble) => trouble,
            None => "its archiver is catching up, or writing a full backup",
        };
        Some(format!("finds that the archive {} lags: {why}", late.report.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(index: u64, lag_ms: Option<u64>) -> ArchiveReport {
        ArchiveReport { index: Index(index), lag_ms, patience_ms: 60, ..ArchiveReport::default() }
    }

    #[test]
    fn an_archiver_that_restarts_again_and_again_without_a_base_raises_the_alarm() {
        let mut archives = Archives::default();
        for now in [1_000, 1_030, 1_060] {
            archives.hear(report(5, None), now);
            assert_eq!(archives.cause(now), None);
        }
        assert!(archives.cause(1_061).unwrap().contains("writing a full backup"));
        assert!(archives.cause(1_121).unwrap().contains("silent"));
    }

    #[test]
    fn a_stuck_second_archiver_raises_no_alarm_and_holds_no_entries() {
        let mut archives = Archives::default();
        archives.hear(report(90, Some(1)), 1_000);
        archives.hear(report(5, Some(500)), 1_001);
        assert_eq!(archives.cause(1_002), None);
        assert_eq!(archives.may_trim(Index(100), Index(0)), Index(89));
        assert_eq!(archives.may_trim(Index(100), Index(91)), Index(100));
    }

    #[test]
    fn a_copy_of_an_archive_has_its_own_alarm() {
        let mut archives = Archives::default();
        archives.hear(ArchiveReport { name: "copy".to_owned(), ..report(5, Some(0)) }, 1_000);
        archives.hear(report(9, Some(0)), 1_061);
        assert!(archives.cause(1_061).unwrap().contains("copy lags"));
    }

    #[test]
    fn a_restored_node_expects_the_archive_wherever_it_goes_on() {
        let at = |name: &str| ArchiveReport { id: 7, name: name.to_owned(), ..report(5, Some(0)) };
        let mut old = Archives::default();
        old.hear(at("here"), 0);
        let mut archives = Archives::expecting(&old.listed(), 1_000).resumed(2_000);
        assert_eq!(archives.cause(2_060), None);
        assert!(archives.cause(2_061).unwrap().contains("since the restore"));
        assert_eq!(archives.may_trim(Index(100), Index(0)), Index(100));
        archives.hear(at("moved"), 2_061);
        assert_eq!((archives.cause(2_062), archives.outline()), (None, vec![(7, false)]));
    }

    #[test]
    fn a_refusal_raises_the_alarm_at_once_unless_another_archiver_has_begun() {
        let refused = |id| ArchiveReport { id, trouble: Some("refused".into()), ..report(0, None) };
        let mut archives = Archives::default();
        archives.hear(refused(0), 1_000);
        assert!(archives.cause(1_000).unwrap().ends_with("refused"));
        archives.hear(ArchiveReport { id: 7, ..report(5, Some(0)) }, 1_001);
        archives.hear(refused(7), 1_002);
        assert_eq!((archives.cause(1_003), archives.outline()), (None, vec![(7, false)]));
    }

    #[test]
    fn a_restarted_node_waits_for_a_report_before_it_raises_the_alarm() {
        let mut archives = Archives::default();
        archives.hear(report(5, Some(0)), 1_000);
        let archives = archives.resumed(9_000);
        assert_eq!(archives.rows(9_060)[0].lag_ms, 8_060);
        assert_eq!(archives.rows(9_060)[0].silent_ms, Some(60));
        assert_eq!(archives.cause(9_060), None);
        assert!(archives.cause(9_061).is_some());
    }
}
