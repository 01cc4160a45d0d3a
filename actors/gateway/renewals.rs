//! Gathers the renewals of leases. Each batch of them costs a commit, which every node syncs, but a
//! lease with much time left is in no hurry. So while renewals keep coming, a node holds them and
//! sends them together.
//!
//! To the cluster that is a delay on the network. The lease's new time counts from the commit, and
//! the holder counts from when it sent the renewal.

use std::time::{Duration, UNIX_EPOCH};

use quorate_protocol::types::Moment;

use super::Client;
use super::pace::Pace;

/// The longest hold.
pub(super) const LONGEST_HOLD: Duration = Duration::from_millis(250);
/// The renewal of a lease with a shorter time to live is never held.
const SHORTEST_TTL_MS: u64 = 5_000;

impl Client {
    /// Notes a renewal, and returns how long to hold it.
    pub(crate) fn hold_renewal(&self, lease: u64) -> Duration {
        let now = self.gateway.node_status.clock.now();
        let unix = UNIX_EPOCH.elapsed().unwrap_or_default();
        let hold = {
            let all = &mut self.gateway.renewals.lock();
            hold(all, &mut self.renewals.borrow_mut(), now, unix)
        };
        let may_wait = !hold.is_zero() && self.reaches_leader() && self.has_time_to_spare(lease);
        if may_wait { hold } else { Duration::ZERO }
    }

    /// Whether half of the lease's time is left. A holder that falls behind is thus never held.
    fn has_time_to_spare(&self, lease: u64) -> bool {
        let found = self.gateway.state.try_read().and_then(|state| state.lease_time(lease));
        found.is_some_and(|it| it.ttl_ms >= SHORTEST_TTL_MS && it.left_ms >= Some(it.ttl_ms / 2))
    }
}

/// A renewal is held only as long as the pace of the node and that of its own client both allow.
/// Full holds end by the time of day, so that those of all nodes share a commit.
fn hold(all: &mut Pace, own: &mut Pace, now: Moment, unix: Duration) -> Duration {
    let passed = Duration::from_nanos_u128(unix.as_nanos() % LONGEST_HOLD.as_nanos());
    let end = now + (LONGEST_HOLD - passed);
    all.arrived(now, end).min(own.arrived(now, end))
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;
    use std::collections::{BTreeMap, BTreeSet, BinaryHeap};

    use super::*;

    const SECONDS: u64 = 20;

    /// Runs a node with `even` renewals a second, which go round its first `clients`. Further
    /// `tasks` share `pool` other clients, and each renews again `cycle_us` after a release.
    #[derive(Clone, Copy, Default)]
    struct Load {
        even: u64,
        clients: u64,
        tasks: u64,
        pool: u64,
        cycle_us: u64,
    }

    impl Load {
        /// Returns the commits a second, and the tasks' share of what they would do unheld.
        fn run(self) -> (u64, u64) {
            let Self { even, clients, tasks, pool, cycle_us } = self;
            let evenly = (0..even * SECONDS).map(|n| (n * 1_000_000 / even, Some(n % clients)));
            let all = evenly.chain((0..tasks).map(|task| (task * 20, None)));
            let mut due: BinaryHeap<_> = all.map(Reverse).collect();
            let mut node = Pace::of_all(LONGEST_HOLD);
            let mut own = BTreeMap::new();
            let (mut commits, mut done) = (BTreeSet::new(), 0);
            while let Some(Reverse((us, client))) = due.pop()
                && us < SECONDS * 1_000_000
            {
                let number = client.unwrap_or_else(|| clients + done % pool);
                let own = own.entry(number).or_insert(Pace::of_one(LONGEST_HOLD));
                let release =
                    Moment(us) + hold(&mut node, own, Moment(us), Duration::from_micros(us));
                if us >= 10_000_000 {
                    commits.insert(release.0);
                }
                if client.is_none() {
                    done += 1;
                    due.push(Reverse((release.0 + cycle_us, None)));
                }
            }
            let percent = (done * cycle_us * 100).checked_div(tasks * SECONDS * 1_000_000);
            (commits.len() as u64 / (SECONDS - 10), percent.unwrap_or(0))
        }
    }

    #[test]
    fn evenly_spaced_renewals_take_four_commits_a_second() {
        for even in [30, 300, 3_000] {
            for clients in [1, 3 * even] {
                assert_eq!(
                    Load { even, clients, ..Load::default() }.run().0,
                    4,
                    "{even} {clients}"
                );
            }
        }
    }

    #[test]
    fn a_client_that_waits_for_its_answers_keeps_its_speed() {
        for cycle_us in [1_500, 10_000, 100_000] {
            for (tasks, pool, even) in [(1, 1, 0), (4, 1, 0), (1, 20, 0), (1, 1, 300), (4, 1, 300)]
            {
                let (_, percent) = Load { even, clients: 1, tasks, pool, cycle_us }.run();
                assert!(percent >= 80, "{percent} % at {cycle_us} {tasks} {pool} {even}");
            }
        }
    }

    #[test]
    fn a_renewal_that_comes_alone_and_the_first_of_a_client_are_not_held() {
        let (mut all, mut own) = (Pace::of_all(LONGEST_HOLD), Pace::of_one(LONGEST_HOLD));
        for n in 0..100 {
            assert!(hold(&mut all, &mut own, Moment(n * 130_000), Duration::ZERO).is_zero());
        }
        for n in 0..100 {
            let new = &mut Pace::of_one(LONGEST_HOLD);
            assert!(hold(&mut all, new, Moment(20_000_000 + n * 1_000), Duration::ZERO).is_zero());
        }
    }
}
