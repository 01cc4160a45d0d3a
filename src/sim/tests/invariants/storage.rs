//! The quota, the retention and quiet watches.

use quorate_core::capacity::{Capacity, Policy};
use quorate_protocol::wire::client::{ErrorCode, Failure, Watch, Watched};
use quorate_state::kv::{Account, Claim, Growth, Retention};

use super::*;

fn plain(op: WriteOp) -> Command {
    Command::Write { session: 0, id: 0, acked: 0, value_bytes: 1_000, op }
}

fn put_of(key: &'static str) -> Command {
    plain(WriteOp::Put { key: key.into(), value: "v".into(), return_previous: false, lease: 0 })
}

fn quota_of(quota_bytes: u64) -> Command {
    Command::Retain(Retention { quota_bytes, ..Retention::default() })
}

fn capacity(quota_bytes: u64) -> Capacity {
    Capacity { quota_bytes, history_memory_bytes: 0, history_disk_bytes: 0, lacks_memory: false }
}

impl Feed {
    /// Applies the next entry on node 1.
    fn run(&mut self, command: &Command) -> Result<(), String> {
        if self.known.oracle.executions().is_empty() {
            self.apply(1, &first()[0], None, None, 0)?;
        }
        let index = self.known.oracle.executions().len() as u64 + 1;
        self.apply(1, &write(index, 1, &command.encode()), None, None, 0)
    }

    /// Node 1 has `size` bytes, and has looked up a write that would add this much.
    fn look_up(&mut self, command: &Command, size: u64, growth: Growth, is_disk_full: bool) {
        let status = &leader(1, 1, 1, 1);
        let account = Account { keys: size, ..Account::default() };
        let looked_up = &[(command.encode(), Claim { growth, ..Claim::default() })];
        self.tell(&Fact::Admits {
            status,
            account,
            is_disk_full,
            has_followed: false,
            is_current: true,
            looked_up,
        })
        .unwrap();
    }

    fn decide(&mut self, command: &Command, is_refused: bool) -> Result<(), String> {
        let status = &leader(1, 1, 1, 1);
        self.tell(&Fact::Weighed {
            status,
            command: &command.encode(),
            is_refused,
            reached: Index(3),
            uncounted_bytes: 0,
        })
    }

    fn weigh(&mut self, command: &Command, size: u64, is_refused: bool) -> Result<(), String> {
        self.look_up(command, size, Growth { most_bytes: 450, ..Growth::default() }, false);
        self.decide(command, is_refused)
    }

    fn hear(&mut self, from: u64, quota_bytes: u64) {
        self.tell(&Fact::QuotaHeard {
            node: NodeId(1),
            from: NodeId(from),
            capacity: capacity(quota_bytes),
        })
        .unwrap();
    }

    /// Node 1 has a default quota of 900, and has heard 500 from node 2.
    fn with_quotas() -> Self {
        let mut feed = Self::of("I46");
        let policy = Policy { has_own_quota: false, has_own_history: false, ..Policy::UNLIMITED };
        feed.tell(&Fact::QuotaSet { node: NodeId(1), capacity: capacity(900), policy }).unwrap();
        feed.hear(2, 500);
        feed
    }

    /// A history of 320 bytes whose changes are recent for a second. Revisions 2 to 6 write `a`.
    fn with_history(id: &str, memory_bytes: u64) -> Self {
        let mut feed = Self::of(id);
        let limits = Retention {
            recent_ms: 1_000,
            recent_bytes: 9_000,
            memory_bytes,
            ..Retention::default()
        };
        feed.run(&Command::KeepHistory { bytes: 320, stores_prefixes: true }).unwrap();
        feed.run(&Command::Retain(limits)).unwrap();
        feed.keep(1).unwrap();
        (0..5).for_each(|_| feed.run(&put_of("a")).unwrap());
        feed
    }

    fn keep(&mut self, oldest: u64) -> Result<(), String> {
        self.tell(&Fact::Kept { oldest, size: 0 })
    }
}

#[test]
fn only_writes_that_add_data_are_refused_and_only_at_the_quota() {
    let mut feed = Feed::with_quotas();
    let delete = plain(WriteOp::Delete { key: "a".into(), return_previous: false });
    let put = put_of("a");
    for (command, size, is_refused) in
        [(&put, 499, false), (&put, 500, true), (&delete, 500, false)]
    {
        feed.weigh(command, size, is_refused).unwrap();
        feed.weigh(command, size, !is_refused).unwrap_err();
    }
}

