//! The decisions that no simulated run reaches. The simulator checks the others.

mod assertions;
mod published;
mod queues;
mod throttling;

use super::*;
use crate::applied_watermark::{AppliedWatermark, WAIT_TIMEOUT};
use crate::capacity::{Capacities, Capacity, Policy};
use crate::feature_levels::Levels;
use quorate_protocol::types::{Entry, Member, Membership, NodeId, Payload, Position, Term};
use quorate_raft::Boot;
use quorate_state::kv::{
    Command, DEFAULT_CLOCK_INTERVAL, ReadOp, StateMachine, Step, Transaction, WriteOp,
};

#[derive(Default)]
struct Plain {
    conditions: Conditions,
    /// Raft's inputs other than ticks, if a test asks for them.
    inputs: Option<Vec<String>>,
}

impl Host for Plain {
    type Reply = u64;
    type Question = ReadOp;
    type Connection = ();

    fn connection_of(_: &u64) -> Option<&()> {
        Some(&())
    }
    fn number_and_window((): &()) -> (u64, u64) {
        (1, 10)
    }
    fn has_ended((): &()) -> bool {
        false
    }
    fn unix_us(&self) -> u64 {
        1 << 50
    }
    fn draw(&mut self) -> u64 {
        quorate_state::kv::drawn(7)
    }
    fn disk_shortage(&self) -> Option<String> {
        None
    }
    fn awaited_at_first_start(&self) -> Option<String> {
        None
    }
    fn conditions(&mut self) -> Conditions {
        self.conditions.clone()
    }
    fn observe(&mut self, observation: Observation<'_, u64>) {
        if let Some(inputs) = &mut self.inputs
            && let Observation::Steps(input) = observation
            && !matches!(input, raft::Input::Tick)
        {
            inputs.push(format!("{input:?}"));
        }
    }
}

impl Asked for ReadOp {
    fn read(&self) -> Option<&ReadOp> {
        Some(self)
    }
}

/// A cluster of one node, whose disk and state machine answer at once.
struct Solo {
    replica: Replica<Plain>,
    shared: Arc<Shared>,
    state: StateMachine,
    answers: Vec<(u64, Outcome)>,
    now: Moment,
    apply_time: Duration,
    captures: usize,
}

const NOW: Moment = Moment(10_000_000);

fn put() -> bytes::Bytes {
    let op = WriteOp::Put { key: "a".into(), value: "1".into(), lease: 0, return_previous: false };
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 10, op }.encode()
}

impl Solo {
    /// A leader whose log began with these commands.
    fn leader(old: &[bytes::Bytes]) -> Self {
        let mut solo = Self::first_of(1, old);
        solo.tick(200);
        assert!(solo.state.store().is_known(), "it leads, and has named its store");
        solo
    }

    /// Node 1 as it starts. No other voter ever answers.
    fn first_of(voters: u64, old: &[bytes::Bytes]) -> Self {
        let id = NodeId(1);
        let voters = (1..=voters).map(|id| Member::voter(NodeId(id), "", ""));
        let members = Membership::of(voters.collect());
        let mut boot = Boot::first(members.clone());
        boot.entries.extend((2..).zip(old).map(|(index, command)| Entry {
            term: Term(1),
            index: Index(index),
            payload: Payload::Command(command.clone()),
        }));
        let node = Node::new(raft::Config::new(id, 1), boot, Moment(0));
        let all = 1 << 30;
        let own = Capacity { quota_bytes: all, ..Capacity::UNLIMITED };
        let policy = Policy { has_own_quota: false, has_own_history: false, ..Policy::UNLIMITED };
        let levels = Levels::at_start(id, &members, |_| true);
        let shared = Arc::new(Shared::new(node.status(), levels, Capacities::new(id, own, policy)));
        let config = Config {
            history_bytes: all,
            retains: true,
            clock_interval: DEFAULT_CLOCK_INTERVAL,
            held_bytes: 1_000,
            snapshot_entries: 100_000,
            tickets_after: 0,
        };
        let replica = Replica::new(node, config, Arc::clone(&shared), Plain::default());
        Self {
            replica,
            shared,
            state: StateMachine::new(),
            answers: Vec::new(),
            now: Moment(0),
            apply_time: Duration::ZERO,
            captures: 0,
        }
    }

