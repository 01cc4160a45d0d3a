//! Checks that a member never answers with an older revision than it has answered with before.

use std::collections::BTreeMap;

use crate::recorder::Served;

/// Describes the first time that each member answered with an older revision than before. Calls
/// that overlap may be answered in either order. A member may go back when it loses power, because
/// it syncs its record of what it has applied only twice a second.
pub(super) fn steps_back(served: &[Served], power_cuts: &[(u64, u64)]) -> Vec<String> {
    let cuts_before =
        |member, time| power_cuts.iter().filter(|(cut, at)| *cut == member && *at <= time).count();
    // A call and an answer in the same microsecond count as overlapping, so calls sort first.
    let moments = served.iter().flat_map(|it| [(it.invoked, false, it), (it.ended, true, it)]);
    let mut moments: Vec<_> = moments.collect();
    moments.sort_by_key(|(time, is_answer, _)| (*time, *is_answer));
    let mut floors: BTreeMap<(u64, usize), &Served> = BTreeMap::new();
    let mut found = BTreeMap::new();
    for (_, is_answer, this) in moments {
        let cuts = cuts_before(this.member, this.invoked);
        if cuts != cuts_before(this.member, this.ended) {
            continue;
        }
        match floors.get(&(this.member, cuts)) {
            Some(floor) if floor.revision > this.revision && !is_answer => {
                let text = || format!("a member went back: {this:?} follows {floor:?}");
                found.entry(this.member).or_insert_with(text);
            }
            Some(floor) if floor.revision >= this.revision => {}
            _ if is_answer => drop(floors.insert((this.member, cuts), this)),
            _ => {}
        }
    }
    found.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(member: u64, invoked: u64, revision: u64) -> Served {
        Served { member, call: "status", invoked, ended: invoked + 10, revision }
    }

    #[test]
    fn only_a_later_call_at_the_same_member_must_see_a_revision() {
        let first = served(1, 0, 7);
        let good = [first, served(2, 20, 3), served(1, 10, 6), served(1, 30, 7)];
        assert!(steps_back(&good, &[]).is_empty());
        assert_eq!(steps_back(&[first, served(1, 5, 5), served(1, 30, 6)], &[]).len(), 1);
    }

    #[test]
    fn only_its_own_power_cut_between_two_answers_lets_a_member_go_back() {
        let answers = [served(1, 20, 7), served(1, 50, 6)];
        let counts =
            [(1, 40), (2, 40), (1, 10), (1, 70)].map(|it| steps_back(&answers, &[it]).len());
        assert_eq!(counts, [0, 1, 1, 1]);
    }
}
