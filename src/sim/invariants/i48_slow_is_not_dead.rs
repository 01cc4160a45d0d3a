//! I48: while all nodes are slow, clients' writes go on. If only the disks are slow, a leader that
//! has committed an entry during that time stays leader, unless it crashes or is asked to hand
//! over.

use quorate_protocol::types::{Payload, Term};
use quorate_raft::Message;
use quorate_state::kv::Command;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::plan::Slowness;

/// A delay that all nodes share is not mistaken for a failure.
#[derive(Debug, Default)]
pub(super) struct SlowIsNotDead {
    slowness: Option<Slowness>,
    /// When a leader last executed a write that a client waited for, or crashed.
    written_ms: u64,
    /// The term of that write, if it came after the first slow sync and nobody has interfered since.
    steady: Option<Term>,
    is_disturbed: bool,
}

impl Invariant for SlowIsNotDead {
    fn id(&self) -> &'static str {
        "I48"
    }

    fn claim(&self) -> &'static str {
        "while all disks, links or CPUs are slow, writes go on, and slow disks cause no election"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::AllSlow(slowness) = *fact {
            self.slowness = Some(slowness);
            self.written_ms = slowness.from_ms;
        }
        let now_ms = known.now / 1_000;
        let current = self.slowness.filter(|it| (it.from_ms..it.until_ms).contains(&now_ms));
        let Some(slowness) = current else { return Ok(()) };
        match *fact {
            Fact::Applied { entry, waiter: Some(_), .. } if is_write(&entry.payload) => {
                self.written_ms = now_ms;
                let only_disks = slowness.link_ms == 0 && slowness.pause_ms == 0;
                let has_begun = now_ms >= slowness.from_ms + slowness.sync_ms;
                self.steady = (only_disks && has_begun).then_some(entry.term);
            }
            // The allowed gap between writes covers one change of leader. A crash or a transfer
            // causes another change, so the gap starts again.
            Fact::Stopped { .. } | Fact::Ordered { .. } => {
                (self.is_disturbed, self.written_ms) = (true, now_ms);
            }
            Fact::Sent { from, message: Message::PreVote { term, .. }, .. }
                if !self.is_disturbed && self.steady.is_some_and(|steady| *term > steady) =>
            {
                return Err(format!(
                    "node {from} has lost its leader, and only the disks are slow"
                ));
            }
            _ => {}
        }
        let gap_ms = now_ms - self.written_ms;
        if gap_ms > slowness.longest_gap_ms() {
            return Err(format!("no write was executed for {gap_ms} ms"));
        }
        Ok(())
    }
}

pub(super) fn is_write(payload: &Payload) -> bool {
    let Payload::Command(command) = payload else { return false };
    matches!(Command::decode(command), Ok(Command::Write { .. }))
}
