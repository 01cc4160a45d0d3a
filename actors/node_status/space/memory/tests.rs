//! Tests of the memory's gauge.

use quorate_core::capacity::Policy;

use super::*;
use crate::node_status::space::Shortage;

fn gauge(total: u64, has_own_quota: bool) -> MemoryGauge {
    let policy = Policy { has_own_quota, ..Policy::UNLIMITED };
    let (table, capacity) = (MemoryTable::of(total, 0, 0), Capacity::of_memory(total));
    MemoryGauge::new(Room { table, capacity, may_borrow: true, policy, measure: None })
}

#[test]
fn a_lowered_limit_lowers_a_default_quota_and_counts_for_the_shortage() {
    for (has_own_quota, quota_bytes) in [(false, 80 << 20), (true, 464 << 20)] {
        let gauge = gauge(1 << 30, has_own_quota);
        let capacity = gauge.room.capacity;
        gauge.follow_use(Memory { used_bytes: 240 << 20, ..Memory::default() });
        assert_eq!((gauge.follow_limit(capacity, None), gauge.is_tight()), (capacity, false));
        let lowered = gauge.follow_limit(capacity, Some(256 << 20));
        assert_eq!((lowered.quota_bytes, gauge.is_tight()), (quota_bytes, true));
    }
}

#[test]
fn sockets_that_the_kernel_charges_are_a_shortage_even_without_an_account() {
    for (socket_bytes, shortage) in [(None, None), (Some(200 << 20), Some(Shortage::OfClients))] {
        let gauge = gauge(256 << 20, false);
        let total =
            gauge.follow_use(Memory { used_bytes: 30 << 20, socket_bytes, ..Memory::default() });
        gauge.follow_clients(InUse { total, ..InUse::default() }, Moment(0));
        assert_eq!(gauge.pressure.take_shortage(), shortage);
    }
}
