//! Drives a [rebuild](quorate_core::state_rebuild) of a damaged state. The work is done on this
//! thread, so that the node goes on voting and storing entries.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use quorate_core::log_feed::Found;
use quorate_core::state_rebuild::{Next, Rebuild};
use quorate_protocol::types::{Entry, Index, Position};
use quorate_state::kv::Spill;

use super::announce;
use crate::gateway::forward::local::Local;
use crate::messages::{EndWatches, LoadCheckpoint, ReadLog, Rebuilt};
use crate::runtime::tasks;

/// The pause after a failure. The disk may fail only for a while.
const RETRY: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const STOPPING: &str = "the node is stopping";

#[derive(Default)]
pub(super) struct Rebuilder {
    failed_at: Option<Instant>,
}

impl Rebuilder {
    /// Rebuilds the state if it is damaged.
    pub(super) fn follow(&mut self, local: &Local) {
        let node_status = &local.node_status;
        let comparison = &node_status.shared.comparison;
        let Some(cause) = comparison.damage().filter(|_| comparison.wants_rebuild()) else {
            self.failed_at = None;
            return;
        };
        if node_status.shared.is_directory_lost()
            || self.failed_at.is_some_and(|at| at.elapsed() < RETRY)
        {
            return;
        }
        if self.failed_at.is_none() {
            local.state_machine.do_send(EndWatches);
            announce(node_status, &format!("has damaged memory, and stops serving: {cause}"));
        }
        match rebuild(local) {
            Ok(true) => {
                announce(node_status, "has rebuilt its state from its checkpoint and its log");
            }
            Ok(false) => {}
            Err(why) => {
                announce(
                    node_status,
                    &format!("cannot rebuild its state, and needs a snapshot: {why}"),
                );
                comparison.note_failed_rebuild();
                self.failed_at = Some(Instant::now());
            }
        }
    }
}

/// Returns whether the state was replaced.
fn rebuild(local: &Local) -> Result<bool, String> {
    let Local { node_status, state, .. } = local;
    let (reply, loaded) = mpsc::channel();
    local.state_machine.do_send(LoadCheckpoint(reply));
    let checkpoint = wait(|| loaded.try_recv().ok())??;
    let mut values = checkpoint.current_values().by_place();
    while tasks::goes_on() && values.read_next().map_err(|_| "a file of values is damaged")? {}
    let mut rebuild =
        Rebuild::new(checkpoint, Spill::new(Arc::clone(&node_status.space.values), 0));
    while tasks::goes_on() {
        let damaged = state.read().position();
        match rebuild.next(&node_status.shared.comparison, damaged) {
            Next::Drop => break,
            Next::Read(after) => {
                let entries = read(local, after, damaged)?;
                let space = &node_status.space;
                space.spend(rebuild.apply(&entries, space.room_to_spill())?);
            }
            Next::Replace => match ask(local.state_machine.send(Rebuilt(rebuild)))? {
                Some(refused) => rebuild = refused,
                None => return Ok(true),
            },
        }
    }
    Ok(false)
}

fn read(local: &Local, after: Index, applied: Position) -> Result<Vec<Entry>, String> {
    match ask(local.log_store.send(ReadLog { after, applied }))? {
        Ok(Found::Entries(_, entries)) => Ok(entries),
        Ok(Found::NotYet | Found::Gone) => Err(format!("the log lacks the entries after {after}")),
        Err(error) => Err(error.to_string()),
    }
}

fn ask<T, E>(request: impl Future<Output = Result<T, E>>) -> Result<T, String> {
    let mut request = std::pin::pin!(request);
    wait(|| request.as_mut().now_or_never())?.map_err(|_| STOPPING.to_owned())
}

/// Polls, because this thread must show its progress and notice a stop.
fn wait<T>(mut answer: impl FnMut() -> Option<T>) -> Result<T, String> {
    while tasks::pause(POLL_INTERVAL) {
        if let Some(answer) = answer() {
            return Ok(answer);
        }
    }
    Err(STOPPING.to_owned())
}
