//! Joins the nodes' lists of who holds which lease. A node sends only its first rows, so a page ends
//! where one of the lists does.

use quorate_actors::monitoring::client_stats::Holder;

/// The holders of some consecutive leases.
pub(crate) struct HolderPage {
    /// By lease, and open connections first.
    pub(crate) rows: Vec<Holder>,
    /// How many rows this page and all later ones have.
    pub(crate) all: usize,
    /// The first lease that the page leaves to the next one.
    end: Option<u64>,
}

impl HolderPage {
    /// Each part has a node's first rows from the page's first lease on, and the number of its others.
    pub(super) fn of(parts: impl Iterator<Item = (Vec<Holder>, usize)>) -> Self {
        let (mut rows, mut all, mut ends) = (Vec::new(), 0, Vec::new());
        for (listed, more) in parts {
            ends.extend(listed.last().filter(|_| more > 0).map(|row| row.lease));
            all += listed.len() + more;
            rows.extend(listed);
        }
        rows.sort_by_key(|row| (row.lease, !row.is_open));
        let end = ends.into_iter().min().and_then(|end| past_first(end, &rows));
        rows.retain(|row| end.is_none_or(|end| row.lease < end));
        Self { rows, all, end }
    }

    /// The lease at which the next page begins, once `listed` rows are sent.
    pub(crate) fn next(&self, listed: usize) -> Option<u64> {
        self.rows.get(listed).map_or(self.end, |row| past_first(row.lease, &self.rows))
    }
}

/// A page gets past its first lease, however many clients have renewed that one.
fn past_first(lease: u64, rows: &[Holder]) -> Option<u64> {
    Some(lease.max(rows.first()?.lease.checked_add(1)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leases of all pages, if each node sends three rows, and an answer has room for `room`.
    fn paged(nodes: [&[u64]; 2], room: usize) -> Vec<u64> {
        let (mut found, mut next) = (Vec::new(), Some(0));
        while let Some(first) = next {
            let parts = nodes.into_iter().map(|leases| {
                let later = leases.iter().filter(|lease| **lease >= first);
                let mut rows = later.map(|&lease| Holder { lease, ..Holder::default() });
                (rows.by_ref().take(3).collect(), rows.count())
            });
            let page = HolderPage::of(parts);
            found.extend(page.rows.iter().take(room).map(|row| row.lease));
            next = page.next(page.rows.len().min(room));
        }
        found
    }

    #[test]
    fn the_pages_have_each_holder_once() {
        for room in [1, 2, 100] {
            let found = paged([&[1, 2, 3, 4, 5, 6, 9], &[7, 8, 10, u64::MAX]], room);
            assert_eq!(found, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, u64::MAX]);
        }
    }

    #[test]
    fn a_lease_with_too_many_holders_hides_no_other() {
        assert_eq!(paged([&[1, 1, 1, 1, 2], &[3]], 100), [1, 1, 1, 2, 3]);
    }
}
