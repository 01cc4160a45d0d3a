//! The thread that [repacks](Repack) the state's memory. StateMachineActor does the moving, a slice of
//! time at once. This thread decides when, and frees the old blocks.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use quorate_core::waste::Schedule;
use quorate_state::kv::{Repack, in_words};

use crate::gateway::Gateway;
use crate::messages::RepackSome;
use crate::runtime::log_target;
use crate::runtime::tasks;

/// The thread shows its progress this often. A rise of the memory wakes it sooner.
const INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread.
pub(crate) fn start(gateway: Arc<Gateway>) {
    tasks::spawn_thread("repack", move || {
        let view = &gateway.view;
        view.memory().repack_thread.get_or_init(std::thread::current);
        let mut schedule = Schedule::default();
        while tasks::goes_on() {
            let before = view.memory_reading();
            let is_asked = view.memory().take_request();
            if !(schedule.is_due(view.clock.now(), before) || is_asked) {
                std::thread::park_timeout(INTERVAL);
                continue;
            }
            let Some((pass, worked)) = run_pass(&gateway) else { return };
            schedule.passed(view.clock.now(), before, worked, !pass.has_met_copy());
            gateway.metrics.repacked_bytes.inc_by(pass.moved_bytes());
            gateway.metrics.repacks.inc();
            log::debug!(
                target: log_target::REPACK_MEMORY,
                "memory: moved {} in {worked:.0?}; {} were resident for {} of data",
                in_words(pass.moved_bytes()),
                in_words(before.used_bytes),
                in_words(before.data_bytes)
            );
        }
    });
}

/// Returns the finished pass and the state machine's time for it, or `None` if the node stops.
fn run_pass(gateway: &Gateway) -> Option<(Repack, Duration)> {
    let mut pass = Repack::default();
    let mut worked = Duration::ZERO;
    while !pass.is_done() {
        let took;
        (pass, took) = run_slice(gateway, pass)?;
        pass.free_vacated();
        worked += took;
        let is_urgent = gateway.view.memory_reading().is_urgent();
        // Even an urgent pass pauses, so that the waiting readers get the state's lock.
        if !tasks::pause((if is_urgent { took / 8 } else { took }).min(INTERVAL)) {
            return None;
        }
    }
    Some((pass, worked))
}

fn run_slice(gateway: &Gateway, pass: Repack) -> Option<(Repack, Duration)> {
    let (back, returned) = mpsc::sync_channel(1);
    gateway.local.state_machine.do_send(RepackSome { pass, back });
    loop {
        match returned.recv_timeout(INTERVAL) {
            Err(RecvTimeoutError::Timeout) if tasks::goes_on() => {}
            result => return result.ok(),
        }
    }
}
