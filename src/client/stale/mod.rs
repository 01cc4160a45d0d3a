//! Routes stale reads to the nearest node.
//!
//! They use the main connection while that is open, near and answering. Otherwise they use a side
//! connection, which needs no leader. A read that one connection cannot answer now is also given to
//! the other, and the first result wins. Only the main connection reports failures.
//!
//! No result is older than a reply that the client received before the read began.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::client::{Config, Outcome, Session};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{Consistency, Get, Op, Range, Success};

use crate::deliver_outcomes::Reply;
use crate::link::Credentials;
use crate::socket::Event;
use connection::SideConnection;

mod connection;

/// How often the waiting reads are routed again.
const REVIEW_INTERVAL: Duration = Duration::from_millis(50);

/// A client's unanswered stale reads.
pub(crate) struct StaleReads {
    /// False if the client is pinned, or uses only the leader.
    is_enabled: bool,
    side: SideConnection,
    reads: BTreeMap<u64, Read>,
    next_number: u64,
    /// The numbers of the reads on the main connection, by the session's token.
    on_main: BTreeMap<u64, u64>,
    /// The highest revision in any reply.
    seen: u64,
    review_at: Option<Moment>,
}

struct Read {
    op: Op,
    deadline: Moment,
    reply: Reply,
    /// The lowest revision that the result may have.
    floor: u64,
    is_on_main: bool,
    /// Whether the main connection repeats the read as a linearizable one.
    is_confirming: bool,
}

impl StaleReads {
    pub(crate) fn new(config: &Config, credentials: Credentials) -> Self {
        Self {
            is_enabled: !config.pinned && config.relay.is_some(),
            side: SideConnection::new(config, credentials),
            reads: BTreeMap::new(),
            next_number: 1,
            on_main: BTreeMap::new(),
            seen: 0,
            review_at: None,
        }
    }

    /// Whether this operation is routed here.
    pub(crate) fn takes(&self, op: &Op) -> bool {
        let (Op::Get(Get { consistency, .. }) | Op::Range(Range { consistency, .. })) = op else {
            return false;
        };
        *consistency == Consistency::Stale && self.is_enabled
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.reads.is_empty()
    }

    pub(crate) fn submit(
        &mut self,
        main: &mut Session,
        now: Moment,
        op: Op,
        deadline: Moment,
        reply: Reply,
    ) {
        let number = self.next_number;
        self.next_number += 1;
        let floor = if reads_the_present(&op) { self.seen } else { 0 };
        let read = Read { op, deadline, reply, floor, is_on_main: false, is_confirming: false };
        self.reads.insert(number, read);
        self.route(main, now, number);
    }

    /// When [`tick`](Self::tick) is due.
    pub(crate) fn wake_at(&self) -> Option<Moment> {
        self.review_at
    }

    pub(crate) fn tick(&mut self, main: &mut Session, now: Moment) {
        if self.review_at.is_some_and(|at| at <= now) {
            self.review(main, now);
        }
    }

    /// Waits for an event on the side connection. Safe to cancel.
    pub(crate) async fn side_event(&mut self) -> Event {
        self.side.event().await
    }

    pub(crate) fn handle_side_event(&mut self, main: &mut Session, now: Moment, event: Event) {
        let changes_routes = matches!(event, Event::Connected | Event::Lost(_));
        for (number, result) in self.side.handle(main, now, event) {
            match result {
                Some(success) => self.finish(number, Outcome::Done(success)),
                None => self.give_to_main(main, now, number),
            }
        }
        if changes_routes {
            self.review(main, now);
        }
    }

    /// Closes the side connection. It opens again when a read needs it.
    pub(crate) fn close_side(&mut self, reason: &str) {
        self.side.close(reason);
    }