    fn run(&mut self, input: Input<Plain>) {
        let mut inputs = vec![input];
        while !inputs.is_empty() {
            inputs.drain(..).for_each(|input| self.replica.step(self.now, input));
            let effects = self.replica.drain(self.now);
            self.answers.extend(effects.answers);
            self.captures += usize::from(effects.capture);
            let synced = effects.persists.iter().map(|it| raft::Input::Persisted { seq: it.seq });
            inputs.extend(synced.map(Input::Raft));
            if let Some(apply) = effects.apply {
                let mut waiting = apply.waiting.into_iter().peekable();
                for entry in &apply.entries {
                    let result = self.state.apply(entry);
                    let waiter = waiting.next_if(|(index, _)| *index == entry.index);
                    let answer = |((index, to), result)| (to, Outcome::at(index, result));
                    self.answers.extend(waiter.zip(result).map(answer));
                }
                self.shared.set_applied_summary(AppliedSummary::of(
                    &self.state,
                    AppliedWatermark::default(),
                ));
                inputs.push(Input::Applied(Applied::of(&self.state, 0, self.apply_time)));
            }
            inputs.extend(effects.look_up.map(|it| Input::LookedUp(look_up(&self.state, &it))));
        }
    }

    fn tick(&mut self, times: usize) {
        for _ in 0..times {
            self.now = self.now + Duration::from_millis(10);
            self.run(Input::Tick);
        }
    }

    /// Sends a write of session 9 over a connection that acknowledges nothing, and waits for its answer.
    fn send(&mut self, id: u64, op: WriteOp) -> Result<(), Failure> {
        let command = Command::Write { session: 9, id, acked: 0, value_bytes: 10, op }.encode();
        let place = Some(crate::write_order::WritePosition { id, acked: 0, in_session: true });
        self.run(Input::Propose(vec![Proposal { command, reply: id, place }]));
        self.tick(5);
        self.answers.pop().filter(|(to, _)| *to == id).unwrap().1.result.map(drop)
    }

    fn with_session() -> Self {
        let open = Command::OpenSession { ttl_ms: 60_000, window: 100, max_sessions: 1, number: 9 };
        Self::leader(&[open.encode()])
    }

    fn set_capacity(&self, capacity: Capacity) {
        self.shared.change_capacities(|all| all.learn(NodeId(1), capacity));
    }

    fn put(&mut self) {
        self.run(Input::Propose(vec![Proposal { command: put(), reply: 1, place: None }]));
    }

    fn codes(&self) -> Vec<Option<ErrorCode>> {
        self.answers.iter().map(|(_, it)| it.result.as_ref().err().map(|it| it.code)).collect()
    }
}

#[test]
fn a_write_that_arrives_with_the_first_election_has_a_time() {
    let mut solo = Solo::first_of(1, &[]);
    // No drain follows the input that wins the election, so the published role is still the old one.
    while !solo.replica.raft.node.leads() {
        solo.now = solo.now + Duration::from_millis(10);
        solo.replica.step(solo.now, Input::Tick);
        for persist in solo.replica.drain(solo.now).persists {
            solo.replica.step(solo.now, Input::Raft(raft::Input::Persisted { seq: persist.seq }));
        }
    }
    solo.put();
    assert_eq!(solo.codes(), [None]);
    assert!(solo.state.history().stamp(solo.state.revision()).is_some());
}

#[test]
fn a_store_without_times_gets_them_with_its_next_write() {
    let mut solo = Solo::leader(&[put()]);
    assert_eq!(solo.state.history().time_ms(), None);
    solo.put();
    assert!(solo.state.history().stamp(solo.state.revision()).is_some());
}

#[test]
fn a_leader_proposes_no_entry_of_its_own_that_a_member_cannot_read() {
    let mut solo = Solo::leader(&[]);
    let command = Command::Time { unix_ms: 1 };
    let needed = quorate_state::feature_levels::of_command(&command);
    let is_proposed = [needed - 1, needed].map(|level| {
        solo.shared.change_levels(|levels| levels.learn(NodeId(1), level));
        setup_entries::propose(&command, &mut solo.replica.raft)
    });
    assert_eq!(is_proposed, [false, true]);
}

