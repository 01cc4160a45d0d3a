//! The order in which seeds try every call, on every store, in every way.
//!
//! A costly case needs several extremes at once, and independent draws almost never give them. So the
//! sweep lists the main choices, and a seed draws only the rest.

use std::sync::LazyLock;

use xxhash_rust::xxh3::xxh3_64;

use crate::grammar::{self, Call};

pub(crate) static CALLS: LazyLock<Vec<Call>> = LazyLock::new(grammar::calls);
pub(crate) static SWEEP: LazyLock<Vec<Card>> = LazyLock::new(sweep);

/// How many seeds in a row have the same store, so that they can share a node.
pub(crate) const SEEDS_PER_STORE: usize = 24;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Store {
    /// A new store with a few of the largest values.
    Small,
    LongKeys,
    LargeValues,
    ManyKeys,
}

/// How a call is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Many at once, with short keys and values, but long lists.
    Short,
    /// Many at once, with long keys and values.
    Long,
    /// Many at once, each with one fault.
    Damaged,
    /// A few, which stay open while another client deletes the store and writes it again.
    Held,
}

#[derive(Clone, Copy)]
pub(crate) struct Card {
    pub(crate) store: Store,
    pub(crate) way: Way,
    /// An index of [`CALLS`].
    pub(crate) call: usize,
    /// Which of the cards with this store, way and call it is, and how many those are.
    pub(crate) copy: usize,
    pub(crate) copies: usize,
}

impl Store {
    pub(crate) const ALL: [Self; 4] =
        [Self::Small, Self::LongKeys, Self::LargeValues, Self::ManyKeys];

    /// The cost of a long or damaged request is its own, so the cheapest store will do. A held call can
    /// keep only as many bytes as the store has.
    fn ways(self) -> &'static [Way] {
        match self {
            Self::Small => &[Way::Short, Way::Long, Way::Damaged],
            Self::LongKeys | Self::LargeValues => &[Way::Short, Way::Held],
            Self::ManyKeys => &[Way::Short],
        }
    }

    /// A call with more fields has more to try, so it gets more cards. It gets most where a case is cheapest.
    fn cards(self) -> Vec<Card> {
        let mut cards = Vec::new();
        for &way in self.ways() {
            for (call, Call { rule, .. }) in CALLS.iter().enumerate() {
                let fields = fields(rule, 2);
                let copies = match (self, way) {
                    (Self::Small, Way::Short) => fields.min(48),
                    (_, Way::Damaged) => fields.min(6),
                    _ => (fields / 3).min(4),
                }
                .max(1);
                cards.extend((0..copies).map(|copy| Card { store: self, way, call, copy, copies }));
            }
        }
        cards
    }
}

impl Way {
    pub(crate) const ALL: [Self; 4] = [Self::Short, Self::Long, Self::Damaged, Self::Held];
}

/// Shuffles the cards and lets the stores take turns, so that any run of seeds is a fair sample.
fn sweep() -> Vec<Card> {
    let mut runs = Vec::new();
    for store in Store::ALL {
        let mut cards: Vec<_> = (0_u64..).zip(store.cards()).collect();
        cards.sort_by_cached_key(|(index, _)| xxh3_64(&index.to_le_bytes()));
        for (index, run) in cards.chunks(SEEDS_PER_STORE).enumerate() {
            runs.push(((index << 20) / cards.len(), run.to_vec()));
        }
    }
    runs.sort_by_key(|(place, _)| *place);
    runs.into_iter().flat_map(|(_, run)| run).map(|(_, card)| card).collect()
}

/// How many fields a rule has, with those of its parts down to `depth`.
fn fields(rule: &str, depth: usize) -> usize {
    let inner = |form: &str| {
        let kind = form.rsplit('=').next()?.trim_matches(['[', ']', '?', '~']);
        Some(fields(grammar::part(kind)?, depth.checked_sub(1)?))
    };
    rule.split_whitespace().flat_map(|it| it.split('|')).map(|it| 1 + inner(it).unwrap_or(0)).sum()
}