#[test]
fn a_full_store_takes_an_overwrite_that_adds_nothing_and_none_beyond_its_reserve() {
    let mut feed = Feed::with_quotas();
    let put = &put_of("a");
    // The reserve has 31 bytes, and a full disk has none.
    for (size, most_bytes, is_disk_full, is_refused) in [
        (500, 31, false, false),
        (500, 32, false, true),
        (520, 12, false, true),
        (600, 0, false, false),
        (100, 0, true, true),
    ] {
        let growth = Growth { most_bytes, is_small: true, changes_access: false };
        feed.look_up(put, size, growth, is_disk_full);
        feed.decide(put, is_refused).unwrap();
        feed.decide(put, !is_refused).unwrap_err();
    }
}

#[test]
fn a_leader_proposes_a_lower_quota_at_its_next_tick() {
    let mut feed = Feed::with_quotas();
    let tick = Fact::LimitsTended { status: &leader(1, 1, 1, 1), uncounted_bytes: 0 };
    feed.run(&quota_of(500)).unwrap();
    feed.known.now = 1;
    feed.tell(&tick).unwrap();
    feed.hear(3, 400);
    feed.tell(&tick).unwrap_err();
    feed.decide(&quota_of(400), false).unwrap();
    feed.tell(&tick).unwrap();
}

#[test]
fn a_retry_is_not_refused_whether_its_first_attempt_is_applied_or_in_the_log() {
    let open = Command::OpenSession { ttl_ms: 1_000, window: 8, max_sessions: 8, number: 7 };
    let op = || WriteOp::Append { key: "a".into(), value: "v".into() };
    let attempt = |id| Command::Write { session: 7, id, acked: 0, value_bytes: 1_000, op: op() };
    let mut feed = Feed::with_quotas();
    feed.run(&open).unwrap();
    feed.weigh(&attempt(1), 500, true).unwrap();
    assert!(feed.run(&attempt(1)).unwrap_err().contains("its retry is refused"));
    assert!(feed.weigh(&attempt(1), 500, true).unwrap_err().contains("its retry is refused"));
    feed.weigh(&attempt(2), 500, true).unwrap();
    feed.run(&attempt(2)).unwrap();
}

#[test]
fn a_default_quota_rises_only_after_every_member_was_heard() {
    let mut feed = Feed::with_quotas();
    feed.run(&quota_of(100)).unwrap();
    feed.weigh(&quota_of(500), 0, false).unwrap_err();
    let status = &leader(1, 2, 2, 2);
    let command = &quota_of(500).encode();
    let reached = Index(0);
    feed.tell(&Fact::Weighed { status, command, is_refused: false, reached, uncounted_bytes: 0 })
        .unwrap_err();
    assert!(feed.apply(1, &write(3, 2, command), None, None, 0).unwrap_err().contains("unheard"));
    feed.hear(2, 800);
    feed.hear(3, 700);
    feed.weigh(&quota_of(700), 0, false).unwrap();
    feed.run(&quota_of(700)).unwrap();
}

#[test]
fn a_change_is_evicted_only_when_it_is_old_or_memory_is_short() {
    let mut feed = Feed::with_history("I47", 9_000);
    assert!(feed.keep(3).unwrap_err().contains("too early"));
    feed.run(&Command::Clock { advance_ms: 1_000, renewed: vec![] }).unwrap();
    feed.keep(4).unwrap();
    let mut feed = Feed::with_history("I47", 500);
    assert!(feed.keep(1).unwrap_err().contains("exceeds"));
    feed.keep(4).unwrap();
}

#[test]
fn a_watch_ends_only_if_its_keys_changed_in_the_evicted_revisions() {
    for (key, may_end) in [("a", true), ("b", false)] {
        let mut feed = Feed::with_history("I23", 500);
        feed.keep(4).unwrap();
        let watch = &Watch {
            keys: Watched::Key(key.into()),
            from_revision: 2,
            filters: vec![],
            return_previous: false,
            progress_ms: 0,
        };
        feed.tell(&Fact::Watched { client: 1, token: 1, watch }).unwrap();
        let failure = &Failure { revision: Some(4), ..Failure::new(ErrorCode::Compacted, "") };
        assert_eq!(feed.tell(&Fact::WatchEnded { client: 1, token: 1, failure }).is_ok(), may_end);
    }
}