#[test]
fn a_node_that_is_stopping_refuses_writes_and_operations() {
    let mut solo = Solo::leader(&[]);
    solo.run(Input::Stop { steps_down: false });
    solo.put();
    solo.run(Input::Operate(Operation::Checkpoint, 2));
    assert_eq!(solo.codes(), [Some(ErrorCode::NoLeader); 2]);
    assert_eq!(solo.state.revision(), 1);
}

#[test]
fn a_checkpoint_is_answered_when_it_is_durable_and_refused_without_a_directory() {
    let mut solo = Solo::leader(&[]);
    solo.run(Input::Operate(Operation::Checkpoint, 1));
    assert_eq!(solo.codes(), []);
    let (position, rest) = (solo.state.position(), Duration::ZERO);
    solo.run(raft::Input::Captured { position, rest, state_bytes: 0 }.into());
    solo.shared.set_directory_lost(true);
    solo.run(Input::Operate(Operation::Checkpoint, 2));
    assert_eq!(solo.codes(), [None, Some(ErrorCode::Unsupported)]);
}

#[test]
fn a_request_for_a_checkpoint_is_not_answered_by_one_that_began_before_the_last_write() {
    let captured =
        |position| raft::Input::Captured { position, rest: Duration::ZERO, state_bytes: 0 }.into();
    let mut solo = Solo::leader(&[]);
    solo.run(Input::Operate(Operation::Checkpoint, 2));
    let before = solo.state.position();
    solo.put();
    solo.run(Input::Operate(Operation::Checkpoint, 3));
    solo.run(captured(before));
    assert_eq!(solo.answers.drain(..).map(|(to, _)| to).collect::<Vec<_>>(), [1, 2]);
    assert_eq!(solo.captures, 2);
    solo.run(captured(solo.state.position()));
    assert_eq!(solo.codes(), [None]);
}

#[test]
fn a_checkpoint_is_due_by_the_time_of_the_entries_and_sooner_when_the_node_is_idle() {
    let captures = |puts, idle_ticks| {
        let mut solo = Solo::leader(&[]);
        for _ in 0..puts {
            solo.apply_time = Duration::from_millis(50);
            solo.put();
            solo.apply_time = Duration::ZERO;
            solo.tick(5);
        }
        solo.tick(idle_ticks);
        solo.captures
    };
    assert_eq!([captures(1, 1_000), captures(3, 50), captures(3, 110)], [0, 0, 1]);
    assert_eq!([captures(35, 0), captures(45, 0)], [0, 1]);
}

#[test]
fn a_read_below_the_watermark_waits_for_it_but_not_for_ever() {
    let Solo { shared, state, .. } = Solo::leader(&[]);
    let later = Position { term: Term(9), index: Index(9) };
    shared.set_applied_summary(AppliedSummary::of(
        &state,
        AppliedWatermark::at_start(Some(later), &Boot::default()),
    ));
    let mut reads = Reads::default();
    for now in [NOW, NOW + WAIT_TIMEOUT] {
        assert_eq!(reads.ask(&shared, now, vec![(Index(0), ReadOp::Tokens)]), []);
    }
    assert_eq!(reads.ready(&shared, NOW), []);
    assert_eq!(reads.overdue(NOW + WAIT_TIMEOUT).count(), 1);
    shared.set_applied_summary(AppliedSummary::of(&state, AppliedWatermark::default()));
    assert_eq!(reads.ready(&shared, NOW + WAIT_TIMEOUT), [ReadOp::Tokens]);
}

#[test]
fn only_a_write_that_will_be_resent_holds_up_later_ones() {
    let write = |id| {
        let place = Some(crate::write_order::WritePosition { id, acked: 0, in_session: true });
        Proposal { command: put(), reply: id, place }
    };
    for (code, holds_up) in [(ErrorCode::Overloaded, true), (ErrorCode::Unsupported, false)] {
        let mut tickets = pending_requests::PendingRequests::<Plain>::after(0);
        tickets.check_order(&write(1), NOW, Err(Failure::new(code, ""))).unwrap_err();
        assert_eq!(tickets.check_order(&write(2), NOW, Ok(())).is_err(), holds_up, "{code:?}");
    }
}

