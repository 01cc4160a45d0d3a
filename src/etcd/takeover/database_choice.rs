//! Chooses the database that all members take over. Equal reports give every member the same choice.
//!
//! **The chosen database has every write that etcd may have acknowledged.** Such a write is in the
//! logs of a majority. Just after a change of members, that can be exactly half of the new voters.
//! So a database will do if fewer than half of the voters have a write that it does not reflect.

use super::Report;
use crate::file::StoredMember;
use crate::file::log::Account;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice<'a> {
    Take(&'a Report),
    /// These members must report first.
    Wait(Vec<&'a StoredMember>),
    Refuse(String),
}

/// The report with the newest database. `reports` is not empty.
pub(super) fn newest<'a>(reports: &[&'a Report]) -> &'a Report {
    let order = |report: &&&Report| {
        let it = &report.account;
        (it.settled, it.covered.term, it.covered.index, it.member)
    };
    reports.iter().max_by_key(order).expect("a member has its own report")
}

/// The members that need the data: the voters, and the learners that have started.
pub(super) fn needed(account: &Account) -> impl Iterator<Item = &StoredMember> {
    account.members.iter().filter(|it| !it.is_learner || !it.client_urls.is_empty())
}

/// `reports` begins with this member's own, and all are from one cluster.
pub(super) fn choose<'a>(reports: &[&'a Report]) -> Choice<'a> {
    let restored: Vec<_> = reports.iter().copied().filter(|it| it.account.is_restored).collect();
    if restored.len() < reports.len()
        && restored.first().is_some_and(|it| 2 * restored.len() > it.account.members.len())
    {
        let text = "a majority of the members was restored: restore the same snapshot here";
        return if reports[0].account.is_restored {
            choose(&restored)
        } else {
            Choice::Refuse(text.to_owned())
        };
    }
    let best = newest(reports);
    let of = |member: &StoredMember| reports.iter().find(|it| it.account.member == member.id);
    if let Some(why) = conflict(best, reports) {
        return Choice::Refuse(why);
    }
    // Restored members have equal databases, so each can prepare its own before the others report.
    if restored.len() == reports.len() {
        return Choice::Take(reports[0]);
    }
    let missing: Vec<_> = needed(&best.account).filter(|it| of(it).is_none()).collect();
    if !missing.is_empty() {
        return Choice::Wait(missing);
    }
    let voters: Vec<_> =
        best.account.members.iter().filter(|it| !it.is_learner).filter_map(of).collect();
    let ahead = voters.iter().filter(|it| !best.account.covers(&it.account)).count();
    // A restore has erased its member's log, which may have had the same writes.
    let erased = voters.iter().filter(|it| it.account.is_restored).count();
    if ahead > 0 && 2 * (ahead + erased) >= voters.len() {
        return Choice::Refuse(format!(
            "etcd's log may hold writes that its database lacks (after entry {}), as when etcd was \
             killed. Start etcd again on all members that are left, with the same flags. Stop its \
             clients, put or delete any key, and stop etcd with SIGTERM. Then start Quorate",
            best.account.settled
        ));
    }
    Choice::Take(best)
}

/// Why no further report would help.
fn conflict(best: &Report, reports: &[&Report]) -> Option<String> {
    let account = &best.account;
    let differs = |other: &&Report| {
        let it = &other.account;
        it.revision > account.revision
            || it.revision == account.revision && other.keys_hash != best.keys_hash
            || it.settled == account.settled && it.revision != account.revision
            || it.is_restored && account.is_restored && other.hash != best.hash
    };
    if reports.iter().any(differs) {
        let text = "the members have different data. Restore one and the same snapshot on all";
        return Some(text.to_owned());
    }
    if account.is_corrupt {
        let text = "etcd has the alarm CORRUPT: its members differ, or `quorate migrate --finish` \
                    has moved its data elsewhere. If this data is right, start etcd and run \
                    `etcdctl alarm disarm`";
        return Some(text.to_owned());
    }
    account.old_key.as_ref().map(|key| {
        format!(
            "etcd may have keys in version 2 of its API, such as \"/{}\", and Quorate would drop \
             them. To go on without them, start etcd, and save and restore a snapshot",
            key.escape_debug()
        )
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use quorate_protocol::types::{Index, Position, Term};

    use super::*;

    /// Each member has applied the first number of writes, and logged the second. Returns the chosen
    /// member, or 0 for a refusal.
    fn chosen(logs: &[(u64, u64)]) -> u64 {
        let ids = 1..=logs.len() as u64;
        let members: Vec<_> =
            ids.map(|id| StoredMember { id, ..StoredMember::default() }).collect();
        let report = |(&(applied, logged), member): (&(u64, u64), u64)| {
            let last = Position { term: Term(2), index: Index(logged) };
            let account = Account {
                member,
                members: members.clone(),
                last,
                last_write: last,
                settled: Index(applied),
                revision: applied,
                ..Account::default()
            };
            Report { account, ..Report::default() }
        };
        let reports: Vec<_> = logs.iter().zip(1..).map(report).collect();
        let mut reports: Vec<_> = reports.iter().collect();
        assert!(reports.len() == 1 || matches!(choose(&reports[1..]), Choice::Wait(_)));
        let choice = choose(&reports);
        reports.reverse();
        assert_eq!(choose(&reports), choice);
        if let Choice::Take(best) = choice { best.account.member } else { 0 }
    }

    #[test]
    fn a_member_that_was_not_restored_does_not_undo_the_restore_of_a_majority() {
        let members: Vec<_> =
            (1..=3).map(|id| StoredMember { id, ..StoredMember::default() }).collect();
        let [a, b, old] = [1, 2, 3].map(|member| {
            let account = Account {
                member,
                members: members.clone(),
                is_restored: member < 3,
                ..Account::default()
            };
            Report { account, ..Report::default() }
        });
        assert_eq!(choose(&[&a, &b, &old]), Choice::Take(&a));
        assert_matches!(choose(&[&old, &a, &b]), Choice::Refuse(_));
    }

    #[test]
    fn a_restored_member_may_have_had_the_write_that_only_one_other_log_holds() {
        let members: Vec<_> =
            (1..=3).map(|id| StoredMember { id, ..StoredMember::default() }).collect();
        let [restored, killed, lagging] = [(1, 0), (2, 6), (3, 5)].map(|(member, logged)| {
            let account = Account {
                member,
                members: members.clone(),
                last_write: Position { term: Term(2), index: Index(logged) },
                settled: Index(logged.min(5)),
                is_restored: member == 1,
                ..Account::default()
            };
            Report { account, ..Report::default() }
        });
        assert_matches!(choose(&[&restored, &killed, &lagging]), Choice::Refuse(_));
    }

    #[test]
    fn a_database_is_chosen_only_if_no_quorum_can_have_stored_a_later_write() {
        assert_eq!(chosen(&[(5, 5)]), 1);
        assert_eq!(chosen(&[(5, 6)]), 0);
        assert_eq!(chosen(&[(1, 5), (5, 5), (4, 5)]), 2);
        assert_eq!(chosen(&[(5, 9), (4, 5), (1, 1)]), 1);
        assert_eq!(chosen(&[(5, 5), (4, 6), (1, 6)]), 0);
        assert_eq!(chosen(&[(5, 6), (5, 5)]), 0);
    }
}
