//! Reads the state, its large values, its checkpoint and the log in turn, within a small share of a
//! core.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_core::wal::ScrubStep;
use quorate_protocol::store::Scrubbed;
use quorate_state::kv::{LargeValues, Mismatch, Scrub};
use rustix::time::{ClockId, clock_gettime};

use super::StateFiles;
use crate::gateway::forward::local::Local;
use crate::messages::RepairLog;
use crate::node_status::NodeStatus;

/// The pause before each pass.
const PAUSE: Duration = Duration::from_secs(20);
/// The CPU time and the elapsed time of one turn. The latter limits the load on the disk.
const TURN_WORK: Duration = Duration::from_millis(4);
const TURN_TIME: Duration = Duration::from_millis(20);
/// The rest after a turn, as a multiple of its CPU time. That makes 0.5 % of a core.
const RESTS: u32 = 200;

enum Part {
    Sessions,
    Keys(Scrub, LargeValues),
    Checkpoint,
    Log,
}

pub(super) struct Passes {
    next: Part,
    rests_until: Instant,
}

impl Passes {
    pub(super) fn new() -> Self {
        Self { next: Part::Sessions, rests_until: Instant::now() + PAUSE }
    }

    /// Takes one turn, unless it still has to rest.
    pub(super) fn work(&mut self, files: &mut dyn StateFiles, local: &Local) {
        let node_status = &local.node_status;
        let started = Instant::now();
        if started < self.rests_until {
            return;
        }
        let before = thread_time();
        let worked = || thread_time().saturating_sub(before);
        let mut goes_on = true;
        while goes_on && started.elapsed() < TURN_TIME && worked() < TURN_WORK {
            goes_on = self.step(files, local).unwrap_or_else(|cause| {
                node_status.scrub.note_damage(cause);
                false
            });
        }
        if !goes_on {
            log::debug!("scrub: a pass has ended");
            *self = Self::new();
            if node_status.findings.get().checkpoint.is_some() {
                self.next = Part::Checkpoint;
            }
        }
        self.rests_until = self.rests_until.max(started + worked() * RESTS);
    }

    /// Returns whether the pass goes on.
    fn step(&mut self, files: &mut dyn StateFiles, local: &Local) -> Result<bool, Mismatch> {
        let Local { node_status, state, log_store, .. } = local;
        match &mut self.next {
            Part::Sessions => {
                files.forget_cached_values();
                let check = state.read().check_of_sessions_and_leases();
                check()?;
                self.next = Part::Keys(Scrub::default(), LargeValues::default());
            }
            Part::Keys(scrub, values) => {
                if !values.verify_next()? {
                    let more = scrub.step(&state.read())?;
                    match more {
                        Some(more) => *values = more,
                        None => self.next = Part::Checkpoint,
                    }
                }
            }
            Part::Checkpoint => {
                if !note(files.scrub_checkpoint(), node_status) {
                    self.next = Part::Log;
                    // The alarm should not last for as long as a pass over the log.
                    return Ok(node_status.findings.get().checkpoint.is_none());
                }
            }
            Part::Log => match files.scrub_log() {
                ScrubStep::Part | ScrubStep::Opened(_) => {}
                ScrubStep::Doubt(place) => log_store.do_send(RepairLog(place)),
                ScrubStep::End => return Ok(false),
            },
        }
        Ok(true)
    }
}

/// Asks for a new checkpoint in place of a damaged one. The alarm lasts until a pass has found the new
/// one intact. Returns whether more of the checkpoint is to be read.
fn note(scrubbed: Scrubbed, node_status: &NodeStatus) -> bool {
    match scrubbed {
        Scrubbed::Part => return true,
        Scrubbed::Nothing => {}
        Scrubbed::All => node_status.findings.update(|found| found.checkpoint = None),
        Scrubbed::Damage(cause) => {
            node_status.findings.update(|found| found.checkpoint = Some(cause.clone()));
            node_status.space.is_checkpoint_damaged.store(true, Ordering::Relaxed);
        }
    }
    false
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}
