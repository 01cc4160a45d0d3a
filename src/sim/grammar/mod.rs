//! Gives one state machine every kind of command, read and watch, and compares all that it answers
//! with the [`Oracle`].
//!
//! Without a cluster, a run is fast and dense: its few keys collide all the time, and its operands
//! are drawn at the boundaries that the oracle's state has. Meanwhile the state machine keeps its
//! values in files, repacks its memory, and is loaded from checkpoints and snapshots.
//!
//! | File | Job |
//! |---|---|
//! | `operands.rs` | draws keys, values, revisions, leases and times |
//! | `commands.rs`, `writes.rs`, `reads.rs` | draw the grammar |
//! | `node.rs` | keeps the state machine, with its files and its checkpoint |
//! | `watches.rs` | checks the events |
//!
//! `tests/grammar.rs` fails if a variant, an option or a pair of steps is never drawn.
//!
//! # What it leaves out
//!
//! [`users`](crate::users) and [`copy`](crate::copy) have their own commands, and the large
//! simulation has the waits. No run has a quota on a queue, writes an item's keys directly, or
//! reaches a limit of thousands of keys. The unit tests of `src/state` cover those.

use bytes::Bytes;
use quorate_protocol::types::{Entry, Payload, Term};
use quorate_protocol::wire::client::{ErrorCode, OpResult, Success, Watch};
use quorate_state::kv::{Command, ReadOp, StateMachine};

use crate::chance::Chance;
use crate::oracle::{Oracle, Sizes, same};
use node::Node;
use operands::{Draw, Profile};
use watches::Watches;

mod commands;
mod node;
mod operands;
mod reads;
mod watches;
mod writes;

/// The short name of the claim.
pub const ID: &str = "G1";

/// What [`run`] checks.
pub const CLAIM: &str = "every command, read and watch of a state machine gives the model's \
                         answers and sizes, also after a checkpoint or a snapshot";

const STEPS: u64 = 300;

/// A failure's text is cut at this many characters, since it may show large values.
const SHOWN: usize = 4_000;

type Checked = Result<(), String>;

