//! Link faults: selects the affected links, and merges overlapping faults into one set of rules.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_sim::plan::{Shape, Target};

use super::{Nemesis, Step};
use crate::proxy::{Delay, Party, Rules, Way};

impl Nemesis<'_> {
    /// Gives each link between nodes a constant delay. A fault's delay replaces it.
    pub(super) fn spread(&mut self, most_ms: u64) {
        if most_ms == 0 {
            return;
        }
        for way in self.all_ways() {
            let delay = Delay::Fixed(Duration::from_millis(1 + self.random.below(most_ms)));
            self.links.entry(0).or_default().push((way, Rules { delay, ..Rules::default() }));
        }
        self.apply_links();
    }

    /// Applies rules to links for `ms` milliseconds.
    pub(super) fn rule(&mut self, ways: Vec<Way>, rules: &Rules, ms: u64) {
        self.next += 1;
        let number = self.next;
        self.links.insert(number, ways.into_iter().map(|way| (way, rules.clone())).collect());
        self.apply_links();
        self.after(Duration::from_millis(ms), Step::EndLinks(number));
    }

    pub(super) fn apply_links(&mut self) {
        let mut all: BTreeMap<Way, Rules> = BTreeMap::new();
        for (way, rules) in self.links.values().flatten() {
            all.entry(*way).or_default().add(rules);
        }
        self.cluster.net().set_all(all);
    }

    /// All links between nodes.
    pub(super) fn all_ways(&self) -> Vec<Way> {
        let ids = self.cluster.ids();
        let pairs = ids.iter().flat_map(|a| ids.iter().map(move |b| (*a, *b)));
        pairs.filter(|(a, b)| a != b).map(|(a, b)| Way::nodes(a, b)).collect()
    }

    /// All links between clients and nodes.
    pub(super) fn client_ways(&self) -> Vec<Way> {
        let there = |id| Way::new(Party::Clients, Party::Node(id));
        self.cluster.ids().into_iter().flat_map(|id| [there(id), there(id).back()]).collect()
    }

    /// The links that a partition cuts.
    pub(super) fn cut_by(&self, shape: Shape) -> Vec<Way> {
        let count = self.cluster.ids().len() as u64;
        let hears: Box<dyn Fn(u64, u64) -> bool> = match shape {
            Shape::Isolated(target) => {
                let alone = self.resolve(target);
                Box::new(move |a, b| a != alone && b != alone)
            }
            Shape::Halves(bits) => Box::new(move |a, b| bits >> (a - 1) & 1 == bits >> (b - 1) & 1),
            Shape::Bridge(target) => {
                let bridge = self.resolve(target);
                // Split the other nodes into two halves by ID.
                let half = move |id: u64| (id - u64::from(id > bridge)) * 2 > count;
                Box::new(move |a, b| a == bridge || b == bridge || half(a) == half(b))
            }
            Shape::Chain => Box::new(|a, b| a.abs_diff(b) == 1),
            Shape::Ring => Box::new(move |a, b| a.abs_diff(b) == 1 || a.abs_diff(b) == count - 1),
        };
        let between = |way: &Way| match (way.from, way.to) {
            (Party::Node(a), Party::Node(b)) => !hears(a, b),
            (Party::Clients, _) | (_, Party::Clients) => false,
        };
        self.all_ways().into_iter().filter(between).collect()
    }

    /// The link between two targets, or `None` if they are the same node.
    pub(super) fn way(&self, from: Target, to: Target) -> Option<Way> {
        let from = self.resolve(from);
        let to = self.resolve(to);
        (from != to).then(|| Way::nodes(from, to))
    }
}
