//! Warns of archivers that do not report. The alarm `archive_lags` gives them more time.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::{ArchiveStatus, Status};

/// An archiver reports every two seconds at the latest.
const SILENT_MS: u64 = 10_000;

/// A warning for each archive of which no node has recent news.
pub(super) fn warnings<'a>(reports: impl Iterator<Item = &'a Status>) -> Vec<String> {
    let mut by_name: BTreeMap<&str, Vec<&ArchiveStatus>> = BTreeMap::new();
    for archive in reports.flat_map(|report| &report.archives) {
        by_name.entry(&archive.name).or_default().push(archive);
    }
    by_name.into_iter().filter_map(|(name, rows)| warning(name, &rows)).collect()
}

fn warning(name: &str, rows: &[&ArchiveStatus]) -> Option<String> {
    match rows.iter().filter_map(|it| it.silent_ms).min() {
        // An archiver that reports is writing its first base, if it has none.
        Some(..SILENT_MS) => None,
        Some(ms) => Some(format!(
            "the archiver of {name} has not reported for {} s. If quorate backup follow runs, its \
             log says why it cannot reach the nodes, such as a changed CA or token",
            ms / 1_000
        )),
        None => rows.iter().all(|it| it.revision == 0).then(|| {
            format!(
                "the archive {name} has no full backup of this store yet: does quorate backup \
                 follow run?"
            )
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each node's row has a revision, and a time of silence.
    fn said(rows: &[(u64, Option<u64>)]) -> String {
        let report = |&(revision, silent_ms)| Status {
            archives: vec![ArchiveStatus { revision, silent_ms, ..ArchiveStatus::default() }],
            ..Status::default()
        };
        warnings(rows.iter().map(report).collect::<Vec<_>>().iter()).concat()
    }

    #[test]
    fn only_an_archiver_that_no_node_hears_gets_a_warning() {
        assert_eq!(said(&[(0, Some(100))]), "");
        assert_eq!(said(&[(5, Some(100)), (5, Some(30_000))]), "");
        assert_eq!(said(&[(5, None), (0, None)]), "");
        assert!(said(&[(0, None)]).contains("has no full backup"));
        assert!(said(&[(5, Some(12_000)), (0, None)]).contains("has not reported for 12 s"));
    }
}