fn sized(key: &'static str, length: usize) -> WriteOp {
    WriteOp::Put { key: key.into(), value: vec![0; length].into(), lease: 0, return_previous: true }
}

#[test]
fn a_delete_passes_a_write_that_is_out_of_space_whose_resend_is_then_never_executed() {
    let mut solo = Solo::with_session();
    solo.send(1, sized("a", 5_000)).unwrap();
    solo.set_capacity(Capacity { quota_bytes: 5_000, ..Capacity::UNLIMITED });
    assert!(solo.send(2, sized("b", 1)).unwrap_err().is_out_of_space());
    solo.send(3, WriteOp::Delete { key: "a".into(), return_previous: false }).unwrap();
    assert_eq!(solo.send(2, sized("b", 1)).unwrap_err().code, ErrorCode::BadRequest);
    solo.send(4, sized("b", 1)).unwrap();
}

#[test]
fn a_member_that_lacks_memory_makes_the_store_full_until_it_has_some_again() {
    let mut solo = Solo::with_session();
    solo.send(1, sized("a", 10)).unwrap();
    solo.set_capacity(Capacity { lacks_memory: true, ..Capacity::UNLIMITED });
    let refusal = solo.send(2, sized("b", 1)).unwrap_err();
    assert!(
        refusal.is_out_of_space() && refusal.message.contains("node 1 has nearly"),
        "{refusal}"
    );
    solo.send(3, sized("a", 11)).unwrap();
    solo.set_capacity(Capacity::UNLIMITED);
    solo.send(4, sized("b", 1)).unwrap();
}

#[test]
fn replies_get_their_limit_only_when_they_exceed_it() {
    let mut solo = Solo::with_session();
    solo.set_capacity(Capacity { quota_bytes: 16 << 20, ..Capacity::UNLIMITED });
    let limits = [1, 2, 3, 4].map(|id| {
        solo.send(id, sized("a", 900_000)).unwrap();
        solo.state.summary().reply_limit_bytes
    });
    assert_eq!(limits, [0, 0, 0, 2 << 20]);
    assert!(solo.state.summary().account.replies < 2 << 20);
}

#[test]
fn replies_that_take_far_more_than_they_count_are_forgotten_and_not_executed_again() {
    let mut solo = Solo::with_session();
    solo.set_capacity(Capacity { quota_bytes: 8 << 20, ..Capacity::UNLIMITED });
    solo.send(1, WriteOp::Increment { key: "n".into(), by: 1 << 62 }).unwrap();
    // Each result is a long number, and none counts.
    let many_steps = || {
        let step = Step::Write(WriteOp::Increment { key: "n".into(), by: 1 });
        let success = vec![step; 20_000];
        let steps = Transaction { success, ..Default::default() };
        WriteOp::Transaction(Box::new(steps))
    };
    for id in 2..=16 {
        solo.send(id, many_steps()).unwrap();
        let summary = solo.state.summary();
        assert!(summary.uncounted_reply_bytes <= 1 << 20, "{summary:?}");
        assert_eq!(summary.reply_limit_bytes > 0, id >= 7, "{summary:?}");
    }
    solo.tick(100);
    assert_eq!(solo.state.summary().reply_limit_bytes, 1 << 20);
    let retry = |id| {
        let write = Command::Write { session: 9, id, acked: 0, value_bytes: 10, op: many_steps() };
        solo.state.first_reply(&write.encode()).unwrap().err().map(|failure| failure.code)
    };
    assert_eq!([retry(2), retry(16)], [Some(ErrorCode::StaleRequest), None]);
}

#[test]
fn a_refused_copy_of_a_committed_write_holds_up_no_later_write() {
    let delete = || WriteOp::Delete { key: "a".into(), return_previous: false };
    let mut solo = Solo::with_session();
    solo.send(1, delete()).unwrap();
    solo.run(raft::Input::StepDown.into());
    assert_eq!(solo.send(1, delete()).unwrap_err().code, ErrorCode::NoLeader);
    solo.tick(200);
    assert_eq!(solo.send(2, delete()), Ok(()));
}
