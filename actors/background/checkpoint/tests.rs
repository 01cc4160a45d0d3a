//! Tests of which checkpoints reach the disk, and in which order.

use quorate_protocol::types::{Entry, Index, Payload, Position, Term};
use quorate_state::kv::{Changes, StateMachine};
use quorate_sync::Mutex;

use super::*;
use crate::lifecycle::node_parts;
use crate::node_status::{NodeStatus, fixture};

type SavedPositions = Arc<Mutex<Vec<Position>>>;

struct Recording(SavedPositions);

impl CheckpointStore for Recording {
    fn save(&mut self, state: StateMachine, _: Option<Changes>) -> Result<(), NotSaved> {
        self.0.lock().push(state.position());
        Ok(())
    }

    fn load(&mut self) -> Result<StateMachine, String> {
        Ok(StateMachine::new())
    }

    fn is_damaged(&self) -> bool {
        false
    }

    fn bytes(&self) -> u64 {
        0
    }

    fn room(&self, _: &StateMachine, _: Option<&Changes>) -> u64 {
        0
    }
}

#[derive(Default)]
struct Observer(Vec<Position>, usize, Vec<Duration>);

impl Actor for Observer {
    type Context = Context<Self>;
}

impl Handler<Captured> for Observer {
    type Result = ();
    fn handle(&mut self, Captured { position, rest, .. }: Captured, _: &mut Self::Context) {
        self.0.push(position);
        self.2.push(rest);
    }
}

impl Handler<CaptureFailed> for Observer {
    type Result = ();
    fn handle(&mut self, _: CaptureFailed, _: &mut Self::Context) {}
}

impl Handler<Postponed> for Observer {
    type Result = ();
    fn handle(&mut self, _: Postponed, _: &mut Self::Context) {}
}

impl Handler<Saved> for Observer {
    type Result = ();
    fn handle(&mut self, Saved { rest }: Saved, _: &mut Self::Context) {
        self.1 += 1;
        self.2.push(rest);
    }
}

#[derive(Message)]
#[rtype(result = "(Vec<Position>, usize, Vec<Duration>)")]
struct GetObserved;

impl Handler<GetObserved> for Observer {
    type Result = MessageResult<GetObserved>;
    fn handle(&mut self, _: GetObserved, _: &mut Self::Context) -> Self::Result {
        MessageResult((self.0.clone(), self.1, self.2.clone()))
    }
}

fn state_at(index: u64) -> StateMachine {
    let mut state = StateMachine::default();
    for index in 1..=index {
        state.apply(&Entry { term: Term(1), index: Index(index), payload: Payload::Noop });
    }
    state
}

/// Starts an actor that reports to `observer`. Its disk has `free` bytes and must keep 200 free.
fn actor(written: &SavedPositions, observer: &Addr<Observer>, free: u64) -> Addr<CheckpointActor> {
    actor_with(written, observer, &fixture::node_status(free, 200))
}

fn actor_with(
    written: &SavedPositions,
    observer: &Addr<Observer>,
    node_status: &NodeStatus,
) -> Addr<CheckpointActor> {
    let above = Above {
        captured: observer.clone().recipient(),
        failed: observer.clone().recipient(),
        postponed: observer.clone().recipient(),
        saved: observer.clone().recipient(),
    };
    let store = Box::new(Recording(Arc::clone(written)));
    CheckpointActor::new(store, above, node_parts::for_checkpoints(node_status), Metrics::default())
        .start()
}

#[actix_rt::test]
async fn there_is_no_rest_after_a_checkpoint_where_space_is_short() {
    // Keep the actors alive: an actor that stops ends the whole process.
    let mut actors = vec![];
    for (free, rests) in [(u64::MAX, true), (200, true), (199, false)] {
        let observer = Observer::default().start();
        let actor = actor(&SavedPositions::default(), &observer, free);
        for (index, install) in [(3, false), (4, true)] {
            let state = state_at(index);
            let changes = None;
            actor.send(Save { state, changes, install }).await.unwrap();
        }
        actors.push(actor);
        let (_, _, given) = observer.send(GetObserved).await.unwrap();
        let given: Vec<bool> = given.iter().map(|rest| !rest.is_zero()).collect();
        assert_eq!(given, [rests; 2], "{free} bytes, its own and one that came as a snapshot");
    }
}

#[actix_rt::test]
async fn a_checkpoint_that_was_captured_before_a_snapshot_is_not_written_over_it() {
    let written = SavedPositions::default();
    let observer = Observer::default().start();
    let actor = actor(&written, &observer, u64::MAX);
    for (index, install) in [(3, false), (9, true), (5, false), (9, false), (12, false)] {
        let changes = None;
        actor.send(Save { state: state_at(index), changes, install }).await.unwrap();
    }
    let at = |index| Position { term: Term(1), index: Index(index) };
    assert_eq!(*written.lock(), [at(3), at(9), at(12)]);
    let (captured, saved, _) = observer.send(GetObserved).await.unwrap();
    assert_eq!((captured, saved), (vec![at(3), at(5), at(9), at(12)], 1), "all are answered");
}

#[actix_rt::test]
async fn damaged_memory_never_replaces_the_checkpoint() {
    let written = SavedPositions::default();
    let observer = Observer::default().start();
    let node_status = fixture::node_status(u64::MAX, 200);
    node_status.shared.comparison.note_damage("a bit");
    let actor = actor_with(&written, &observer, &node_status);
    for (index, install, count) in [(3, false, 0), (9, true, 1)] {
        actor.send(Save { state: state_at(index), changes: None, install }).await.unwrap();
        let (captured, ..) = observer.send(GetObserved).await.unwrap();
        assert_eq!((written.lock().len(), captured.len()), (count, 0));
    }
}