/// What a run has drawn.
#[derive(Clone, Copy, Debug)]
pub enum Drawn<'a> {
    /// A command, the state that it is about to change, and the oracle's result.
    Command(&'a Command, &'a StateMachine, &'a OpResult),
    /// A read.
    Read(&'a ReadOp),
    /// A watch.
    Watch(&'a Watch),
}

/// Runs the simulation that a seed describes, and passes all that it draws to `note`.
///
/// # Errors
/// A description of how [`CLAIM`] was violated.
pub fn run(seed: u64, note: &mut dyn FnMut(Drawn<'_>)) -> Checked {
    let mut chance = Chance::stream(seed, "grammar", 0, 0);
    let profile = Profile::draw(&mut chance);
    let mut node = Node::default();
    let watches = Watches::new(&mut chance, &mut node.state);
    let oracle = Oracle::default();
    let mut run =
        Run { chance, profile, oracle, node, watches, sent: Vec::new(), copy: None, note };
    let first = run.draw().history();
    run.apply(&first)?;
    (0..STEPS).try_for_each(|_| run.step()).map_err(|what| {
        let what: String = without_long_runs(&what).chars().take(SHOWN).collect();
        format!("at entry {}, {what}", run.oracle.executions().len())
    })
}

struct Run<'a> {
    chance: Chance,
    profile: Profile,
    oracle: Oracle,
    node: Node,
    watches: Watches,
    /// The commands so far, for retries.
    sent: Vec<Command>,
    /// An earlier copy of the state, and a read with the answer that it must still give.
    copy: Option<(StateMachine, ReadOp, OpResult)>,
    note: &'a mut dyn FnMut(Drawn<'_>),
}

impl Run<'_> {
    fn draw(&mut self) -> Draw<'_> {
        Draw::new(&mut self.chance, &self.profile, &self.oracle)
    }

    fn step(&mut self) -> Checked {
        let command = Draw::new(&mut self.chance, &self.profile, &self.oracle).command(&self.sent);
        self.apply(&command).map_err(|what| format!("{what}, for {command:?}"))?;
        self.sent.push(command);
        match self.chance.below(100) {
            0 | 1 => self.reload()?,
            2..5 => self.node.save_checkpoint()?,
            5..8 => self.exchange_copy()?,
            8..18 => self.node.repack_some(),
            _ => {}
        }
        self.watches.deliver(&mut self.chance, &mut self.node.state, &self.oracle)?;
        if self.chance.percent(10) {
            let watch = self.draw().watch();
            (self.note)(Drawn::Watch(&watch));
            self.watches.begin(watch, &mut self.node.state, &self.oracle)?;
        }
        for _ in 0..2 {
            let op = self.draw().read();
            (self.note)(Drawn::Read(&op));
            check_read(&self.node.state, &op, &self.oracle.read(&op))?;
        }
        Ok(())
    }

    fn apply(&mut self, command: &Command) -> Checked {
        let bytes = command.encode();
        if Command::decode(&bytes).as_ref() != Ok(command) {
            return Err("the command is decoded as another".to_owned());
        }
        let state = &self.node.state;
        let oldest = state.history().oldest();
        let foreseen = state.first_reply(&bytes);
        self.check_forecast(&bytes)?;

        let index = state.applied().next();
        let entry = Entry { term: Term(1), index, payload: Payload::Command(bytes) };
        self.oracle.execute(index.0, 1, &entry.payload);
        let expected = self.oracle.at(index.0).and_then(|it| it.result.clone());
        let expected = expected.expect("a command has a result");
        (self.note)(Drawn::Command(command, state, &expected));
        let result = self.node.apply(&entry)?;
        if !same(&result, &expected) {
            return Err(difference("the result", &result, &expected));
        }
        // A write may both lack a right and have no session. Either refusal is true.
        let is_denied = expected.as_ref().is_err_and(|it| it.code == ErrorCode::PermissionDenied);
        if let Some(foreseen) = foreseen.filter(|it| !is_denied && !same(it, &expected)) {
            return Err(difference("the reply without an entry", &foreseen, &expected));
        }
        self.check_history(oldest)?;
        self.check_state()
    }

    fn check_forecast(&self, command: &Bytes) -> Checked {
        let keys = self.oracle.keys_at(self.oracle.revision());
        keys.check_growth(command, self.node.state.growth(command))
    }

    /// The oracle has only bounds for the oldest revision. It learns the exact one here.
    fn check_history(&mut self, before: u64) -> Checked {
        let oldest = self.node.state.history().oldest();
        if oldest < before.max(self.oracle.compacted()) {
            return Err(format!("the history has gone back to revision {oldest}"));
        }
        // I47 checks what a retention evicts.
        let is_retained = self.profile.has_short_history() && self.oracle.retention().is_some();
        if oldest > before && !is_retained && !self.oracle.may_begin_at(oldest) {
            return Err(format!("revision {} is evicted too early", oldest - 1));
        }
        self.oracle.note_evicted(oldest);
        Ok(())
    }

    /// Compares the sizes and all keys.
    fn check_state(&self) -> Checked {
        let state = &self.node.state;
        let found = Some(Sizes::of(state));
        let expected = self.oracle.sizes_at(state.applied());
        if found.as_ref() != expected {
            return Err(difference("the size", &found, &expected));
        }
        let all = reads::everything();
        check_read(state, &all, &self.oracle.read(&all))
    }

    fn reload(&mut self) -> Checked {
        self.node.reload(&mut self.chance)?;
        self.watches.replaced(&mut self.node.state);
        self.check_state()
    }

    /// Checks that the writes since the last copy of the state have not changed it, and makes another.
    fn exchange_copy(&mut self) -> Checked {
        if let Some((copy, op, expected)) = self.copy.take() {
            return check_read(&copy, &op, &expected).map_err(|what| format!("in a copy, {what}"));
        }
        let op = if self.chance.percent(50) { reads::everything() } else { self.draw().read() };
        let expected = self.oracle.read(&op);
        self.copy = Some((self.node.state.point_in_time(), op, expected));
        Ok(())
    }
}

fn check_read(state: &StateMachine, op: &ReadOp, expected: &OpResult) -> Checked {
    let mut found = state.read(op);
    if let Ok(Success::Queues { queues, .. }) = &mut found {
        // These times are approximate.
        queues.iter_mut().filter(|it| it.ready > 0).for_each(|it| it.ready_since_ms = 0);
    }
    if same(&found, expected) {
        Ok(())
    } else {
        Err(difference(&format!("{op:?}"), &found, expected))
    }
}

/// Replaces the many equal bytes of each large value with their number.
fn without_long_runs(text: &str) -> String {
    let letters: Vec<char> = text.replace("\\xff", "ÿ").replace("\\0", "␀").chars().collect();
    let shown = |run: &[char]| match run {
        [letter, ..] if run.len() > 20 => format!("<{} × {letter}>", run.len()),
        _ => run.iter().collect(),
    };
    letters.chunk_by(|one, next| one == next).map(shown).collect()
}

/// Shows two values from shortly before the place at which they differ.
fn difference(what: &str, found: &dyn std::fmt::Debug, expected: &dyn std::fmt::Debug) -> String {
    let [found, expected] = [found, expected].map(|it| without_long_runs(&format!("{it:?}")));
    let equal = found.chars().zip(expected.chars()).take_while(|(one, other)| one == other).count();
    let [found, expected] = [found, expected]
        .map(|it| it.chars().skip(equal.saturating_sub(200)).take(500).collect::<String>());
    format!("{what} has `{found}` instead of `{expected}`")
}
