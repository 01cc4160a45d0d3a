//! I26: a lease lasts at least its time to live, counted from the request of its last confirmed
//! renewal.
//!
//! This is measured in true time, with an allowance for the fastest clock. It catches a leader that
//! counts its predecessor's time again, a renewal counted from the previous advance of the
//! cluster's clock instead of the next, and a renewal confirmed before it is in the log.

use std::collections::BTreeMap;

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Lease, LeaseOp, Op, Success};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The lowest generated lease id. Clients choose lower ids themselves and reuse them.
const DRAWN: u64 = 1 << 52;

/// The allowance for rounding errors.
const ROUNDED_US: u64 = 2_000;

/// Leases last as long as promised.
#[derive(Debug, Default)]
pub(super) struct NoLeaseEndsEarly {
    /// The fastest clock's rate, in parts per million.
    fastest: u64,
    /// When a clock jumped, and how far.
    jumps: Vec<(u64, u64)>,
    /// When each open call that renews a lease was made.
    asked: BTreeMap<u64, u64>,
    /// For each lease, when its latest renewal was requested, and its time to live.
    renewed: BTreeMap<u64, (u64, u64)>,
    /// When each lease ended.
    ended: BTreeMap<u64, u64>,
}

impl NoLeaseEndsEarly {
    fn look_at(&self, lease: u64) -> Result<(), String> {
        let (Some((asked, ttl_ms)), Some(ended)) =
            (self.renewed.get(&lease), self.ended.get(&lease))
        else {
            return Ok(());
        };
        let while_it_lasted = self.jumps.iter().filter(|(at, _)| at >= asked && at <= ended);
        let jumped: u64 = while_it_lasted.map(|(_, jumped_us)| jumped_us).sum();
        let least = ttl_ms * 1_000 * 1_000_000 / self.fastest.max(1_000_000);
        let lasted = ended.saturating_sub(*asked);
        if lasted + jumped + ROUNDED_US >= least {
            return Ok(());
        }
        Err(format!(
            "lease {lease} ends {lasted} us after its holder asked to renew it for {ttl_ms} ms"
        ))
    }
}

impl Invariant for NoLeaseEndsEarly {
    fn id(&self) -> &'static str {
        "I26"
    }

    fn claim(&self) -> &'static str {
        "a lease lasts at least its time to live after its last renewal"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Clock { rate, jumped_us, .. } => {
                self.fastest = self.fastest.max(*rate);
                self.jumps.push((known.now, *jumped_us));
            }
            Fact::Invoked {
                call,
                op: Op::Lease(LeaseOp::Grant { .. } | LeaseOp::KeepAlive(_)),
                ..
            } => {
                self.asked.insert(*call, known.now);
            }
            Fact::Completed { call, outcome, .. } => {
                let Some(asked) = self.asked.remove(call) else { return Ok(()) };
                let Outcome::Done(Success::Lease(Lease { lease, ttl_ms, .. })) = outcome else {
                    return Ok(());
                };
                if *lease >= DRAWN {
                    let newest = self.renewed.entry(*lease).or_default();
                    *newest = (*newest).max((asked, *ttl_ms));
                    return self.look_at(*lease);
                }
            }
            Fact::Applied { .. } => {
                let Some(index) = known.newly_executed else { return Ok(()) };
                for lease in known.oracle.expired_at(index) {
                    self.ended.insert(lease, known.now);
                    self.look_at(lease)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}
