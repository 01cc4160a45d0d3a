//! Runs the takeover of etcd's directories ([`quorate_etcd::takeover`]) on up to five hosts.
//!
//! The state machine is real. etcd, the disks, the network and the nodes that start afterwards are
//! models. An operator first takes random steps, most of them wrong, and then follows the manual.

use crate::chance::Chance;

mod checks;
mod etcd;
mod hosts;
mod operator;

/// The claims that [`run`] checks.
pub const CLAIMS: [(&str, &str); 3] = [
    ("K1", "members that take over etcd with one cluster id have the same data"),
    ("K2", "a store that gets a quorum by a takeover has every write that etcd has acknowledged"),
    ("K3", "a takeover that follows the manual ends with all members in one cluster"),
];

/// A claim that was violated, and how.
pub type Broken = (&'static str, String);

/// The procedure of the manual that ends a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Procedure {
    /// etcd is stopped with SIGTERM, and all members start Quorate.
    Switch,
    /// The same snapshot is restored on all members.
    Restore,
    /// One member starts with `--force-new-cluster`.
    Force,
}

/// Runs the simulation that a seed describes.
///
/// # Errors
/// The first claim that was violated, with the operator's steps.
pub fn run(seed: u64) -> Result<Procedure, Broken> {
    operator::Operator::new(Chance::stream(seed, "takeover", 0, 0)).run()
}

/// A set of hosts, with one bit for each.
type Set = u8;

const HOSTS: usize = 5;
const ALL: Set = (1 << HOSTS) - 1;

fn each(set: Set) -> impl Iterator<Item = usize> {
    (0..HOSTS).filter(move |host| has(set, *host))
}

fn has(set: Set, host: usize) -> bool {
    set & (1 << host) != 0
}

fn those(mut is_in: impl FnMut(usize) -> bool) -> Set {
    (0..HOSTS).filter(|host| is_in(*host)).fold(0, |set, host| set | 1 << host)
}

fn is_majority(some: Set, voters: Set) -> bool {
    2 * (some & voters).count_ones() > voters.count_ones()
}

/// Draws each host of `set` with this probability.
fn some_of(chance: &mut Chance, set: Set, percent: u64) -> Set {
    those(|host| has(set, host) && chance.percent(percent))
}

fn one_of(chance: &mut Chance, set: Set) -> Option<usize> {
    (set != 0).then(|| chance.pick(&each(set).collect::<Vec<_>>()))
}

/// A host's peer address is its number.
fn host_at(address: &str) -> usize {
    address.parse().expect("an address is a number")
}
