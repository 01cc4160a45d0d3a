//! The canary: a run that must fail, to show that the checks work.
//!
//! Its disks report every sync as done without doing anything. A power failure then loses
//! acknowledged writes, and an invariant must detect that.

use crate::plan::{Fault, Plan, Power, Timed, Wish};
use crate::world;

/// The seed of the canary.
const SEED: u64 = 7;

/// Runs the canary and checks that its data loss is detected.
///
/// # Errors
/// If the loss was not detected. The error describes what happened instead.
pub fn check() -> Result<(), String> {
    let wish = Wish { nodes: Some(3), run_ms: Some(3_000) };
    let mut plan = Plan::plain(SEED, wish);
    plan.knobs.lying_disks = true;
    let fault = Fault::CrashAll { power: Power::Synced, down_ms: 10 };
    plan.faults = vec![Timed { at_ms: 2_000, id: 1, fault }];
    let run = world::run(&plan, false);
    match run.watch.violation {
        Some(violation) if ["I6", "I17"].contains(&violation.invariant.as_str()) => Ok(()),
        other => Err(format!("lying disks should violate I6 or I17, but gave {other:?}")),
    }
}
