//! The thread that [repacks](Repack) the state's memory. StateMachineActor does the moving, a slice of
//! time at once. This thread decides when, and frees the old blocks.

use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use actix::Addr;
use quorate_core::repack_schedule::Schedule;
use quorate_state::kv::{Repack, in_words};

use crate::messages::RepackSome;
use crate::monitoring::metrics::Metrics;
use crate::node_status::NodeStatus;
use crate::runtime::tasks;
use crate::state_machine_actor::StateMachineActor;

/// The thread shows its progress this often. A rise of the memory wakes it sooner.
const INTERVAL: Duration = Duration::from_secs(1);

/// Starts the thread.
pub(crate) fn start(
    state_machine: Addr<StateMachineActor>,
    node_status: Arc<NodeStatus>,
    metrics: Metrics,
) {
    tasks::spawn_thread("repack", move || {
        node_status.memory().repack_thread.get_or_init(std::thread::current);
        let mut schedule = Schedule::default();
        while tasks::goes_on() {
            let before = node_status.memory_reading();
            let is_asked = node_status.memory().take_request();
            if !(schedule.is_due(node_status.clock.now(), before) || is_asked) {
                std::thread::park_timeout(INTERVAL);
                continue;
            }
            let Some((pass, worked)) = run_pass(&state_machine, &node_status) else { return };
            schedule.passed(node_status.clock.now(), before, worked, !pass.has_met_copy());
            metrics.repacked_bytes.inc_by(pass.moved_bytes());
            metrics.repacks.inc();
            log::debug!(
                "memory: moved {} in {worked:.0?}; {} were resident for {} of data",
                in_words(pass.moved_bytes()),
                in_words(before.used_bytes),
                in_words(before.data_bytes)
            );
        }
    });
}

/// Returns the finished pass and the state machine's time for it, or `None` if the node stops.
fn run_pass(
    state_machine: &Addr<StateMachineActor>,
    node_status: &NodeStatus,
) -> Option<(Repack, Duration)> {
    let mut pass = Repack::default();
    let mut worked = Duration::ZERO;
    while !pass.is_done() {
        let took;
        (pass, took) = run_slice(state_machine, pass)?;
        pass.free_vacated();
        worked += took;
        let is_urgent = node_status.memory_reading().is_urgent();
        // Even an urgent pass pauses, so that the waiting readers get the state's lock.
        if !tasks::pause((if is_urgent { took / 8 } else { took }).min(INTERVAL)) {
            return None;
        }
    }
    Some((pass, worked))
}

fn run_slice(state_machine: &Addr<StateMachineActor>, pass: Repack) -> Option<(Repack, Duration)> {
    let (back, returned) = mpsc::sync_channel(1);
    state_machine.do_send(RepackSome { pass, back });
    loop {
        match returned.recv_timeout(INTERVAL) {
            Err(RecvTimeoutError::Timeout) if tasks::goes_on() => {}
            result => return result.ok(),
        }
    }
}
