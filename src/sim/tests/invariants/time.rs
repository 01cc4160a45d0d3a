//! The claims about restarts, and about when leases and sessions end.

use quorate_state::kv::Command;

use super::*;

const NODE: NodeId = NodeId(1);

impl Feed {
    fn serve(&mut self, at_ms: u64, index: u64) -> Result<(), String> {
        self.known.now = at_ms * 1_000;
        self.tell(&Fact::Served { node: NODE, index: Index(index) })
    }

    fn tick(&mut self, at_ms: u64) -> Result<(), String> {
        self.known.now = at_ms * 1_000;
        self.tell(&Fact::Ticked { node: NODE, term: Term(1), interval_ms: 1_000 })
    }

    /// Proposes a command and executes it at once.
    fn execute(&mut self, index: u64, command: &Command) -> Result<(), String> {
        let command = command.encode();
        let entry = write(index, 1, &command);
        self.ask(1, index, Some(&command))?;
        self.write(1, &entries(vec![entry.clone()]))?;
        self.drain(&leader(1, 1, index - 1, index))?;
        self.tell(&Fact::Applied { node: NODE, entry: &entry, waiter: None, result: None, hash: 0 })
    }

    /// Checks the claim with this id, with a session of 3,500 ms that was opened at 1,000 ms.
    fn with_session(id: &str) -> Self {
        let mut feed = Self::of(id);
        let entry = &first()[0];
        feed.tell(&Fact::Applied { node: NODE, entry, waiter: None, result: None, hash: 0 })
            .unwrap();
        feed.tick(1_000).unwrap();
        let open = Command::OpenSession { ttl_ms: 3_500, window: 1, max_sessions: 1, number: 7 };
        feed.execute(2, &open).unwrap();
        feed
    }
}

#[test]
fn a_session_that_outlives_its_time_under_a_working_leader_is_noticed() {
    let mut feed = Feed::with_session("I41");
    let late = (1_010..6_000).step_by(10).find(|ms| feed.tick(*ms).is_err());
    assert_eq!(late, Some(4_780));
}

#[test]
fn a_leader_that_stood_still_may_end_a_session_late() {
    let mut feed = Feed::with_session("I41");
    (3_000..9_000).step_by(10).for_each(|ms| feed.tick(ms).unwrap());
}

#[test]
fn a_session_that_ends_before_its_time_is_noticed() {
    for (at_ms, is_early) in [(3_900, true), (4_000, false)] {
        let mut feed = Feed::with_session("I43");
        feed.tick(at_ms).unwrap();
        let ended = feed.execute(3, &Command::Clock { advance_ms: 3_500, renewed: vec![] });
        assert_eq!(ended.is_err(), is_early, "{ended:?}");
    }
}

#[test]
fn only_a_power_failure_takes_a_node_back_and_only_by_a_second() {
    let mut feed = Feed::of("I42");
    [(0, 5), (1_000, 6), (1_500, 7)]
        .into_iter()
        .for_each(|(at, index)| feed.serve(at, index).unwrap());
    feed.stop(1).unwrap();
    assert!(feed.serve(2_000, 6).unwrap_err().contains("index 6 after index 7"));
    feed.tell(&Fact::PowerFailed { node: NODE }).unwrap();
    assert!(feed.serve(2_000, 4).unwrap_err().contains("index 4 after index 5"));
    feed.serve(2_000, 5).unwrap();
}
