//! The single quorum function, used for commits, votes, reads and check-quorum.

/// The largest value that a majority of the voters has reached. `values` has one value per voter,
/// including this node. Without voters the result is the default value.
///
/// * commit: the voters' match indexes (Raft §5.4.2)
/// * votes: 1 for a yes, 0 otherwise; a result of 1 wins the election
/// * reads: the rounds that the voters have answered
/// * check-quorum: the time of the last contact with each voter
#[must_use]
pub fn reached<T: Ord + Copy + Default>(values: &mut [T]) -> T {
    if values.is_empty() {
        return T::default();
    }
    // In descending order, n/2 + 1 of the n voters have reached the value at position n/2.
    let middle = values.len() / 2;
    *values.select_nth_unstable_by(middle, |a, b| b.cmp(a)).1
}

/// Like [`reached`]. Each drain of a leader asks several times, so usual clusters allocate nothing.
pub(crate) fn reached_by<T: Ord + Copy + Default>(mut values: impl Iterator<Item = T>) -> T {
    let mut first = [T::default(); 8];
    for (count, place) in first.iter_mut().enumerate() {
        let Some(value) = values.next() else { return reached(first.split_at_mut(count).0) };
        *place = value;
    }
    reached(&mut first.into_iter().chain(values).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::{reached, reached_by};
    use proptest::prelude::*;

    /// By the definition: the largest value that more than half have reached.
    fn naive(values: &[u64]) -> u64 {
        let reached_by =
            |limit: u64| values.iter().filter(|value| **value >= limit).count() * 2 > values.len();
        values.iter().copied().filter(|value| reached_by(*value)).max().unwrap_or(0)
    }

    proptest! {
        #[test]
        fn agrees_with_the_definition(mut values in prop::collection::vec(0u64..12, 0..12)) {
            let expected = naive(&values);
            prop_assert_eq!(reached_by(values.iter().copied()), expected);
            prop_assert_eq!(reached(&mut values), expected);
        }
    }

    #[test]
    fn two_of_three_and_three_of_four() {
        assert_eq!(reached(&mut [5u64, 3, 9]), 5);
        assert_eq!(reached(&mut [9u64, 9, 3, 3]), 3);
        assert_eq!(reached(&mut [9u64, 9, 9, 3]), 9);
        assert_eq!(reached(&mut [7u64]), 7);
    }
}