    /// Learns the revision and the members from an outcome that a caller is about to get.
    pub(crate) fn observe(&mut self, outcome: &Outcome) {
        self.seen = self.seen.max(revision_of(outcome).unwrap_or(0));
        if let Outcome::Done(Success::Members(members)) = outcome {
            self.side.learn(members);
        }
    }

    /// Where the outcome of a call on the main connection goes, if it is a read that still waits.
    pub(crate) fn reply_of(&self, token: u64) -> Option<&Reply> {
        Some(&self.reads.get(self.on_main.get(&token)?)?.reply)
    }

    /// Handles the end of a call on the main connection, if it is a read that still waits.
    pub(crate) fn complete(
        &mut self,
        main: &mut Session,
        now: Moment,
        token: u64,
        outcome: Outcome,
    ) {
        let Some(number) = self.on_main.remove(&token) else { return };
        let Some(read) = self.reads.get_mut(&number) else { return };
        if let Some(revision) = revision_of(&outcome).filter(|revision| *revision < read.floor) {
            if !read.is_confirming {
                read.is_confirming = true;
                self.on_main
                    .insert(main.submit(now, linearizable(&read.op), read.deadline), number);
                return;
            }
            // A quorum confirms the lower revision, so the store has been replaced.
            if self.seen == read.floor {
                self.seen = revision;
            }
        }
        self.finish(number, outcome);
    }

    fn review(&mut self, main: &mut Session, now: Moment) {
        self.review_at = None;
        self.side.review(now);
        if is_suitable(main) {
            self.side.close("the main connection is near and answers");
        }
        let numbers: Vec<u64> = self.reads.keys().copied().collect();
        for number in numbers {
            self.route(main, now, number);
        }
    }

    fn route(&mut self, main: &mut Session, now: Moment, number: u64) {
        let Some(read) = self.reads.get(&number) else { return };
        let mut review_at = now + REVIEW_INTERVAL;
        let relies_on_side = !is_suitable(main)
            && now < read.deadline
            && self.side.ask(main, now, number, at_least(&read.op, read.floor), &read.reply);
        if relies_on_side {
            review_at = review_at.min(read.deadline);
        } else {
            self.give_to_main(main, now, number);
        }
        self.review_at = Some(self.review_at.map_or(review_at, |at| at.min(review_at)));
    }

    fn give_to_main(&mut self, main: &mut Session, now: Moment, number: u64) {
        if let Some(read) = self.reads.get_mut(&number).filter(|read| !read.is_on_main) {
            read.is_on_main = true;
            self.on_main.insert(main.submit(now, read.op.clone(), read.deadline), number);
        }
    }

    fn finish(&mut self, number: u64, outcome: Outcome) {
        if let Some(read) = self.reads.remove(&number) {
            self.observe(&outcome);
            read.reply.send(outcome);
        }
    }
}

fn is_suitable(main: &Session) -> bool {
    main.is_open() && !main.is_far() && !main.is_overdue()
}

fn revision_of(outcome: &Outcome) -> Option<u64> {
    let Outcome::Done(success) = outcome else { return None };
    success.place().map(|(revision, _)| revision)
}

fn reads_the_present(op: &Op) -> bool {
    matches!(op, Op::Get(Get { revision: 0, .. }) | Op::Range(Range { revision: 0, .. }))
}

/// The same read, refused by a node that has not reached `floor`.
fn at_least(op: &Op, floor: u64) -> Op {
    let mut op = op.clone();
    if let Op::Get(Get { min_revision, .. }) | Op::Range(Range { min_revision, .. }) = &mut op {
        *min_revision = floor.max(*min_revision);
    }
    op
}

fn linearizable(op: &Op) -> Op {
    let mut op = op.clone();
    if let Op::Get(Get { consistency, min_revision, max_age_ms, .. })
    | Op::Range(Range { consistency, min_revision, max_age_ms, .. }) = &mut op
    {
        *consistency = Consistency::Linearizable;
        *min_revision = 0;
        *max_age_ms = None;
    }
    op
}
