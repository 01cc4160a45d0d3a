//! Compares the members' wall clocks. The result is only reported: no node decides by it.
//!
//! A peer reads its clock at some moment between the sending of a ping and the arrival of the
//! answer. That bounds the difference from both sides, however slow or lopsided the link is, and
//! however long either process waited for a CPU. Only a difference that the bounds prove counts.

use std::collections::{BTreeMap, VecDeque};

use super::names;
use quorate_protocol::types::NodeId;

/// Clocks may differ by this many milliseconds.
pub const TOLERANCE_MS: i64 = 1_000;
/// How many measurements are kept. The most exact one is used, so that one slow answer does not end
/// an alarm.
const SAMPLES: usize = 3;

/// How far a clock is ahead of this node's, in milliseconds. The default is the node's own clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Offset {
    least: i64,
    most: i64,
}

impl Offset {
    /// Computes the offset from three times in milliseconds since 1970: this node's when it asked,
    /// the peer's in its answer, and this node's when the answer arrived.
    #[must_use]
    pub fn measured(asked: i64, peer: i64, answered: i64) -> Self {
        // This node's clock may have been set back in between.
        let least = peer.saturating_sub(asked.max(answered));
        Self { least, most: peer.saturating_sub(asked.min(answered)) }
    }

    /// The smallest offset that fits the measurement.
    #[must_use]
    pub fn millis(self) -> i64 {
        0.clamp(self.least, self.most)
    }

    /// The least distance between two clocks; not above 0 if they may be equal.
    fn gap(self, other: Self) -> i64 {
        self.least.saturating_sub(other.most).max(other.least.saturating_sub(self.most))
    }

    fn differs_from(self, other: Self) -> bool {
        self.gap(other) > TOLERANCE_MS
    }
}

/// The largest difference between two clocks, this node's included, in milliseconds; 0 if all agree.
#[must_use]
pub fn widest_difference(peers: &BTreeMap<NodeId, Offset>) -> u64 {
    let all = || peers.values().copied().chain([Offset::default()]);
    let gaps = all().flat_map(|one| all().map(move |other| one.gap(other)));
    gaps.filter(|gap| *gap > TOLERANCE_MS).max().map_or(0, i64::unsigned_abs)
}

/// The latest measurements of one peer's clock.
#[derive(Debug, Default)]
pub struct Offsets(VecDeque<Offset>);

impl Offsets {
    /// Adds a measurement and drops the earlier ones that contradict it. Returns the most exact of
    /// those that remain.
    pub fn add(&mut self, latest: Offset) -> Offset {
        self.0.retain(|earlier| earlier.gap(latest) <= 0);
        self.0.push_front(latest);
        self.0.truncate(SAMPLES);
        self.0.iter().copied().min_by_key(|it| it.most.abs_diff(it.least)).unwrap_or(latest)
    }
}

/// The cause of the alarm, in words that follow the node's name, if its clock differs from a
/// peer's. A clock is called wrong if a majority of the measured clocks agree against it.
#[must_use]
pub fn differing_clocks(peers: &BTreeMap<NodeId, Offset>) -> Option<String> {
    let own = Offset::default();
    let all = || peers.values().copied().chain([own]);
    let is_outvoted = |suspect: Offset| {
        let against = || all().filter(move |it| it.differs_from(suspect));
        let agreeing = |witness: Offset| against().filter(|it| !it.differs_from(witness)).count();
        against().any(|witness| agreeing(witness) * 2 > all().count())
    };
    let differing = || peers.iter().filter(|(_, offset)| offset.differs_from(own));
    let (nearest, offset) = differing().min_by_key(|(_, offset)| offset.gap(own))?;
    let own_lead = lead(offset.millis().saturating_neg());
    if is_outvoted(own) {
        return Some(format!(
            "has a clock that is {own_lead} the others: set it, and keep it in sync"
        ));
    }
    let wrong: Vec<_> = differing().filter(|(_, offset)| is_outvoted(**offset)).collect();
    Some(match wrong.as_slice() {
        [] => format!(
            "has a clock that is {own_lead} that of n{nearest}, and either may be wrong: keep both in sync"
        ),
        [(peer, offset)] => {
            format!("finds that the clock of n{peer} is {} the others", lead(offset.millis()))
        }
        _ => format!("finds that the clocks of {} are wrong", names(wrong.iter().map(|it| *it.0))),
    })
}

fn lead(millis: i64) -> String {
    let tenths = (millis.unsigned_abs() + 50) / 100;
    let side = if millis > 0 { "ahead of" } else { "behind" };
    format!("{}.{} s {side}", tenths / 10, tenths % 10)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A measurement of a clock that is `ahead`, with the delays of both ways.
    fn measure(ahead: i64, there: i64, back: i64) -> Offset {
        Offset::measured(1_000_000, 1_000_000 + there + ahead, 1_000_000 + there + back)
    }

    /// The alarm's cause on a node whose peers n2, n3, .. are ahead by these amounts.
    fn cause(peers: &[i64]) -> String {
        let offsets = (2..).zip(peers).map(|(id, ahead)| (NodeId(id), measure(*ahead, 1, 1)));
        differing_clocks(&offsets.collect()).unwrap_or_default()
    }

    proptest! {
        #[test]
        fn no_delay_makes_clocks_differ(
            ahead in -1_000i64..=1_000,
            delays in prop::collection::vec((0i64..10_000, 0i64..10_000), 1..10),
        ) {
            let mut offsets = Offsets::default();
            for (there, back) in delays {
                let offset = offsets.add(measure(ahead, there, back));
                prop_assert_eq!(differing_clocks(&[(NodeId(2), offset)].into()), None);
            }
        }

        #[test]
        fn no_time_in_an_answer_overflows(peer in any::<i64>()) {
            let offsets = [peer, i64::MIN, i64::MAX].map(|time| Offset::measured(5, time, 9));
            prop_assert!(differing_clocks(&(2..).map(NodeId).zip(offsets).collect()).is_some());
        }
    }

    #[test]
    fn a_clock_is_named_if_a_majority_agrees_against_it() {
        assert_eq!(cause(&[]), "");
        assert_eq!(cause(&[900, -900]), "");
        assert_eq!(cause(&[0, 1_100]), "finds that the clock of n3 is 1.1 s ahead of the others");
        assert!(
            cause(&[20_000, 20_100]).starts_with("has a clock that is 20.0 s behind the others")
        );
        assert_eq!(cause(&[0, 0, 5_000, -9_000]), "finds that the clocks of n4, n5 are wrong");
        for peers in [&[-3_000][..], &[3_000, -3_000], &[600, 1_200], &[0, 3_000, 3_000]] {
            assert!(cause(peers).contains("either may be wrong"), "{peers:?}");
        }
    }

    #[test]
    fn an_alarm_outlasts_a_slow_answer_and_ends_when_the_clock_is_set() {
        let mut offsets = Offsets::default();
        let mut differs = |offset| offsets.add(offset).differs_from(Offset::default());
        assert!(differs(measure(2_000, 1, 1)));
        assert!(differs(measure(2_000, 1, 5_000)));
        assert!(!differs(measure(0, 1, 1)));
        assert!(differs(measure(2_000, 1, 1)));
        let slow = [(); SAMPLES].map(|()| differs(measure(0, 3_000, 3_000)));
        assert_eq!(slow.last(), Some(&false), "the link stays slow");
    }
}
